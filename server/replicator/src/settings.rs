//! The settings that all replicators of a broker share.

use hulse_model::{NameError, NamespaceName, TopicName};

/// The settings of geo-replication and the edge link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationSettings {
    /// `clusterName`.
    pub cluster: String,
    /// `hulse.replication.windowBytes`: the unconfirmed bytes per remote, which its busy
    /// replicators share.
    pub window_bytes: u64,
    /// `createTopicToRemoteClusterForReplication`.
    pub creates_topics: bool,
    /// The edge link.
    pub edge: EdgeSettings,
}

impl Default for ReplicationSettings {
    fn default() -> ReplicationSettings {
        ReplicationSettings {
            cluster: "standalone".to_owned(),
            window_bytes: 8 * 1024 * 1024,
            creates_topics: true,
            edge: EdgeSettings::default(),
        }
    }
}

/// The names that the edge link uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EdgeSettings {
    /// `hulse.edge.name`: its subscriptions' name, and with `@` the start of its producers' names.
    pub name: String,
    /// `hulse.edge.remoteNamespace`: replaces the namespace of a local topic.
    pub remote_namespace: Option<NamespaceName>,
    /// `hulse.edge.pullTopics`: local names, whose last part may have wildcards.
    pub pull_topics: Vec<TopicName>,
}

impl EdgeSettings {
    /// The remote name of a local topic, without partition suffix.
    pub(crate) fn remote_name(&self, local: &TopicName) -> Result<TopicName, NameError> {
        let namespace = self.remote_namespace.as_ref();
        in_namespace(local, namespace.unwrap_or(local.namespace()))
    }

    /// Whether a message is one that this link has forwarded.
    pub(crate) fn is_own_producer(&self, producer: &str) -> bool {
        (producer.split_once('@')).is_some_and(|(name, _)| name == self.name)
    }
}

/// A topic's name in another namespace, without partition suffix.
pub(crate) fn in_namespace(
    topic: &TopicName,
    namespace: &NamespaceName,
) -> Result<TopicName, NameError> {
    let base = TopicName::parse(topic.base())?;
    let (tenant, local) = (namespace.tenant(), namespace.local());
    TopicName::from_parts(base.domain(), tenant, local, base.local())
}
