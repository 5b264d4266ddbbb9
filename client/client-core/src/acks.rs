//! Acknowledgement of whole entries and of batch indexes.

use crate::interface::{Ack, MessageId};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::proto::MessageIdData;
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::collections::{BTreeMap, BTreeSet};

/// Partly acked batches that are remembered after a request for their redelivery.
const REQUESTED_MAX: usize = 10_000;

/// Translates a consumer's acks to the ids that ACK carries.
#[derive(Debug, Default)]
pub(crate) struct AckTracker {
    /// The unacked indexes of partially acked batches.
    partly_acked: BTreeMap<Position, AckSet>,
    /// Those of them that the broker is to redeliver, possibly to another consumer.
    requested: BTreeSet<Position>,
    /// Those of them that are acked only as a whole.
    withheld: BTreeSet<Position>,
}

impl AckTracker {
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
        let mut unacked = unacked.or_else(|| known.clone())?;
        unacked.truncate(size);
        known.iter().for_each(|known| unacked.intersect(known));
        if !unacked.is_empty() {
            self.partly_acked.insert(position, unacked.clone());
        }
        Some(unacked)
    }

    /// Sends no ack for a batch until all its messages are acked.
    pub fn withhold(&mut self, position: Position) {
        self.withheld.insert(position);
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
        // The application may list a message twice; a fully acked batch must stay fully acked.
        let mut is_done = false;
        for id in ids {
            let Some((index, size)) = id.batch else {
                is_done = true;
                continue;
            };
            let remaining = self.partly_acked.entry(position);
            let remaining = remaining.or_insert_with(|| AckSet::full(size));
            remaining.clear(index);
            is_done |= remaining.is_empty();
        }
        if is_done {
            self.partly_acked.remove(&position);
            self.withheld.remove(&position);
            return Some(to_wire_id(position));
        }
        let remaining = self.partly_acked.get(&position);
        let remaining =
            remaining.filter(|_| batch_index_acks && !self.withheld.contains(&position))?;
        Some(MessageIdData {
            ack_set: remaining.to_wire(),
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
            .or_insert_with(|| AckSet::full(size));
        known.intersect(&remaining);
        MessageIdData {
            ack_set: known.to_wire(),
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
