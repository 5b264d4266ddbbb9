//! When each topic wants to be woken: one moment a topic, the one it asked for last.

use hulse_collections::Shelves;
use hulse_model::{Moment, TopicName};
use std::collections::BTreeSet;

/// Those who wait, by their moments. Costs grow with the logarithm of their number.
#[derive(Default)]
pub(crate) struct Queue(BTreeSet<(Moment, TopicName)>);

impl Queue {
    /// Moves `topic` from where it stands, if it does, to where it wants to stand, if it does.
    pub(crate) fn change(&mut self, topic: &TopicName, from: Option<Moment>, to: Option<Moment>) {
        if let Some(moment) = from {
            self.0.remove(&(moment, topic.clone()));
        }
        if let Some(moment) = to {
            self.0.insert((moment, topic.clone()));
        }
    }

    /// The earliest moment that anyone waits for.
    pub(crate) fn next(&self) -> Option<Moment> {
        self.0.first().map(|(moment, _)| *moment)
    }

    /// Those whose moment is here, no more than `most`, in order of moment, then name; they no longer stand here.
    pub(crate) fn take_due(&mut self, now: Moment, most: usize) -> Vec<TopicName> {
        let mut due = Vec::new();
        while due.len() < most && self.next().is_some_and(|moment| moment <= now) {
            due.extend(self.0.pop_first().map(|(_, topic)| topic));
        }
        due
    }
}

/// The same for topics that nobody else remembers.
#[derive(Default)]
pub(crate) struct Alarm {
    queue: Queue,
    by_topic: Shelves<TopicName, Moment>,
}

impl Alarm {
    /// Asks for `topic` to be woken at `moment`, in place of what it asked for before.
    pub(crate) fn set(&mut self, topic: &TopicName, moment: Moment) {
        let before = self.by_topic.insert(topic.clone(), moment);
        self.queue.change(topic, before, Some(moment));
    }

    /// Forgets what `topic` asked for, and says it.
    pub(crate) fn forget(&mut self, topic: &TopicName) -> Option<Moment> {
        let before = self.by_topic.remove(topic);
        self.queue.change(topic, before, None);
        before
    }

    /// None of these waits for longer than until `moment`.
    pub(crate) fn bring_forward(&mut self, is_meant: impl Fn(&TopicName) -> bool, moment: Moment) {
        let later = |(topic, at): &(&TopicName, &Moment)| **at > moment && is_meant(topic);
        let later = self.by_topic.iter().filter(later);
        let later: Vec<TopicName> = later.map(|(topic, _)| topic.clone()).collect();
        for topic in later {
            self.set(&topic, moment);
        }
    }

    /// The earliest moment that anyone waits for.
    pub(crate) fn next(&self) -> Option<Moment> {
        self.queue.next()
    }

    /// Those whose moment is here, no more than `most`, in order of moment, then name; their wishes are used up.
    pub(crate) fn take_due(&mut self, now: Moment, most: usize) -> Vec<TopicName> {
        let due = self.queue.take_due(now, most);
        for topic in &due {
            self.by_topic.remove(topic);
        }
        due
    }
}
