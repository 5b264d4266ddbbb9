//! Reports changes of a consumer's partitions. It compares states instead of queueing events, so an
//! application that does not listen costs no memory.

use super::{Partition, Subscription};
use futures_util::Stream;
use futures_util::stream::unfold;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A change of one topic or partition; see [`Consumer::events`](crate::Consumer::events).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// This Failover consumer now receives the messages of the topic.
    Activated {
        /// The full name of the topic or partition.
        topic: String,
    },
    /// It no longer does: another consumer has taken over, the connection is lost, or the partition
    /// was shed or closed.
    Deactivated {
        /// The full name of the topic or partition.
        topic: String,
    },
    /// The topic is terminated, and the subscription has acknowledged all its messages.
    EndOfTopic {
        /// The full name of the topic or partition.
        topic: String,
    },
}

#[derive(Clone, Copy, Default)]
pub(super) struct Status {
    /// Counts activations and deactivations, so it is odd while the consumer is active.
    changes: u64,
    pub has_ended: bool,
}

impl Status {
    pub fn set_active(&mut self, is_active: bool) {
        self.changes += u64::from(is_active != self.is_active());
    }

    fn is_active(self) -> bool {
        self.changes % 2 == 1
    }
}

struct Events {
    subscription: Arc<Subscription>,
    reported: BTreeMap<u64, (Arc<Partition>, Status)>,
    pending: VecDeque<ConsumerEvent>,
}

pub(super) fn stream(subscription: Arc<Subscription>) -> impl Stream<Item = ConsumerEvent> + Unpin {
    let events = Events {
        subscription,
        reported: BTreeMap::new(),
        pending: VecDeque::new(),
    };
    Box::pin(unfold(events, |mut events| async {
        Some((events.next().await?, events))
    }))
}

impl Events {
    async fn next(&mut self) -> Option<ConsumerEvent> {
        let queue = self.subscription.queue.clone();
        while self.pending.is_empty() {
            let changed = queue.status_changed.notified();
            let is_closed = queue.end_error().is_some();
            self.compare(is_closed);
            if is_closed || !self.pending.is_empty() {
                break;
            }
            changed.await;
        }
        self.pending.pop_front()
    }

    fn compare(&mut self, is_closed: bool) {
        let current = self.subscription.partitions();
        for partition in &current {
            let unreported = || (partition.clone(), Status::default());
            self.reported.entry(partition.id).or_insert_with(unreported);
        }
        self.reported.retain(|id, (partition, before)| {
            let mut now = partition.status();
            let topic = || partition.name.to_string();
            now.set_active(now.is_active() && !is_closed);
            if now.changes != before.changes && before.is_active() {
                (self.pending).push_back(ConsumerEvent::Deactivated { topic: topic() });
            }
            if now.changes != before.changes && now.is_active() {
                (self.pending).push_back(ConsumerEvent::Activated { topic: topic() });
            }
            if now.has_ended && !before.has_ended {
                (self.pending).push_back(ConsumerEvent::EndOfTopic { topic: topic() });
            }
            *before = now;
            current.binary_search_by_key(id, |it| it.id).is_ok()
        });
    }
}
