//! Which parts of topics their next inputs will need, so that the processor fetches them side by side and not one after
//! another. Only the first producer, subscription and consumer count: a topic with many has more to do than to wait for memory.

use crate::Topic;
use hulse_collections::prefetch;

/// Which side of a topic an input is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrefetchScope {
    /// A publish.
    Producers,
    /// What a consumer says.
    Consumers,
    /// An entry that is stored: it is confirmed and delivered.
    Both,
}

impl Topic {
    /// These topics will have an input soon. A hint: it changes nothing.
    pub fn prefetch(topics: &[(&Topic, PrefetchScope)]) {
        // Each round follows the pointers that the one before has asked for.
        topics.iter().for_each(|(topic, _)| prefetch(*topic));
        for (topic, scope) in topics {
            if *scope != PrefetchScope::Consumers {
                topic.producers.iter().take(1).for_each(prefetch);
            }
            if *scope == PrefetchScope::Both {
                topic.message_counts.prefetch();
            }
            if *scope != PrefetchScope::Producers
                && let Some((name, subscription)) = topic.subscriptions.first_key_value()
            {
                topic.entry_ranges.prefetch();
                prefetch(&**name);
                prefetch(&**subscription);
            }
        }
        for (topic, scope) in topics {
            if *scope != PrefetchScope::Producers
                && let Some((_, subscription)) = topic.subscriptions.first_key_value()
            {
                subscription.consumers.iter().take(1).for_each(prefetch);
            }
        }
    }
}
