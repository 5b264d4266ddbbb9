//! The topics of this broker that have dead letters from other namespaces. With this list, a namespace's
//! overview need not read the topics of all namespaces.

use hulse_model::{NamespaceName, TopicName};
use hulse_topic::TopicStats;
use std::collections::{BTreeMap, BTreeSet};

/// Dead-letter topics, by the namespace that their dead letters came from.
#[derive(Default)]
pub struct ForeignTopics(BTreeMap<NamespaceName, BTreeSet<TopicName>>);

impl ForeignTopics {
    pub fn add(&mut self, topic: &TopicName, stats: &TopicStats) {
        for dead_letters in &stats.dead_letters {
            let source = dead_letters.topic.namespace();
            if source != topic.namespace() {
                let topics = self.0.entry(source.clone()).or_default();
                topics.insert(topic.clone());
            }
        }
    }

    pub fn of(&self, namespace: &str) -> BTreeSet<TopicName> {
        let Ok(namespace) = NamespaceName::parse(namespace) else {
            return BTreeSet::new();
        };
        self.0.get(&namespace).cloned().unwrap_or_default()
    }
}
