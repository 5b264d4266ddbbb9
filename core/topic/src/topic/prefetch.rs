//! CPU cache prefetching for upcoming inputs, so that the cache misses of several topics overlap.
//! Only the first producer, subscription and consumer are prefetched: with many of them, memory
//! latency no longer dominates.

use super::Topic;
use hulse_collections::prefetch;

/// The part of a topic's state that an input will touch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrefetchScope {
    /// A publish.
    Producers,
    /// A consumer command.
    Consumers,
    /// A stored entry, which is both confirmed and dispatched.
    Both,
}

impl Topic {
    /// Prefetches the state of topics that will soon handle an input. Only a performance hint.
    pub fn prefetch(topics: &[(&Topic, PrefetchScope)]) {
        // Each pass follows the pointers prefetched by the previous one.
        topics.iter().for_each(|(topic, _)| prefetch(*topic));
        let stored = topics
            .iter()
            .filter(|(_, scope)| *scope == PrefetchScope::Both);
        stored
            .filter_map(|(topic, _)| topic.shared.storage.as_deref())
            .for_each(prefetch);
        let loaded = || {
            topics
                .iter()
                .filter_map(|(topic, scope)| Some((topic.lifecycle.loaded()?, *scope)))
        };
        for (topic, scope) in loaded() {
            if scope != PrefetchScope::Consumers {
                topic.publisher().prefetch();
            }
            if scope == PrefetchScope::Both {
                topic.ledgers().message_counts().prefetch();
            }
            if scope != PrefetchScope::Producers
                && let Some((name, subscription)) = topic.subscriptions().first()
            {
                topic.ledgers().entry_ranges().prefetch();
                prefetch(name);
                prefetch(subscription);
            }
        }
        for (topic, scope) in loaded() {
            if scope != PrefetchScope::Producers
                && let Some((_, subscription)) = topic.subscriptions().first()
            {
                subscription.consumers().iter().take(1).for_each(prefetch);
            }
        }
    }
}
