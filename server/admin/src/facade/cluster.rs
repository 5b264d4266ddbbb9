//! Finds, moves and splits bundles. A standalone broker owns all of them.

use super::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_broker::handle::{Assign, BrokerAddress, ClusterError, ClusterHandle, Route, Target};
use hulse_events::AdminOp;
use hulse_load_manager::{SplitAlgorithm, TopicLoad, split_boundaries};
use hulse_model::bundle::topic_hash;
use hulse_model::{Bundle, BundleRange, Domain, NamespaceName};
use hulse_resources::bundles;
use std::sync::Arc;

impl BrokerFacade {
    /// `None` for a standalone broker.
    pub fn cluster(&self) -> Option<&ClusterHandle> {
        self.0.context.cluster.as_ref()
    }

    /// Finds the owner of a topic or bundle, or the broker that assigns one.
    pub async fn route(&self, target: Target, authoritative: bool) -> Result<Route, ClusterError> {
        let assign = match authoritative {
            true => Assign::Authoritative,
            false => Assign::Yes,
        };
        match self.cluster() {
            Some(cluster) => cluster.lookup(target, assign).await,
            None => Ok(Route::Local),
        }
    }

    /// A registered broker of the cluster.
    pub async fn find_broker(&self, id: &str) -> ApiResult<Option<Arc<BrokerAddress>>> {
        let Some(cluster) = self.cluster() else {
            return Ok(None);
        };
        let mut brokers = cluster.snapshot().await?.brokers.into_iter();
        Ok(brokers.find(|broker| broker.id == id))
    }

    /// Finds a bundle by its range, or returns Pulsar's error.
    pub async fn bundle(&self, namespace: &NamespaceName, name: &str) -> ApiResult<Bundle> {
        let bundles = self.bundles(namespace).await?;
        let Some(wanted) = BundleRange::parse(name) else {
            return Err(ApiError::new(412, format!("Invalid bundle range: {name}")));
        };
        let text = match bundles.ranges().find(|range| range.lower == wanted.lower) {
            Some(range) if range == wanted => {
                let namespace = namespace.clone();
                return Ok(Bundle { namespace, range });
            }
            Some(range) => format!(
                "Invalid upper boundary for bundle {namespace}/{name}. Expected upper boundary of {namespace}/{range}"
            ),
            None => format!("Invalid lower boundary for bundle {namespace}/{name}"),
        };
        Err(ApiError::new(412, text))
    }

    /// Unloads every bundle of a namespace.
    pub async fn unload_namespace(&self, namespace: NamespaceName) -> ApiResult<()> {
        let bundles = self.bundles(&namespace).await?;
        let ranges: Vec<BundleRange> = match self.cluster() {
            Some(_) => bundles.ranges().collect(),
            None => vec![BundleRange::FULL],
        };
        let unload = |&range| {
            let namespace = namespace.clone();
            self.unload_bundle(Bundle { namespace, range }, None)
        };
        self.each(&ranges, unload).await.into_iter().collect()
    }

    /// Closes a bundle's topics. In a cluster, waits until it has its next owner.
    pub async fn unload_bundle(&self, bundle: Bundle, destination: Option<&str>) -> ApiResult<()> {
        let Some(cluster) = self.cluster() else {
            for topic in self.loaded_topics().await? {
                if topic.domain() == Domain::Persistent && bundle.contains(&topic) {
                    // The topic may only have been looked up, or may just have been deleted.
                    self.execute_if_exists(&topic, AdminOp::Unload).await?;
                }
            }
            return Ok(());
        };
        if let Some(id) = destination {
            let reason = "Not allowed unload namespace bundle to inactive destination broker";
            let broker = self.find_broker(id).await?;
            let broker = broker.ok_or_else(|| ApiError::new(409, reason))?;
            let target = || Target::Bundle(bundle.clone());
            if cluster.lookup(target(), Assign::No).await? == Route::Unowned {
                self.assign(&bundle, &broker).await?;
                match cluster.lookup(target(), Assign::No).await? {
                    // This broker has not seen the new owner yet.
                    Route::Unowned => return Ok(()),
                    Route::Local if id == self.id() => return Ok(()),
                    Route::Owner(owner) if id == owner.id => return Ok(()),
                    _ => {}
                }
            }
        }
        Ok(cluster
            .unload(bundle, destination.map(str::to_owned))
            .await?)
    }

    /// Splits a bundle that this broker owns.
    pub async fn split_bundle(
        &self,
        bundle: Bundle,
        algorithm: Option<SplitAlgorithm>,
        positions: Vec<u32>,
        unload: bool,
    ) -> ApiResult<()> {
        if let Some(cluster) = self.cluster() {
            let algorithm = algorithm.map(SplitAlgorithm::name);
            return Ok(cluster.split(bundle, algorithm, positions, unload).await?);
        }
        // A standalone broker does not measure the load of bundles.
        let load = |topic: String| TopicLoad {
            hash: topic_hash(&topic),
            ..TopicLoad::default()
        };
        let topics: Vec<TopicLoad> = self
            .topics_of(&bundle)
            .await?
            .into_iter()
            .map(load)
            .collect();
        let (algorithm, settings) = (algorithm.unwrap_or_default(), Default::default());
        let boundaries = split_boundaries(algorithm, bundle.range, &topics, &positions, &settings);
        let boundaries = boundaries.map_err(|error| ApiError::new(412, error.to_string()))?;
        self.change_metadata(|view| bundles::split(view, &bundle, &boundaries))
            .await?;
        match unload {
            true => self.unload_bundle(bundle, None).await,
            false => Ok(()),
        }
    }

    /// The names of a bundle's topics in both domains.
    pub async fn topics_of(&self, bundle: &Bundle) -> ApiResult<Vec<String>> {
        let mut names = self.persistent_topics(&bundle.namespace, true).await?;
        names.extend(self.non_persistent_topics(&bundle.namespace).await?);
        names.retain(|name| bundle.range.contains(topic_hash(name)));
        Ok(names)
    }
}
