//! What a producer or consumer has in one cluster, and what becomes of that in another.
//!
//! | What | Why it belongs to a cluster | At a switch |
//! | --- | --- | --- |
//! | [`SequenceIds`] | Each cluster deduplicates by the ids that it has stored | Unconfirmed messages get ids above the new cluster's last |
//! | [`TopicEpochs`] | Each cluster counts its exclusive producers | The epoch is kept for the return, when it tells whether the producer was replaced |
//! | [`BegunMessage`] | A chunked message is whole only where all its chunks are | It is sent again from its first chunk |
//! | [`Start`] | Positions and subscriptions are local | The subscription is created, and a reader starts, at the oldest message |
//!
//! Transactions and the backoff belong to a cluster too: the sends of the former fail, and the latter starts
//! again. The user of a consumer must forget the positions that it holds when it gets
//! [`ClientEvent::Moved`](crate::client::ClientEvent::Moved).

use crate::client::ClusterId;
use crate::client::interface::{Numbering, Subscribe};
use crate::client::producer::InFlightSend;
use crate::proto::command_subscribe::InitialPosition;
use hulse_model::Position;
use std::collections::BTreeMap;

/// See the module. A consumer uses only `start`, and a producer the others.
#[derive(Debug, Default)]
pub(crate) struct ClusterState {
    pub sequence_ids: SequenceIds,
    pub topic_epochs: TopicEpochs,
    pub begun_message: BegunMessage,
    pub start: Start,
}

impl ClusterState {
    /// Returns the confirmed chunks that must be sent again. `was_open`: it has been open in some cluster.
    pub fn switch(&mut self, from: ClusterId, to: ClusterId, was_open: bool) -> Vec<InFlightSend> {
        // Without `..`, a new field does not compile until it has its rule here.
        let ClusterState {
            sequence_ids,
            topic_epochs,
            begun_message,
            start,
        } = self;
        sequence_ids.forget_cluster();
        topic_epochs.switch(from, to);
        start.go_to_oldest(was_open);
        begun_message.take_sends()
    }
}

/// Keeps a broker from dropping a new message as a duplicate. It can have higher ids of this producer's
/// name from another process, which ran in that cluster or while this one was cut off.
#[derive(Debug, Default)]
pub(crate) struct SequenceIds {
    /// The highest id that the cluster has reported, or that was written to it.
    highest_known: Option<u64>,
    /// The latest id that the cluster has reported and this producer had not written.
    last_of_others: Option<u64>,
    /// The lowest id that the next [`Numbering::Automatic`] entry may have.
    first_free: u64,
    /// How far such entries have been raised in all.
    shift: u64,
}

impl SequenceIds {
    fn forget_cluster(&mut self) {
        (self.highest_known, self.last_of_others) = (None, None);
    }

    /// Notes the id that the broker has reported at the first open. The application numbers on from there.
    pub fn on_created(&mut self, last: Option<u64>) {
        (self.highest_known, self.last_of_others) = (last, last);
        self.first_free = last.map_or(0, |last| last + 1);
    }

    /// Notes the id that it has reported at a later open. Returns true if that is not this producer's, so
    /// that nothing tells which unconfirmed sends are stored. The oldest of them has the id `oldest`.
    pub fn on_reopened(&mut self, last: Option<u64>, oldest: Option<u64>) -> bool {
        let Some(last) = last.filter(|last| Some(*last) > self.highest_known) else {
            return false;
        };
        let next = oldest.unwrap_or(self.first_free);
        self.shift += (last + 1).saturating_sub(next);
        (self.highest_known, self.last_of_others) = (Some(last), Some(last));
        self.first_free = next.max(last + 1);
        true
    }

    /// The first and the last id with which to write an entry to this cluster for the first time.
    pub fn assign(&mut self, send: &InFlightSend) -> [u64; 2] {
        let [mut first, mut last] = send.ids();
        match send.numbering {
            Numbering::Automatic => {
                let raise = self.first_free.saturating_sub(first);
                (first, last) = (first + raise, last + raise);
                // All chunks of a message have one id.
                self.first_free = if send.has_more_chunks { last } else { last + 1 };
            }
            // A broker drops a whole batch if its first message is a duplicate.
            Numbering::ByApplication => {
                if let Some(stored) = self.last_of_others
                    && (first..last).contains(&stored)
                {
                    first = stored + 1;
                }
            }
            Numbering::Unchanged => {}
        }
        self.highest_known = self.highest_known.max(Some(last));
        [first, last]
    }

    /// Keeps the next message from getting the id of a chunked one that was given up.
    pub fn on_abandoned(&mut self) {
        let unused = self.highest_known.map_or(0, |id| id.saturating_add(1));
        self.first_free = self.first_free.max(unused);
    }

    pub fn shift(&self) -> u64 {
        self.shift
    }
}

/// The epochs of a producer's exclusive access. A broker refuses one that another producer has followed.
#[derive(Debug, Default)]
pub(crate) struct TopicEpochs {
    here: Option<u64>,
    elsewhere: BTreeMap<ClusterId, u64>,
}

impl TopicEpochs {
    fn switch(&mut self, from: ClusterId, to: ClusterId) {
        self.elsewhere.extend(self.here.map(|epoch| (from, epoch)));
        self.here = self.elsewhere.remove(&to);
    }

    pub fn current(&self) -> Option<u64> {
        self.here
    }

    pub fn on_granted(&mut self, epoch: Option<u64>) {
        self.here = epoch.or(self.here);
    }
}

/// The confirmed chunks of a message whose last one is not confirmed, each with its position.
#[derive(Debug, Default)]
pub(crate) struct BegunMessage(Vec<(InFlightSend, Position)>);

impl BegunMessage {
    pub fn add(&mut self, chunk: InFlightSend, position: Position) {
        self.0.push((chunk, position));
    }

    pub fn take(&mut self) -> Vec<(InFlightSend, Position)> {
        std::mem::take(&mut self.0)
    }

    pub fn take_sends(&mut self) -> Vec<InFlightSend> {
        self.take().into_iter().map(|(chunk, _)| chunk).collect()
    }
}

/// Where the next SUBSCRIBE begins.
#[derive(Debug, Default)]
pub(crate) struct Start {
    /// See [`Subscribe::start`].
    pub of_reader: Option<Position>,
    /// See [`Subscribe::non_durable_start`].
    pub of_non_durable: Option<Position>,
    /// Where the broker creates a subscription that it lacks.
    pub initial_position: InitialPosition,
}

impl Start {
    pub fn of(options: &Subscribe) -> Start {
        Start {
            of_reader: options.start,
            of_non_durable: options.non_durable_start,
            initial_position: options.initial_position,
        }
    }

    /// `None` for a durable subscription.
    pub fn position(&self) -> Option<Position> {
        self.of_reader.or(self.of_non_durable)
    }

    /// If a durable subscription is ever missing again, its topic may be a new one, of which nothing was read.
    pub fn on_subscribed(&mut self) {
        if self.position().is_none() {
            self.initial_position = InitialPosition::Earliest;
        }
    }

    /// In another cluster, only the oldest message is sure not to follow one that was missed.
    fn go_to_oldest(&mut self, was_open: bool) {
        match self.of_reader.as_mut().or(self.of_non_durable.as_mut()) {
            Some(&mut Position::LATEST) if !was_open => {}
            Some(start) => *start = Position::EARLIEST,
            None => self.initial_position = InitialPosition::Earliest,
        }
    }
}
