//! Resolves each log's retention: the topic's policy, else the namespace's, else the broker's
//! settings.

use foldhash::fast::FixedState;
use hulse_events::Retention;
use hulse_managed_ledger::Settings;
use hulse_model::{NamespaceName, TopicName};
use std::collections::HashMap;
use std::sync::Arc;

/// The logs that a retention policy applies to.
#[derive(Clone, Copy, Debug)]
pub enum RetentionScope<'a> {
    /// All topics of a namespace that have no policy of their own.
    Namespace(&'a NamespaceName),
    /// A topic or all its partitions, by full name without a partition suffix.
    Topic(&'a str),
}

impl RetentionScope<'_> {
    pub(crate) fn contains(self, topic: &TopicName) -> bool {
        match self {
            RetentionScope::Namespace(namespace) => topic.namespace() == namespace,
            RetentionScope::Topic(name) => topic.base() == name,
        }
    }
}

/// Managed ledger settings by scope.
#[derive(Debug)]
pub(crate) struct RetentionPolicies {
    broker: Arc<Settings>,
    /// Never iterated.
    namespaces: HashMap<NamespaceName, Arc<Settings>, FixedState>,
    /// By full name without a partition suffix. Never iterated.
    topics: HashMap<String, Arc<Settings>, FixedState>,
}

impl RetentionPolicies {
    pub fn new(broker: Settings) -> RetentionPolicies {
        RetentionPolicies {
            broker: Arc::new(broker),
            namespaces: HashMap::with_hasher(FixedState::default()),
            topics: HashMap::with_hasher(FixedState::default()),
        }
    }

    pub fn for_topic(&self, topic: &TopicName) -> &Arc<Settings> {
        let own = self.topics.get(topic.base());
        own.or_else(|| self.namespaces.get(topic.namespace()))
            .unwrap_or(&self.broker)
    }

    /// Sets a policy, or removes it with `None`. Returns `false` if there was none to remove.
    pub fn set(&mut self, scope: RetentionScope<'_>, retention: Option<Retention>) -> bool {
        let settings = retention.map(|Retention { age, bytes }| {
            Arc::new(Settings {
                retention_age: age,
                retention_bytes: bytes,
                ..Settings::clone(&self.broker)
            })
        });
        let is_set = settings.is_some();
        let before = match (scope, settings) {
            (RetentionScope::Namespace(name), Some(value)) => {
                self.namespaces.insert(name.clone(), value)
            }
            (RetentionScope::Namespace(name), None) => self.namespaces.remove(name),
            (RetentionScope::Topic(name), Some(value)) => {
                self.topics.insert(name.to_owned(), value)
            }
            (RetentionScope::Topic(name), None) => self.topics.remove(name),
        };
        is_set || before.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::{RetentionPolicies, RetentionScope};
    use hulse_events::Retention;
    use hulse_managed_ledger::Settings;
    use hulse_model::TopicName;

    #[test]
    fn topic_overrides_namespace_overrides_broker() {
        let topic = |name: &str| TopicName::parse(name).unwrap();
        let keep = |bytes| {
            Some(Retention {
                age: None,
                bytes: Some(bytes),
            })
        };
        let mut retentions = RetentionPolicies::new(Settings::default());
        let namespace = topic("a").namespace().clone();
        let own = topic("a");
        assert!(!retentions.set(RetentionScope::Topic(own.as_str()), None));
        assert!(retentions.set(RetentionScope::Topic(own.as_str()), keep(1)));
        assert!(retentions.set(RetentionScope::Namespace(&namespace), keep(2)));
        let bytes = |retentions: &RetentionPolicies, name| {
            retentions.for_topic(&topic(name)).retention_bytes
        };
        assert_eq!(bytes(&retentions, "a-partition-7"), Some(1));
        assert_eq!(bytes(&retentions, "b"), Some(2));
        assert!(retentions.set(RetentionScope::Topic(own.as_str()), None));
        assert_eq!(bytes(&retentions, "a"), Some(2));
        assert!(retentions.set(RetentionScope::Namespace(&namespace), None));
        let broker = Settings::default().retention_bytes;
        assert_eq!(bytes(&retentions, "a"), broker);
    }
}
