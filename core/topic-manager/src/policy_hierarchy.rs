//! Whose word holds: a topic's own policies before its namespace's, those before the broker's settings.

use foldhash::fast::FixedState;
use hulse_events::Policies;
use hulse_model::TopicName;
use hulse_topic::TopicSettings;
use std::collections::HashMap;
use std::sync::Arc;

/// What every topic of a shard lives by, in memory or not.
pub(crate) struct PolicyHierarchy {
    broker: Arc<TopicSettings>,
    /// The settings of topics in namespaces whose policies say something of their own. Never walked.
    namespaces: HashMap<String, Arc<TopicSettings>, FixedState>,
    /// The policies of topics that have their own, by name without a partition. Never walked.
    topics: HashMap<String, Policies, FixedState>,
}

impl PolicyHierarchy {
    pub fn new(broker: Arc<TopicSettings>) -> PolicyHierarchy {
        PolicyHierarchy {
            broker,
            namespaces: HashMap::with_hasher(FixedState::default()),
            topics: HashMap::with_hasher(FixedState::default()),
        }
    }

    /// What holds for a topic. Its partitions live by the same.
    pub fn settings_for(&self, topic: &TopicName) -> Arc<TopicSettings> {
        let inherited = self.namespaces.get(topic.namespace().as_str());
        let inherited = inherited.unwrap_or(&self.broker);
        match self.topics.get(topic.base()) {
            Some(own) => Arc::new(inherited.with_policies(own)),
            None => Arc::clone(inherited),
        }
    }

    /// The policies of a namespace are these now.
    pub fn set_namespace(&mut self, namespace: String, policies: &Policies) {
        match *policies == Policies::default() {
            true => self.namespaces.remove(&namespace),
            false => {
                let settings = Arc::new(self.broker.with_policies(policies));
                self.namespaces.insert(namespace, settings)
            }
        };
    }

    /// The policies of a topic are these now.
    pub fn set_topic(&mut self, topic: String, policies: Policies) {
        match policies == Policies::default() {
            true => self.topics.remove(&topic),
            false => self.topics.insert(topic, policies),
        };
    }
}
