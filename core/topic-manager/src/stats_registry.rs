//! All topics that have something to say for themselves, in the order of their names: those that are awake, and of those that
//! sleep what was kept of them. A hundred thousand may sleep, so it is kept as bytes: most of its numbers are small.

use crate::TopicManager;
use hulse_model::{Now, TopicName};
use hulse_topic::{TopicStats, UnloadedStats};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The figures of one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicStatsEntry {
    /// Which.
    pub topic: TopicName,
    /// Whether it is in memory. One that sleeps has nobody connected; its figures are those it fell asleep with.
    pub is_loaded: bool,
    /// What its own room counts.
    pub stats: TopicStats,
}

/// What is known of each.
#[derive(Default)]
pub(crate) struct StatsRegistry {
    topics: BTreeMap<TopicName, Entry>,
}

/// Whether it is awake.
enum Entry {
    Loaded,
    /// Written with postcard.
    Unloaded(Box<[u8]>),
}

impl StatsRegistry {
    /// Gives back what was kept of it.
    pub(crate) fn mark_loaded(&mut self, topic: &TopicName) -> Option<UnloadedStats> {
        match self.put(topic, Entry::Loaded)? {
            Entry::Loaded => None,
            Entry::Unloaded(bytes) => decode(&bytes),
        }
    }

    /// Without a keepsake nothing is left of it here.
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

    /// The name goes too: it is shared with those who know the topic now, and an older one would be a copy.
    fn put(&mut self, topic: &TopicName, entry: Entry) -> Option<Entry> {
        let before = self.topics.remove(topic);
        self.topics.insert(topic.clone(), entry);
        before
    }

    /// Those whose names come after `last`; `None` as the second: it is awake.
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
    /// The figures of topics, in the order of their names, from the first after `last`: of those in memory, and of those that
    /// sleep and have counted anything or have a backlog. Each costs some microseconds when it is taken.
    pub fn stats(
        &self,
        now: Now,
        last: Option<&TopicName>,
    ) -> impl Iterator<Item = TopicStatsEntry> {
        let all = self.registry.after(last);
        all.filter_map(move |(name, unloaded_stats)| self.build_stats(now, name, unloaded_stats))
    }

    /// The same of one of them.
    #[must_use]
    pub fn stats_of(&self, now: Now, topic: &TopicName) -> Option<TopicStatsEntry> {
        let (name, unloaded_stats) = self.registry.entry(topic)?;
        self.build_stats(now, name, unloaded_stats)
    }

    /// The names of the same topics, from the first after `last`.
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

/// They were written in this process: that they cannot be read does not happen, and would cost only figures.
fn decode(bytes: &[u8]) -> Option<UnloadedStats> {
    postcard::from_bytes(bytes).ok()
}
