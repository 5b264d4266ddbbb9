//! When each topic wants to be woken: one moment a topic, the one it asked for last.

use hulse_collections::SegmentedMap;
use hulse_model::{Instant, TopicName};
use std::collections::BTreeSet;

/// Those who wait, by their moments. Costs grow with the logarithm of their number.
#[derive(Default)]
pub(crate) struct TimerQueue(BTreeSet<(Instant, TopicName)>);

impl TimerQueue {
    /// Moves `topic` from where it stands, if it does, to where it wants to stand, if it does.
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

    /// The earliest moment that anyone waits for.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.first().map(|(instant, _)| *instant)
    }

    /// Those whose moment is here, no more than `most`, in order of moment, then name; they no longer stand here.
    pub(crate) fn take_due(&mut self, now: Instant, max: usize) -> Vec<TopicName> {
        let mut due = Vec::new();
        while due.len() < max && self.next_deadline().is_some_and(|instant| instant <= now) {
            due.extend(self.0.pop_first().map(|(_, topic)| topic));
        }
        due
    }
}

/// The same for topics that nobody else remembers.
#[derive(Default)]
pub(crate) struct TimerMap {
    queue: TimerQueue,
    by_topic: SegmentedMap<TopicName, Instant>,
}

impl TimerMap {
    /// Asks for `topic` to be woken at `moment`, in place of what it asked for before.
    pub(crate) fn set(&mut self, topic: &TopicName, instant: Instant) {
        let before = self.by_topic.insert(topic.clone(), instant);
        self.queue.reschedule(topic, before, Some(instant));
    }

    /// Forgets what `topic` asked for, and says it.
    pub(crate) fn cancel(&mut self, topic: &TopicName) -> Option<Instant> {
        let before = self.by_topic.remove(topic);
        self.queue.reschedule(topic, before, None);
        before
    }

    /// None of these waits for longer than until `moment`.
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

    /// The earliest moment that anyone waits for.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.queue.next_deadline()
    }

    /// Those whose moment is here, no more than `most`, in order of moment, then name; their wishes are used up.
    pub(crate) fn take_due(&mut self, now: Instant, max: usize) -> Vec<TopicName> {
        let due = self.queue.take_due(now, max);
        for topic in &due {
            self.by_topic.remove(topic);
        }
        due
    }
}
