//! Prefetches the state that a step's inputs will access.
//!
//! With thousands of busy topics, each is evicted from the CPU caches between messages, and
//! processing is dominated by dependent cache misses. All inputs are known when a step starts, so
//! their state can be fetched in parallel.

use crate::{Shard, ShardInput};
use hulse_events::TopicCommand;
use hulse_model::ledger::LedgerReply;
use hulse_topic::{PrefetchScope, Topic};

/// Up to this many topics stay cached without prefetching.
const WARM_TOPICS_MAX: usize = 128;

impl Shard {
    /// A performance hint with no effect on behavior.
    pub(crate) fn prefetch(&self, inputs: &[ShardInput]) {
        if self.manager.loaded_count() <= WARM_TOPICS_MAX {
            return;
        }
        let mut accesses = Vec::with_capacity(inputs.len());
        let (mut appending, mut appended) = (
            Vec::with_capacity(inputs.len()),
            Vec::with_capacity(inputs.len()),
        );
        for input in inputs {
            match input {
                ShardInput::Command(to) if matches!(to.command, TopicCommand::Publish(_)) => {
                    appending.push(&to.topic);
                    accesses.push((&to.topic, PrefetchScope::Producers));
                }
                ShardInput::Command(to) => accesses.push((&to.topic, PrefetchScope::Consumers)),
                ShardInput::Ledger(LedgerReply::Appended { ledger, .. }) => appended.push(*ledger),
                _ => {}
            }
        }
        accesses
            .iter()
            .for_each(|(name, _)| hulse_collections::prefetch(name.parts()));
        let appended_topics = self.logs.prefetch_for_replies(&appended);
        accesses.extend(appended_topics.map(|name| (name, PrefetchScope::Both)));
        let loaded = |(name, side)| Some((self.manager.topic(name)?, side));
        let topics: Vec<(&Topic, PrefetchScope)> =
            accesses.into_iter().filter_map(loaded).collect();
        self.logs.prefetch_for_appends(&appending);
        Topic::prefetch(&topics);
    }
}
