//! Policy precedence: topic policies override namespace policies, which override broker settings.

use foldhash::fast::FixedState;
use hulse_events::Policies;
use hulse_model::TopicName;
use hulse_topic::TopicSettings;
use std::collections::HashMap;
use std::sync::Arc;

/// Resolves the settings of any topic of a shard, loaded or not.
pub(crate) struct PolicyHierarchy {
    broker: Arc<TopicSettings>,
    /// The policies and effective settings of namespaces that have any. The order never matters.
    namespaces: HashMap<String, (Policies, Arc<TopicSettings>), FixedState>,
    /// Topic-level policies, by name without partition suffix. Never iterated.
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

    /// The effective settings of a topic. All its partitions have the same.
    pub fn settings_for(&self, topic: &TopicName) -> Arc<TopicSettings> {
        let inherited = self.namespaces.get(topic.namespace().as_str());
        let inherited = inherited.map_or(&self.broker, |(_, settings)| settings);
        match self.topics.get(topic.base()) {
            Some(own) => Arc::new(inherited.with_policies(own)),
            None => Arc::clone(inherited),
        }
    }

    pub fn broker(&self) -> &TopicSettings {
        &self.broker
    }

    /// Replaces the broker's settings.
    pub fn set_broker(&mut self, broker: TopicSettings) {
        for (policies, settings) in self.namespaces.values_mut() {
            *settings = Arc::new(broker.with_policies(policies));
        }
        self.broker = Arc::new(broker);
    }

    /// Replaces a namespace's policies.
    pub fn set_namespace(&mut self, namespace: String, policies: &Policies) {
        match *policies == Policies::default() {
            true => self.namespaces.remove(&namespace),
            false => {
                let settings = Arc::new(self.broker.with_policies(policies));
                self.namespaces
                    .insert(namespace, (policies.clone(), settings))
            }
        };
    }

    /// Replaces a topic's policies.
    pub fn set_topic(&mut self, topic: String, policies: Policies) {
        match policies == Policies::default() {
            true => self.topics.remove(&topic),
            false => self.topics.insert(topic, policies),
        };
    }
}
