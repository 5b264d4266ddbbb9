//! The topics that have statistics, in name order: loaded topics, and unloaded ones with retained
//! statistics. There can be 100,000 unloaded topics, so their mostly small numbers are kept
//! serialized.

use crate::TopicManager;
use hulse_model::{Now, TopicName};
use hulse_topic::{TopicStats, UnloadedStats};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The statistics of one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicStatsEntry {
    /// The topic's name.
    pub topic: TopicName,
    /// Whether the topic is loaded. An unloaded topic has no clients and reports its statistics as
    /// of unloading.
    pub is_loaded: bool,
    /// The statistics.
    pub stats: TopicStats,
}

#[derive(Default)]
pub(crate) struct StatsRegistry {
    topics: BTreeMap<TopicName, Entry>,
}

enum Entry {
    Loaded,
    /// `UnloadedStats`, encoded with postcard.
    Unloaded(Box<[u8]>),
}

impl StatsRegistry {
    /// Returns the statistics retained while the topic was unloaded.
    pub(crate) fn mark_loaded(&mut self, topic: &TopicName) -> Option<UnloadedStats> {
        match self.put(topic, Entry::Loaded)? {
            Entry::Loaded => None,
            Entry::Unloaded(bytes) => decode(&bytes),
        }
    }

    /// Removes the topic if it has no statistics to retain.
    pub(crate) fn mark_unloaded(
        &mut self,
        topic: &TopicName,
        unloaded_stats: Option<UnloadedStats>,
    ) {
        match unloaded_stats.and_then(|unloaded_stats| postcard::to_stdvec(&unloaded_stats).ok()) {
            Some(bytes) => {
                self.put(topic, Entry::Unloaded(bytes.into()));
            }
            None => {
                self.topics.remove(topic);
            }
        }
    }

    pub(crate) fn forget_unloaded(&mut self, predicate: impl Fn(&TopicName) -> bool) {
        self.topics
            .retain(|topic, entry| matches!(entry, Entry::Loaded) || !predicate(topic));
    }

    /// Also replaces the key, so that it shares its allocation with the name's current users.
    fn put(&mut self, topic: &TopicName, entry: Entry) -> Option<Entry> {
        let before = self.topics.remove(topic);
        self.topics.insert(topic.clone(), entry);
        before
    }

    /// The topics after `last`, with their retained statistics (`None` if loaded).
    pub(crate) fn after(
        &self,
        last: Option<&TopicName>,
    ) -> impl Iterator<Item = (&TopicName, Option<UnloadedStats>)> {
        self.range(last).map(decode_entry)
    }

    fn range(&self, last: Option<&TopicName>) -> impl Iterator<Item = (&TopicName, &Entry)> {
        let from = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.topics.range::<TopicName, _>((from, Bound::Unbounded))
    }

    fn entry(&self, topic: &TopicName) -> Option<(&TopicName, Option<UnloadedStats>)> {
        self.topics.get_key_value(topic).map(decode_entry)
    }

    #[cfg(test)]
    pub(crate) fn bytes_of(&self, topic: &TopicName) -> usize {
        match self.topics.get(topic) {
            Some(Entry::Unloaded(bytes)) => bytes.len(),
            _ => 0,
        }
    }
}

impl TopicManager {
    /// Statistics of the topics after `last`, in name order. Includes unloaded topics with non-zero
    /// counters or a backlog. Each item takes a few microseconds to compute.
    pub fn stats(
        &self,
        now: Now,
        last: Option<&TopicName>,
    ) -> impl Iterator<Item = TopicStatsEntry> {
        let all = self.registry.after(last);
        all.filter_map(move |(name, unloaded_stats)| self.build_stats(now, name, unloaded_stats))
    }

    /// The statistics of one topic.
    #[must_use]
    pub fn stats_of(&self, now: Now, topic: &TopicName) -> Option<TopicStatsEntry> {
        let (name, unloaded_stats) = self.registry.entry(topic)?;
        self.build_stats(now, name, unloaded_stats)
    }

    /// The names of the topics after `last` that have statistics.
    pub fn known_topics(&self, last: Option<&TopicName>) -> impl Iterator<Item = &TopicName> {
        self.registry.range(last).map(|(name, _)| name)
    }

    fn build_stats(
        &self,
        now: Now,
        name: &TopicName,
        unloaded_stats: Option<UnloadedStats>,
    ) -> Option<TopicStatsEntry> {
        let loaded = self.topic(name);
        let stats = match unloaded_stats {
            Some(unloaded_stats) => unloaded_stats.stats(&self.hierarchy.settings_for(name)),
            None => loaded?.stats_at(now),
        };
        Some(TopicStatsEntry {
            topic: name.clone(),
            is_loaded: loaded.is_some(),
            stats,
        })
    }
}

fn decode_entry<'a>(
    (topic, entry): (&'a TopicName, &Entry),
) -> (&'a TopicName, Option<UnloadedStats>) {
    match entry {
        Entry::Loaded => (topic, None),
        Entry::Unloaded(bytes) => (topic, decode(bytes)),
    }
}

/// This process encoded the bytes, so decoding should not fail; a failure would only lose
/// statistics.
fn decode(bytes: &[u8]) -> Option<UnloadedStats> {
    postcard::from_bytes(bytes).ok()
}
