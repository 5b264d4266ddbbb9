//! The topics that have statistics, in name order: loaded topics, and unloaded ones with retained
//! statistics. There can be 100,000 unloaded topics, so their names and mostly small numbers
//! are kept serialized.

use crate::TopicManager;
use crate::packed_map::PackedMap;
use hulse_model::bundle::topic_hash;
use hulse_model::{BundleRange, Now, TopicName};
use hulse_topic::{TopicStats, UnloadedStats};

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
    /// By full name: [`LOADED`], or `UnloadedStats` encoded with postcard.
    topics: PackedMap,
}

const LOADED: &[u8] = &[];

impl StatsRegistry {
    /// Returns the statistics retained while the topic was unloaded.
    pub(crate) fn mark_loaded(&mut self, topic: &TopicName) -> Option<UnloadedStats> {
        let unloaded_stats = self.get(topic).and_then(decode);
        self.topics.set(key(topic), Some(LOADED));
        unloaded_stats
    }

    /// Removes the topic if it has no statistics to retain.
    pub(crate) fn mark_unloaded(
        &mut self,
        topic: &TopicName,
        unloaded_stats: Option<UnloadedStats>,
    ) {
        let bytes = unloaded_stats.and_then(|it| postcard::to_vec(&it).ok());
        self.topics.set(key(topic), bytes.as_deref());
    }

    /// Only the names in `range` are parsed.
    pub(crate) fn forget_unloaded(
        &mut self,
        range: BundleRange,
        predicate: impl Fn(&TopicName) -> bool,
    ) {
        let matches = |key: &[u8]| {
            str::from_utf8(key).is_ok_and(|it| range.contains(topic_hash(it)))
                && name_of(key).is_some_and(|it| predicate(&it))
        };
        self.topics
            .retain(|&(key, value)| value == LOADED || !matches(key));
    }

    pub(crate) fn get(&self, topic: &TopicName) -> Option<&[u8]> {
        self.topics.get(key(topic))
    }

    fn after(&self, last: Option<&TopicName>) -> impl Iterator<Item = (TopicName, &[u8])> {
        let last = last.map(key).unwrap_or_default();
        let later = self
            .topics
            .range_from(last)
            .skip_while(move |it| it.0 == last);
        later.filter_map(|(key, value)| Some((name_of(key)?, value)))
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
        all.filter_map(move |(name, value)| self.build_stats(now, &name, decode(value)))
    }

    /// The statistics of one topic.
    #[must_use]
    pub fn stats_of(&self, now: Now, topic: &TopicName) -> Option<TopicStatsEntry> {
        let unloaded_stats = match self.topic(topic) {
            Some(_) => None,
            None => decode(self.registry.get(topic)?),
        };
        self.build_stats(now, topic, unloaded_stats)
    }

    /// The names of the topics after `last` that have statistics.
    pub fn known_topics(&self, last: Option<&TopicName>) -> impl Iterator<Item = TopicName> {
        // A loaded topic's name shares its allocation.
        let all = self.registry.after(last);
        all.map(|(name, _)| self.topic(&name).map_or(name, |it| it.name().clone()))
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

fn key(topic: &TopicName) -> &[u8] {
    topic.as_str().as_bytes()
}

fn name_of(key: &[u8]) -> Option<TopicName> {
    TopicName::parse(str::from_utf8(key).ok()?).ok()
}

/// `None` for [`LOADED`]. This process encoded the other values, so decoding should not fail; a
/// failure would only lose statistics.
fn decode(bytes: &[u8]) -> Option<UnloadedStats> {
    postcard::from_bytes(bytes).ok()
}
