//! The bundles that this broker owns in a cluster, and the leases that prove it.
//!
//! A lease is an ephemeral metadata key that is never reused. Each write of a topic's ledger list
//! or cursors is conditional on it, so a broker that has lost the bundle changes neither, whether or
//! not it knows.

use hulse_model::bundle::topic_hash;
use hulse_model::metadata::{Condition, Expect, MetadataError, MetadataReply, MetadataRequest};
use hulse_model::{Bundle, BundleRange, NamespaceName, TopicName};
use hulse_topic::Traffic;
use std::collections::BTreeMap;

/// The ownership of one bundle.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) range: BundleRange,
    /// The lease's metadata key.
    pub(crate) path: String,
    /// The bundle's topics are closing: they still write, but none may open.
    pub(crate) is_releasing: bool,
    /// The traffic of the topics that have unloaded since the bundle was acquired.
    pub(crate) unloaded_traffic: Traffic,
}

/// All leases, by namespace and in order of acquisition. The two halves of a bundle overlap with it
/// while it is being split.
#[derive(Debug, Default)]
pub(crate) struct Leases(BTreeMap<NamespaceName, Vec<Lease>>);

impl Leases {
    pub(crate) fn insert(&mut self, bundle: Bundle, path: String) {
        self.0.entry(bundle.namespace).or_default().push(Lease {
            range: bundle.range,
            path,
            is_releasing: false,
            unloaded_traffic: Traffic::default(),
        });
    }

    pub(crate) fn remove(&mut self, bundle: &Bundle) {
        if let Some(leases) = self.0.get_mut(&bundle.namespace) {
            leases.retain(|lease| lease.range != bundle.range);
            if leases.is_empty() {
                self.0.remove(&bundle.namespace);
            }
        }
    }

    pub(crate) fn get_mut(&mut self, bundle: &Bundle) -> Option<&mut Lease> {
        let mut leases = self.0.get_mut(&bundle.namespace)?.iter_mut();
        leases.find(|lease| lease.range == bundle.range)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Bundle, &Lease)> {
        self.0.iter().flat_map(|(namespace, leases)| {
            leases.iter().map(|lease| {
                let (namespace, range) = (namespace.clone(), lease.range);
                (Bundle { namespace, range }, lease)
            })
        })
    }

    pub(crate) fn has_any(&self, namespace: &NamespaceName) -> bool {
        self.0.contains_key(namespace)
    }

    /// The ranges of a namespace in which topics may open.
    pub(crate) fn ranges(&self, namespace: &NamespaceName) -> Vec<BundleRange> {
        let leases = self.0.get(namespace).into_iter().flatten();
        let held = leases.filter(|lease| !lease.is_releasing);
        held.map(|lease| lease.range).collect()
    }

    /// The lease that a topic writes under: the newest, preferring one that is not being released.
    pub(crate) fn of(&self, topic: &TopicName) -> Option<&Lease> {
        let leases = self.0.get(topic.namespace())?;
        let hash = topic_hash(topic.as_str());
        let covering = leases.iter().filter(|lease| lease.range.contains(hash));
        covering.max_by_key(|lease| !lease.is_releasing)
    }

    /// Whether the topic may open.
    pub(crate) fn holds(&self, topic: &TopicName) -> bool {
        self.of(topic).is_some_and(|lease| !lease.is_releasing)
    }

    pub(crate) fn count_unloaded(&mut self, topic: &TopicName, traffic: Traffic) {
        let Some(range) = self.of(topic).map(|lease| lease.range) else {
            return;
        };
        let namespace = topic.namespace().clone();
        if let Some(lease) = self.get_mut(&Bundle { namespace, range }) {
            lease.unloaded_traffic = lease.unloaded_traffic.plus(traffic);
        }
    }

    /// The bundle whose lease no longer exists, if that is why a write failed.
    pub(crate) fn expired_in(&self, reply: &MetadataReply) -> Option<Bundle> {
        let (MetadataReply::Put {
            result: Err(MetadataError::BadVersion(path, _)),
            ..
        }
        | MetadataReply::Deleted {
            result: Err(MetadataError::BadVersion(path, _)),
            ..
        }) = reply
        else {
            return None;
        };
        let expired = self.iter().find(|(_, lease)| lease.path == *path);
        expired.map(|(bundle, _)| bundle)
    }
}

/// Makes a write conditional on a lease.
pub(crate) fn under_lease(lease: &str, write: MetadataRequest) -> MetadataRequest {
    let (mut conditions, change) = match write {
        MetadataRequest::OnlyIf { conditions, change } => (conditions, change),
        write => (Vec::new(), Box::new(write)),
    };
    conditions.insert(0, Condition::Key(lease.to_owned(), Expect::Version(0)));
    MetadataRequest::OnlyIf { conditions, change }
}
