//! A broker's part in a cluster. `driver` runs the `hulse_ownership` state machine in a task;
//! connections and the admin API reach it through a [`ClusterHandle`].

mod bookie_list;
pub(crate) mod bookie_space;
mod bundle_load;
pub(crate) mod dead_letters;
mod driver;
mod handle;
mod lookup;
mod probe;

#[cfg(test)]
mod test_stores;
#[cfg(test)]
mod tests;

pub use bookie_list::BookieList;
pub(crate) use driver::start;
pub use handle::{ClusterHandle, ClusterSnapshot, ClusterStatus};
pub(crate) use lookup::answer_lookup;

use crate::BrokerSettings;
use crate::addresses::Urls;
use crate::start_error::StartError;
use bytes::Bytes;
use hulse_ledger_store::LedgerStore;
use hulse_metadata_store::{
    Expect, KeyKind, MetadataClient, MetadataError, MetadataReply, MetadataRequest, MetadataStore,
};
use hulse_model::paths::{self, cluster::PRODUCER_NAME_COUNTER};
use hulse_ownership::{BrokerAddress, ListenerUrls};
use hulse_session::ServiceAddress;
use serde_json::Value;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Finds the problems of a cluster's stores.
pub trait StorageHealth: Send + Sync {
    /// JSON objects with `kind`, `blocksWrites` and `message`. Unless `is_thorough`, only those that
    /// block writes.
    fn problems(&self, is_thorough: bool) -> Pin<Box<dyn Future<Output = Vec<Value>> + Send + '_>>;
}

/// The stores that the brokers of a cluster share.
pub struct ClusterStores {
    /// The metadata store, with an established session.
    pub metadata: Arc<dyn MetadataStore>,
    /// The ledger store.
    pub ledgers: Arc<dyn LedgerStore>,
    /// Its bookies.
    pub bookies: BookieList,
    /// What is wrong with both.
    pub health: Arc<dyn StorageHealth>,
    /// Closes both stores and ends the session. Called last, on a thread that may block.
    pub close: Box<dyn FnOnce() + Send + Sync>,
}

/// The settings that only a broker in a cluster uses.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterSettings {
    /// How long a dead broker stays registered (`metadataStoreSessionTimeoutMillis`).
    pub session_timeout: Duration,
    /// Lookups, unloading and the load manager.
    pub ownership: hulse_ownership::Settings,
    /// Whether `/metrics` lists bundles (`exposeBundlesMetricsInPrometheus`).
    pub bundle_metrics: bool,
    /// `loadBalancerOverrideBrokerNicSpeedGbps`.
    pub network_gigabits: Option<f64>,
    /// The bookies that a ledger needs by default (`managedLedgerDefaultEnsembleSize`).
    pub ensemble_size: u64,
    /// The time between the two scans that find a ledger orphaned.
    pub orphan_scan_interval: Duration,
}

impl Default for ClusterSettings {
    fn default() -> ClusterSettings {
        ClusterSettings {
            session_timeout: Duration::from_secs(30),
            ownership: hulse_ownership::Settings::default(),
            bundle_metrics: false,
            network_gigabits: None,
            ensemble_size: 2,
            orphan_scan_interval: Duration::from_secs(3600),
        }
    }
}

/// Checks that the cluster exists, and returns the number of this start among those of all brokers.
pub(crate) async fn next_instance(
    metadata: &MetadataClient,
    cluster: &str,
) -> Result<u64, StartError> {
    if metadata.get(&paths::cluster(cluster)).await?.is_none() {
        return Err(StartError::UnknownCluster(cluster.to_owned()));
    }
    let prefix = format!("{PRODUCER_NAME_COUNTER}/-");
    let put = MetadataRequest::Put {
        op_id: 0,
        path: prefix.clone(),
        value: Bytes::new(),
        expect: Expect::Absent,
        kind: KeyKind::EphemeralSequential,
    };
    let (path, _) = match metadata.execute(vec![put]).await?.remove(0) {
        MetadataReply::Put { result, .. } => result?,
        other => unreachable!("{other:?} in reply to a Put"),
    };
    let number = path
        .strip_prefix(&prefix)
        .and_then(|it| it.parse::<u64>().ok());
    Ok(number.ok_or_else(|| MetadataError::Io(path, "not a sequence number".to_owned()))?)
}

/// What this broker advertises to the others.
pub(crate) fn own_address(
    settings: &BrokerSettings,
    web_port: u16,
    binary: &ServiceAddress,
    web: Urls,
) -> BrokerAddress {
    let listeners = settings.advertised_listeners.iter().map(|listener| {
        let urls = ListenerUrls {
            binary: listener.binary.clone(),
            binary_tls: listener.binary_tls.clone(),
            web: listener.web.clone(),
            web_tls: listener.web_tls.clone(),
        };
        (listener.name.clone(), urls)
    });
    BrokerAddress {
        id: format!("{}:{web_port}", settings.advertised_address),
        binary_url: binary.url.clone(),
        binary_url_tls: binary.url_tls.clone(),
        web_url: web.plain,
        web_url_tls: web.tls,
        listeners: listeners.collect(),
    }
}
