//! Which messages an ack takes, given those that are acknowledged or held already.

use super::{Hold, PendingAcks};
use crate::cursor::BATCH_MESSAGES_MAX;
use hulse_events::transactions::{BatchSize, TxnId};
use hulse_events::{AckId, AckKind};
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;

/// Why an ack in a transaction was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PendingAckError {
    /// The message is not in the backlog.
    #[error("message {0} is already acknowledged, or does not exist")]
    Acknowledged(Position),
    /// A transaction holds the message, perhaps the same one.
    #[error("message {0} is in pending ack status in transaction {1}")]
    Held(Position, TxnId),
    /// It is unknown which of several messages the ack is for.
    #[error(
        "the ack of {0} may cover messages whose acks were aborted or never arrived; acknowledge each message of the batch, with batch index acks"
    )]
    Ambiguous(Position),
    /// The batch size is out of range.
    #[error("the batch of {0} cannot have more than {BATCH_MESSAGES_MAX} messages")]
    TooLarge(Position),
    /// The subscription's limit is reached.
    #[error(
        "open transactions may hold {0} entries of a subscription (hulse.maxPendingAcksPerSubscription)"
    )]
    Limit(usize),
}

impl PendingAcks {
    /// What the transaction holds after an ACK, which succeeds or fails as a whole. `unacked` gives
    /// an entry's unacknowledged messages, or `None` for all. An entry counts once against `limit`
    /// for each 64 messages.
    ///
    /// # Errors
    ///
    /// A conflict, or a limit.
    pub fn check(
        &self,
        id: TxnId,
        kind: AckKind,
        ids: &[(AckId, BatchSize)],
        unacked: impl Fn(Position) -> Option<AckSet>,
        limit: usize,
    ) -> Result<Vec<Hold>, PendingAckError> {
        let (mut holds, mut weight) = (BTreeMap::<Position, Hold>::new(), self.weight);
        for (ack, size) in ids {
            let position = ack.position;
            let mut left = unacked(position);
            // A message that is named twice has been processed twice.
            if let Some(Hold { remaining, .. }) = holds.get(&position) {
                left.get_or_insert_with(|| remaining.clone())
                    .intersect(remaining);
            }
            let mut hold = self.check_one(id, kind, ack, *size, left)?;
            if let Some(own) = holds
                .get(&position)
                .or(self.individual.get(&(position, id)))
            {
                hold.remaining.intersect(&own.remaining);
                hold.size = hold.size.max(own.size);
                weight -= own.weight();
            }
            weight += hold.weight();
            if weight > limit {
                return Err(PendingAckError::Limit(limit));
            }
            holds.insert(position, hold);
        }
        Ok(holds.into_values().collect())
    }

    fn check_one(
        &self,
        id: TxnId,
        kind: AckKind,
        ack: &AckId,
        batch_size: BatchSize,
        unacked: Option<AckSet>,
    ) -> Result<Hold, PendingAckError> {
        let (position, BatchSize::Exact(size) | BatchSize::AtMost(size)) =
            (ack.position, batch_size);
        if size > BATCH_MESSAGES_MAX {
            return Err(PendingAckError::TooLarge(position));
        }
        if kind == AckKind::Cumulative {
            let passed = self.individual.keys().take_while(|(at, _)| *at <= position);
            let mut holders = passed
                .map(|(at, holder)| (*holder, *at))
                .chain(self.cumulative());
            if let Some((other, at)) = holders.find(|(holder, _)| *holder != id) {
                return Err(PendingAckError::Held(at, other));
            }
        }
        let conflict = || match self.holder(position) {
            Some(holder) => PendingAckError::Held(position, holder),
            None => PendingAckError::Acknowledged(position),
        };
        let available = self.available(position, unacked);
        if available.as_ref().is_some_and(AckSet::is_empty) {
            return Err(conflict());
        }
        let mut hold = Hold::whole(position);
        if let Some(remaining) = &ack.remaining {
            (hold.size, hold.remaining) = (size, remaining.clone());
            hold.remaining.truncate(size);
        }
        let named = difference(&AckSet::full(size), &hold.remaining);
        let new = available.map(|available| difference(&available, &hold.remaining));
        if new
            .as_ref()
            .map_or(hold.size > 0 && named.is_empty(), AckSet::is_empty)
        {
            return Err(conflict());
        }
        match (kind, batch_size) {
            (AckKind::Cumulative, _) => {}
            (AckKind::Individual, BatchSize::Exact(_)) => {
                if new.is_some_and(|new| !difference(&named, &new).is_empty()) {
                    return Err(conflict());
                }
            }
            // Expectation: the Go client acknowledges one message at a time, and repeats its earlier
            // acks of the batch, even aborted ones. The last has no ack set.
            (AckKind::Individual, BatchSize::AtMost(_)) => {
                let known = self
                    .batch_sizes
                    .get(position)
                    .max(hold.remaining.length() as u32);
                let new = new.unwrap_or_else(|| difference(&AckSet::full(known), &hold.remaining));
                if new.count_within(if may_be_padded(&new) {
                    known
                } else {
                    BATCH_MESSAGES_MAX
                }) > 1
                {
                    return Err(PendingAckError::Ambiguous(position));
                }
            }
        }
        for (_, other) in self.holds(position).filter(|(holder, _)| *holder != id) {
            hold.size = hold.size.max(other.size);
            hold.remaining = union(&hold.remaining, &other.taken());
        }
        Ok(hold)
    }

    /// The messages of a batch that the acks which name its entry hold; `None` without such an ack.
    #[must_use]
    pub fn held_messages(&self, position: Position) -> Option<AckSet> {
        let held = self.holds(position).map(|(_, hold)| hold.taken());
        held.reduce(|all, one| union(&all, &one))
    }
}

impl Hold {
    /// The messages of its batch that it holds. Empty if it holds the whole entry.
    #[must_use]
    pub fn taken(&self) -> AckSet {
        difference(&AckSet::full(self.size), &self.remaining)
    }
}

/// An ack without a batch size holds the rest of its last word too, and other acks spare those bits.
fn may_be_padded(set: &AckSet) -> bool {
    set.length().is_multiple_of(64)
}

fn difference(one: &AckSet, other: &AckSet) -> AckSet {
    combine(one, other, |one, other| one & !other)
}

/// The messages that are in either set.
#[must_use]
pub fn union(one: &AckSet, other: &AckSet) -> AckSet {
    combine(one, other, |one, other| one | other)
}

fn combine(one: &AckSet, other: &AckSet, operator: fn(u64, u64) -> u64) -> AckSet {
    let word = |set: &AckSet, at| set.words().get(at).copied().unwrap_or(0);
    let words = 0..one.words().len().max(other.words().len());
    let words = words.map(|at| operator(word(one, at), word(other, at)).cast_signed());
    AckSet::from_wire(&Vec::from_iter(words))
}
