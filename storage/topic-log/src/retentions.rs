//! How long each log keeps what is consumed: as its topic says, or else its namespace, or else the broker's settings.

use foldhash::fast::FixedState;
use hulse_events::Retention;
use hulse_managed_ledger::Settings;
use hulse_model::{NamespaceName, TopicName};
use std::collections::HashMap;
use std::sync::Arc;

/// Whose logs are meant.
#[derive(Clone, Copy, Debug)]
pub enum LogsOf<'a> {
    /// Those of all topics of a namespace that say nothing of their own.
    Namespace(&'a NamespaceName),
    /// That of a topic, or those of its partitions: the full name, without a partition.
    Topic(&'a str),
}

impl LogsOf<'_> {
    pub(crate) fn has(self, topic: &TopicName) -> bool {
        match self {
            LogsOf::Namespace(namespace) => topic.namespace() == namespace,
            LogsOf::Topic(name) => topic.base() == name,
        }
    }
}

/// The settings that logs live by.
#[derive(Debug)]
pub(crate) struct Retentions {
    broker: Arc<Settings>,
    /// Never walked.
    namespaces: HashMap<NamespaceName, Arc<Settings>, FixedState>,
    /// By full name, without a partition. Never walked.
    topics: HashMap<String, Arc<Settings>, FixedState>,
}

impl Retentions {
    pub fn new(broker: Settings) -> Retentions {
        Retentions {
            broker: Arc::new(broker),
            namespaces: HashMap::with_hasher(FixedState::default()),
            topics: HashMap::with_hasher(FixedState::default()),
        }
    }

    pub fn of(&self, topic: &TopicName) -> &Arc<Settings> {
        let own = self.topics.get(topic.base());
        own.or_else(|| self.namespaces.get(topic.namespace()))
            .unwrap_or(&self.broker)
    }

    /// `None`: they say nothing any more. False: nor did they before.
    pub fn set(&mut self, whose: LogsOf<'_>, retention: Option<Retention>) -> bool {
        let settings = retention.map(|Retention { age, bytes }| {
            Arc::new(Settings {
                retention_age: age,
                retention_bytes: bytes,
                ..Settings::clone(&self.broker)
            })
        });
        let is_said = settings.is_some();
        let before = match (whose, settings) {
            (LogsOf::Namespace(name), Some(said)) => self.namespaces.insert(name.clone(), said),
            (LogsOf::Namespace(name), None) => self.namespaces.remove(name),
            (LogsOf::Topic(name), Some(said)) => self.topics.insert(name.to_owned(), said),
            (LogsOf::Topic(name), None) => self.topics.remove(name),
        };
        is_said || before.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::{LogsOf, Retentions};
    use hulse_events::Retention;
    use hulse_managed_ledger::Settings;
    use hulse_model::TopicName;

    #[test]
    fn a_topic_goes_before_its_namespace_and_that_before_the_broker() {
        let topic = |name: &str| TopicName::parse(name).unwrap();
        let keep = |bytes| {
            Some(Retention {
                age: None,
                bytes: Some(bytes),
            })
        };
        let mut retentions = Retentions::new(Settings::default());
        let namespace = topic("a").namespace().clone();
        let own = topic("a");
        assert!(!retentions.set(LogsOf::Topic(own.as_str()), None));
        assert!(retentions.set(LogsOf::Topic(own.as_str()), keep(1)));
        assert!(retentions.set(LogsOf::Namespace(&namespace), keep(2)));
        let bytes = |retentions: &Retentions, name| retentions.of(&topic(name)).retention_bytes;
        assert_eq!(bytes(&retentions, "a-partition-7"), Some(1));
        assert_eq!(bytes(&retentions, "b"), Some(2));
        assert!(retentions.set(LogsOf::Topic(own.as_str()), None));
        assert_eq!(bytes(&retentions, "a"), Some(2));
        assert!(retentions.set(LogsOf::Namespace(&namespace), None));
        let broker = Settings::default().retention_bytes;
        assert_eq!(bytes(&retentions, "a"), broker);
    }
}
