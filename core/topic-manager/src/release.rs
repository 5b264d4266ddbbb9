//! Gives up topics whose bundle moves to another broker.

use crate::{ManagerEffect, TopicManager};
use hulse_model::{Bundle, Now, TopicName};

impl TopicManager {
    /// Disconnects the clients of the matching topics, saves their state and unloads them. Returns
    /// those that were loaded. The caller must keep requests from them until they have unloaded.
    pub fn release(
        &mut self,
        now: Now,
        predicate: impl Fn(&TopicName) -> bool,
        effects: &mut Vec<ManagerEffect>,
    ) -> Vec<TopicName> {
        self.maintenance.cancel_all(&predicate);
        let names = self.sorted_names(predicate);
        for name in &names {
            self.with_topic(name, effects, |topic, topic_effects| {
                topic.begin_shutdown(now, topic_effects);
            });
        }
        names
    }

    /// Drops the statistics and timers of a bundle's matching unloaded topics, which another broker
    /// is about to change.
    pub fn forget(&mut self, bundle: &Bundle, predicate: impl Fn(&TopicName) -> bool) {
        let predicate = |topic: &TopicName| bundle.contains(topic) && predicate(topic);
        self.maintenance.cancel_all(predicate);
        self.unloadable.retain(|name, _| !predicate(name));
        self.registry.forget_unloaded(bundle.range, predicate);
    }
}
