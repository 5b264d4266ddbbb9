//! The traffic of each topic since it was loaded, for load balancing.

use crate::{LoadedTopic, TopicManager};
use hulse_model::{Instant, TopicName};
use hulse_topic::{Topic, Traffic};

impl LoadedTopic {
    pub(crate) fn traffic(&self) -> Traffic {
        self.topic.traffic().since(self.traffic_before)
    }
}

impl TopicManager {
    /// Each loaded topic, when it was loaded and its traffic since, in arbitrary order.
    pub fn traffic(&self) -> impl Iterator<Item = (&Topic, Instant, Traffic)> {
        let all = self.topics.values();
        all.map(|loaded| (loaded.topic.as_ref(), loaded.loaded_at, loaded.traffic()))
    }

    /// Takes the final traffic of the topics that have unloaded since the last call.
    pub fn take_unloaded_traffic(&mut self) -> Vec<(TopicName, Traffic)> {
        std::mem::take(&mut self.unloaded_traffic)
    }
}
