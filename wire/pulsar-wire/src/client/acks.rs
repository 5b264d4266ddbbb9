//! Acknowledgement of whole entries and of batch indexes.

use crate::client::interface::{Ack, MessageId, PendingAck};
use crate::proto::MessageIdData;
use crate::proto::command_ack::AckType;
use hulse_model::{AckSet, Position};
use std::collections::{BTreeMap, BTreeSet};

/// Partly acked batches that are remembered after a request for their redelivery.
const REQUESTED_MAX: usize = 10_000;

/// Translates a consumer's acks to the ids that ACK carries.
#[derive(Debug, Default)]
pub(crate) struct AckTracker {
    partly_acked: BTreeMap<Position, Batch>,
    /// Those of them that the broker is to redeliver, possibly to another consumer.
    requested: BTreeSet<Position>,
    /// Those of them that are acked only as a whole.
    withheld: BTreeSet<Position>,
    /// Whether an ack names only what the application has acked. An index that the broker left out
    /// may be held by a transaction, and returns if that is aborted.
    is_exact: bool,
}

/// The indexes that are left of a batch.
#[derive(Debug)]
struct Batch {
    /// Those that this incarnation has not acked, or only in a transaction.
    unacked: AckSet,
    /// Those of the last delivery that have no ack of either kind.
    expected: AckSet,
}

impl Batch {
    fn new(size: u32) -> Batch {
        Batch {
            unacked: AckSet::full(size),
            expected: AckSet::full(size),
        }
    }
}

impl AckTracker {
    /// Starts an incarnation. Apache Pulsar may leave out indexes whose acks it has not stored, so
    /// its acks are exact only once the consumer has used a transaction.
    pub fn restart(&mut self, is_hulse: bool) {
        *self = AckTracker {
            is_exact: self.is_exact || is_hulse,
            ..AckTracker::default()
        };
    }

    pub fn is_exact(&self) -> bool {
        self.is_exact
    }

    /// The id for an ack in a transaction, which conflicts if it repeats earlier ones.
    pub fn record_pending(&mut self, ack: &PendingAck) -> MessageIdData {
        let position = ack.position;
        self.is_exact = true;
        let Some(&(ref remaining, size)) = ack.batch.as_ref() else {
            self.partly_acked.remove(&position);
            self.requested.remove(&position);
            return to_wire_id(position);
        };
        let batch = self
            .partly_acked
            .entry(position)
            .or_insert_with(|| Batch::new(size));
        batch.expected.intersect(remaining);
        if batch.expected.is_empty() {
            self.partly_acked.remove(&position);
            self.requested.remove(&position);
        }
        // An abort has it redelivered.
        self.record_request(position);
        MessageIdData {
            ack_set: remaining.to_wire(),
            batch_size: Some(size.cast_signed()),
            ..to_wire_id(position)
        }
    }

    pub fn record(&mut self, ack: Ack, batch_index_acks: bool) -> (AckType, Vec<MessageIdData>) {
        match ack {
            Ack::Individual(ids) => {
                // Consecutive messages of one batch share a single id on the wire.
                let entries = ids.chunk_by(|one, next| one.position == next.position);
                let ids = entries.filter_map(|ids| self.individual_ack_id(ids, batch_index_acks));
                (AckType::Individual, ids.collect())
            }
            Ack::Cumulative(id) => {
                let id = self.cumulative_ack_id(id, batch_index_acks);
                (AckType::Cumulative, vec![id])
            }
        }
    }

    /// Notes the indexes of a delivered batch that the broker has as unacked, and returns those that
    /// are, unless all are. A broker without batch index acks redelivers whole batches.
    pub fn record_delivery(
        &mut self,
        position: Position,
        unacked: Option<AckSet>,
        size: u32,
    ) -> Option<AckSet> {
        self.requested.remove(&position);
        let known = self.partly_acked.remove(&position);
        let known = known.map(|batch| batch.unacked);
        let mut expected = unacked.or_else(|| known.clone())?;
        let unacked = known.unwrap_or_else(|| AckSet::full(size));
        expected.intersect(&unacked);
        if !expected.is_empty() {
            let expected = expected.clone();
            self.partly_acked
                .insert(position, Batch { unacked, expected });
        }
        Some(expected)
    }

    /// Sends no ack for a batch until all its messages are acked.
    pub fn withhold(&mut self, position: Position) {
        if !self.is_exact {
            self.withheld.insert(position);
        }
    }

    /// Notes a request to redeliver an entry.
    pub fn record_request(&mut self, position: Position) {
        self.withheld.remove(&position);
        if self.partly_acked.contains_key(&position)
            && self.requested.insert(position)
            && self.requested.len() > REQUESTED_MAX
            && let Some(oldest) = self.requested.pop_first()
        {
            self.partly_acked.remove(&oldest);
        }
    }

    /// Returns the id that acks these messages of one entry, if any. Without batch index acks, a batch
    /// is acked only with its last outstanding message.
    fn individual_ack_id(
        &mut self,
        ids: &[MessageId],
        batch_index_acks: bool,
    ) -> Option<MessageIdData> {
        let position = ids.first()?.position;
        let size = ids.iter().try_fold(0, |_, id| Some(id.batch?.1));
        let (mut ack_set, mut is_done) = (Vec::new(), true);
        if let Some(size) = size {
            let batch = self
                .partly_acked
                .entry(position)
                .or_insert_with(|| Batch::new(size));
            for (index, _) in ids.iter().filter_map(|id| id.batch) {
                batch.unacked.clear(index);
            }
            batch.expected.intersect(&batch.unacked);
            is_done = batch.expected.is_empty();
            ack_set = match self.is_exact && batch_index_acks {
                true => batch.unacked.to_wire(),
                false => batch.expected.to_wire(),
            };
        }
        if is_done {
            self.partly_acked.remove(&position);
            self.withheld.remove(&position);
        } else if !batch_index_acks || self.withheld.contains(&position) {
            return None;
        }
        Some(MessageIdData {
            ack_set,
            ..to_wire_id(position)
        })
    }

    /// Without batch index acks, a cumulative ack inside a batch covers only up to the previous entry.
    fn cumulative_ack_id(&mut self, id: MessageId, batch_index_acks: bool) -> MessageIdData {
        self.partly_acked
            .retain(|position, _| *position >= id.position);
        let Some((index, size)) = id.batch.filter(|(index, size)| index + 1 < *size) else {
            self.partly_acked.remove(&id.position);
            return to_wire_id(id.position);
        };
        if !batch_index_acks {
            return to_wire_id(id.position.before());
        }
        let mut remaining = AckSet::full(size);
        (0..=index).for_each(|acked| remaining.clear(acked));
        let known = self
            .partly_acked
            .entry(id.position)
            .or_insert_with(|| Batch::new(size));
        known.unacked.intersect(&remaining);
        known.expected.intersect(&remaining);
        let left = if self.is_exact {
            &known.unacked
        } else {
            &known.expected
        };
        MessageIdData {
            ack_set: left.to_wire(),
            ..to_wire_id(id.position)
        }
    }
}

pub(crate) fn to_wire_id(position: Position) -> MessageIdData {
    let (ledger, entry) = position.to_wire();
    MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
        ..Default::default()
    }
}
