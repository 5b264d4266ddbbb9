//! Keeps a chunked dead letter readable. Clients discard a message whose chunks are out of order or
//! repeated, and by default keep ten incomplete messages for a minute. So chunks are sent in order,
//! message by message, and a failed copy starts again from its first chunk with a new uuid.

use super::{BackoffKind, Transfer};
use crate::dispatch::Dispatcher;
use hulse_events::DeadLetterChunk;
use hulse_model::{Instant, Position};
use std::ops::RangeBounds;
use std::time::Duration;

/// How long a chunk waits before rechecking the chunk before it.
const CHUNK_WAIT: Duration = Duration::from_secs(10);

/// A copy has stalled if its next chunk does not follow within this time.
const STALL_AFTER: Duration = Duration::from_secs(30);

impl Transfer {
    fn has_stalled(&self, now: Instant) -> bool {
        let stored = self.stored.as_ref();
        stored.is_some_and(|(_, at)| now.since(*at) >= STALL_AFTER)
    }
}

impl Dispatcher {
    /// Returns true, with the entry in backoff, if it is a chunk whose turn has not come.
    pub(super) fn defer_chunk(&mut self, position: Position, bytes: u32, now: Instant) -> bool {
        let messages = &mut self.chunked_messages;
        let retries = self.retries.as_mut();
        let Some(retries) = retries.filter(|_| messages.contains(position)) else {
            return false;
        };
        let sent = &retries.transfers.in_flight;
        let Some(previous) = messages.previous(position) else {
            let is_other_partial = sent.iter().any(|(other, transfer)| {
                let next = messages.next(*other);
                next.is_some_and(|next| !sent.contains_key(&next)) && !transfer.has_stalled(now)
            });
            if is_other_partial {
                retries.defer_while_busy(position, bytes, now);
            }
            return is_other_partial;
        };
        let kind = BackoffKind::DeadLetter(bytes);
        match sent.get(&previous) {
            // The chunk normally resumes when the previous one is stored. The timeout covers that
            // one being acknowledged meanwhile.
            None => {
                let until = retries.backoff.until(previous);
                let until = until.unwrap_or_else(|| now.after(CHUNK_WAIT));
                retries.backoff.add(position, until, kind);
            }
            // Only once: behind slow consumers, every copy of a large message may stall.
            Some(transfer) if transfer.has_stalled(now) && messages.record_stall(position) => {
                retries.backoff.add(position, now, kind);
                self.requeue_chunks(position, .., now);
            }
            Some(_) => return false,
        }
        true
    }

    /// Continues the copy of the previous chunk, or begins one. `None` if the entry is not a chunk.
    pub(super) fn dead_letter_chunk(
        &self,
        position: Position,
        new_uuid: impl FnOnce() -> String,
    ) -> Option<DeadLetterChunk> {
        let sent = &self.retries.as_ref()?.transfers.in_flight;
        let previous = self.chunked_messages.previous(position);
        let previous = previous.and_then(|it| sent.get(&it));
        let chunk = || DeadLetterChunk {
            uuid: previous
                .and_then(|it| it.uuid.clone())
                .unwrap_or_else(new_uuid),
            after: previous.filter(|it| it.stored.is_none()).map(|it| it.op_id),
        };
        self.chunked_messages.contains(position).then(chunk)
    }

    /// The later chunks were not sent either. The copy continues from this one, unless a new policy
    /// wants the message delivered again.
    pub(super) fn on_chunk_not_sent(&mut self, position: Position, now: Instant) {
        let count = self.chunked_messages.effective_redelivery_count(position);
        let Some((retries, count)) = self.retries.as_ref().zip(count) else {
            return;
        };
        let until = retries.backoff.until_unpacked(position).unwrap_or(now);
        match retries.policy.is_exhausted(count) {
            true => self.requeue_chunks(position, position.., until),
            false => self.requeue_chunks(position, .., until),
        }
    }

    /// Forgets the transfers in `range` of this chunk's message, and repeats them at `until`.
    pub(super) fn requeue_chunks(
        &mut self,
        position: Position,
        range: impl RangeBounds<Position>,
        until: Instant,
    ) {
        let chunks = self.chunked_messages.unacked_chunks(position);
        let Some((retries, chunks)) = self.retries.as_mut().zip(chunks) else {
            return;
        };
        for chunk in chunks.range(range) {
            let transfer = retries.transfers.in_flight.remove(chunk);
            if let Some(transfer) = transfer.filter(|it| it.is_dequeued) {
                let kind = BackoffKind::DeadLetter(transfer.bytes);
                retries.backoff.add(*chunk, until, kind);
            }
        }
    }

    /// Ends the wait of a chunk whose previous one is stored.
    pub(super) fn release_chunk(&mut self, position: Position) {
        let retries = self.retries.as_mut();
        if let Some(bytes) = retries.and_then(|it| it.backoff.take_dead_letter(position)) {
            self.replay.add(position, bytes);
        }
    }

    /// Requeues the transferred or in-flight chunks of messages that were only partly sent.
    pub(in crate::dispatch::retries) fn cancel_partial_transfers(&mut self) {
        let Some(retries) = &mut self.retries else {
            return;
        };
        let is_partial = |position: &Position| {
            let chunks = self.chunked_messages.unacked_chunks(*position);
            chunks.is_some_and(|all| {
                !all.iter()
                    .all(|entry| retries.transfers.is_in_flight(*entry))
            })
        };
        let partial: Vec<Position> = retries.transfers.positions().filter(is_partial).collect();
        for position in partial {
            let entry = retries.transfers.in_flight.remove(&position);
            if let Some(entry) = entry.filter(|entry| entry.is_dequeued) {
                self.replay.add(position, entry.bytes);
            }
        }
    }
}
