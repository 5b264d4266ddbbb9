//! Which replicators a topic has.

use hulse_events::Rate;
use hulse_events::replication::{EDGE_REMOTE, Remotes, matches_wildcard};
use hulse_model::{Domain, TopicName};

/// The settings of a topic's replicators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatorSettings {
    /// Set only by policies.
    pub remotes: Remotes,
    /// `dispatchThrottlingRatePerReplicatorInMsg`, `dispatchThrottlingRatePerReplicatorInByte`. A
    /// batch counts as one message, as in Pulsar.
    pub rate: Rate,
    /// `replicationStartAt`: a new replicator also sends the messages that are already stored.
    pub starts_at_earliest: bool,
    /// `hulse.edge.forwardTopics`: full names without partition suffix, with wildcards.
    pub edge_topics: Vec<String>,
}

impl Default for ReplicatorSettings {
    fn default() -> ReplicatorSettings {
        ReplicatorSettings {
            remotes: Remotes::Unknown,
            rate: Rate::UNLIMITED,
            starts_at_earliest: false,
            edge_topics: Vec::new(),
        }
    }
}

impl ReplicatorSettings {
    /// The remotes that must have a cursor.
    pub(crate) fn required<'a>(&'a self, topic: &TopicName) -> impl Iterator<Item = &'a str> {
        let clusters = match &self.remotes {
            Remotes::Known(names) if !is_internal(topic) => names.as_slice(),
            _ => &[],
        };
        let edge = self.is_forwarded(topic).then_some(EDGE_REMOTE);
        clusters.iter().map(String::as_str).chain(edge)
    }

    /// Whether entries are sent for an existing cursor.
    pub(crate) fn runs(&self, topic: &TopicName, remote: &str) -> bool {
        match remote {
            EDGE_REMOTE => self.is_forwarded(topic),
            _ => !self.has_removed(remote),
        }
    }

    /// Whether a cursor must be deleted. That of the edge link never is, because one start with
    /// another configuration would discard its backlog.
    pub(crate) fn has_removed(&self, remote: &str) -> bool {
        remote != EDGE_REMOTE
            && matches!(&self.remotes, Remotes::Known(names) if names.iter().all(|it| it != remote))
    }

    fn is_forwarded(&self, topic: &TopicName) -> bool {
        let mut patterns = self.edge_topics.iter();
        patterns.any(|pattern| matches_wildcard(pattern, topic.base()))
            && topic.domain() == Domain::Persistent
            && !is_internal(topic)
    }
}

/// Apache Pulsar's brokers act on the messages of these topics.
fn is_internal(topic: &TopicName) -> bool {
    let local = topic.local();
    local.starts_with("__change_events") || local.contains("__transaction_")
}
