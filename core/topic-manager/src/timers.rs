//! Per-topic timers. Each topic has at most one deadline, the one set last.

use hulse_collections::SegmentedMap;
use hulse_model::{Instant, TopicName};
use std::collections::BTreeSet;

/// Topics ordered by deadline. Operations are O(log n).
#[derive(Default)]
pub(crate) struct TimerQueue(BTreeSet<(Instant, TopicName)>);

impl TimerQueue {
    /// Moves the deadline of `topic`. `None` means not scheduled.
    pub(crate) fn reschedule(
        &mut self,
        topic: &TopicName,
        from: Option<Instant>,
        to: Option<Instant>,
    ) {
        if let Some(instant) = from {
            self.0.remove(&(instant, topic.clone()));
        }
        if let Some(instant) = to {
            self.0.insert((instant, topic.clone()));
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.first().map(|(instant, _)| *instant)
    }

    /// Removes and returns up to `max` due topics, ordered by deadline, then name.
    pub(crate) fn take_due(&mut self, now: Instant, max: usize) -> Vec<TopicName> {
        let mut due = Vec::new();
        while due.len() < max && self.next_deadline().is_some_and(|instant| instant <= now) {
            due.extend(self.0.pop_first().map(|(_, topic)| topic));
        }
        due
    }
}

/// A timer queue that also stores each topic's deadline, for unloaded topics.
#[derive(Default)]
pub(crate) struct TimerMap {
    queue: TimerQueue,
    by_topic: SegmentedMap<TopicName, Instant>,
}

impl TimerMap {
    /// Sets or replaces the deadline of `topic`.
    pub(crate) fn set(&mut self, topic: &TopicName, instant: Instant) {
        let before = self.by_topic.insert(topic.clone(), instant);
        self.queue.reschedule(topic, before, Some(instant));
    }

    /// Removes and returns the deadline of `topic`.
    pub(crate) fn cancel(&mut self, topic: &TopicName) -> Option<Instant> {
        let before = self.by_topic.remove(topic);
        self.queue.reschedule(topic, before, None);
        before
    }

    /// Removes the deadlines of matching topics.
    pub(crate) fn cancel_all(&mut self, predicate: impl Fn(&TopicName) -> bool) {
        for (_, topic) in self.queue.0.extract_if(.., |(_, topic)| predicate(topic)) {
            self.by_topic.remove(&topic);
        }
    }

    /// Moves later deadlines of matching topics to `instant`.
    pub(crate) fn bring_forward(
        &mut self,
        predicate: impl Fn(&TopicName) -> bool,
        instant: Instant,
    ) {
        let later = |(topic, at): &(&TopicName, &Instant)| **at > instant && predicate(topic);
        let later = self.by_topic.iter().filter(later);
        let later: Vec<TopicName> = later.map(|(topic, _)| topic.clone()).collect();
        for topic in later {
            self.set(&topic, instant);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.queue.next_deadline()
    }

    /// Removes and returns up to `max` due topics, ordered by deadline, then name.
    pub(crate) fn take_due(&mut self, now: Instant, max: usize) -> Vec<TopicName> {
        let due = self.queue.take_due(now, max);
        for topic in &due {
            self.by_topic.remove(topic);
        }
        due
    }
}
