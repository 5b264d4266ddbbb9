//! All topics that have something to say for themselves, in the order of their names: those that are awake, and of those that
//! sleep what was kept of them. A hundred thousand may sleep, so it is kept as bytes: most of its numbers are small.

use crate::Desk;
use hulse_model::{Now, TopicName};
use hulse_topic::{Keepsake, TopicStats};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The figures of one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicFigures {
    /// Which.
    pub topic: TopicName,
    /// Whether it is in memory. One that sleeps has nobody connected; its figures are those it fell asleep with.
    pub is_awake: bool,
    /// What its own room counts.
    pub stats: TopicStats,
}

/// What is known of each.
#[derive(Default)]
pub(crate) struct Register {
    known: BTreeMap<TopicName, Entry>,
}

/// Whether it is awake.
enum Entry {
    Awake,
    /// Written with postcard.
    Asleep(Box<[u8]>),
}

impl Register {
    /// Gives back what was kept of it.
    pub(crate) fn wake(&mut self, topic: &TopicName) -> Option<Keepsake> {
        match self.put(topic, Entry::Awake)? {
            Entry::Awake => None,
            Entry::Asleep(bytes) => read(&bytes),
        }
    }

    /// Without a keepsake nothing is left of it here.
    pub(crate) fn sleep(&mut self, topic: &TopicName, keepsake: Option<Keepsake>) {
        match keepsake.and_then(|keepsake| postcard::to_stdvec(&keepsake).ok()) {
            Some(bytes) => {
                self.put(topic, Entry::Asleep(bytes.into()));
            }
            None => {
                self.known.remove(topic);
            }
        }
    }

    /// The name goes too: it is shared with those who know the topic now, and an older one would be a copy.
    fn put(&mut self, topic: &TopicName, entry: Entry) -> Option<Entry> {
        let before = self.known.remove(topic);
        self.known.insert(topic.clone(), entry);
        before
    }

    /// Those whose names come after `last`; `None` as the second: it is awake.
    pub(crate) fn after(
        &self,
        last: Option<&TopicName>,
    ) -> impl Iterator<Item = (&TopicName, Option<Keepsake>)> {
        self.range(last).map(told)
    }

    fn range(&self, last: Option<&TopicName>) -> impl Iterator<Item = (&TopicName, &Entry)> {
        let from = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.known.range::<TopicName, _>((from, Bound::Unbounded))
    }

    fn entry(&self, topic: &TopicName) -> Option<(&TopicName, Option<Keepsake>)> {
        self.known.get_key_value(topic).map(told)
    }

    #[cfg(test)]
    pub(crate) fn bytes_of(&self, topic: &TopicName) -> usize {
        match self.known.get(topic) {
            Some(Entry::Asleep(bytes)) => bytes.len(),
            _ => 0,
        }
    }
}

impl Desk {
    /// The figures of topics, in the order of their names, from the first after `last`: of those in memory, and of those that
    /// sleep and have counted anything or have a backlog. Each costs some microseconds when it is taken.
    pub fn figures(
        &self,
        now: Now,
        last: Option<&TopicName>,
    ) -> impl Iterator<Item = TopicFigures> {
        let all = self.register.after(last);
        all.filter_map(move |(name, keepsake)| self.figures_by(now, name, keepsake))
    }

    /// The same of one of them.
    #[must_use]
    pub fn figures_of(&self, now: Now, topic: &TopicName) -> Option<TopicFigures> {
        let (name, keepsake) = self.register.entry(topic)?;
        self.figures_by(now, name, keepsake)
    }

    /// The names of the same topics, from the first after `last`.
    pub fn known(&self, last: Option<&TopicName>) -> impl Iterator<Item = &TopicName> {
        self.register.range(last).map(|(name, _)| name)
    }

    fn figures_by(
        &self,
        now: Now,
        name: &TopicName,
        keepsake: Option<Keepsake>,
    ) -> Option<TopicFigures> {
        let awake = self.topic(name);
        let stats = match keepsake {
            Some(keepsake) => keepsake.stats(&self.hierarchy.of(name)),
            None => awake?.stats_at(now),
        };
        Some(TopicFigures {
            topic: name.clone(),
            is_awake: awake.is_some(),
            stats,
        })
    }
}

fn told<'a>((topic, entry): (&'a TopicName, &Entry)) -> (&'a TopicName, Option<Keepsake>) {
    match entry {
        Entry::Awake => (topic, None),
        Entry::Asleep(bytes) => (topic, read(bytes)),
    }
}

/// They were written in this process: that they cannot be read does not happen, and would cost only figures.
fn read(bytes: &[u8]) -> Option<Keepsake> {
    postcard::from_bytes(bytes).ok()
}
