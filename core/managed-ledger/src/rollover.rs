//! The current ledger and the conditions for rollover.

use crate::settings::Settings;
use bytes::Bytes;
use hulse_collections::SmallQueue;
use hulse_events::log::OpId;
use hulse_model::ledger::LedgerError;
use hulse_model::{Instant, Position};
use std::time::Duration;

/// An entry to be stored.
#[derive(Debug)]
pub(crate) struct PendingAdd {
    pub(crate) op_id: OpId,
    pub(crate) messages: u32,
    pub(crate) deliver_at_ms: Option<u64>,
    pub(crate) body: Bytes,
}

/// The open ledger of a log.
#[derive(Debug)]
pub(crate) struct CurrentLedger {
    pub(crate) ledger: i64,
    created_at: Instant,
    /// When the ledger reaches its maximum age.
    expires_at: Instant,
    next_entry: i64,
    /// The last entry confirmed to the topic.
    confirmed: i64,
    /// Body bytes submitted; `bytes_confirmed` counts those up to `confirmed`.
    bytes: u64,
    bytes_confirmed: u64,
    /// Messages of the entries up to `confirmed`, where an auxiliary entry counts as one.
    messages: u64,
    /// The entries up to `confirmed` that have no message.
    auxiliary_entries: u64,
    /// The latest delivery time of any delayed entry.
    delayed_until_ms: Option<u64>,
    /// Appends awaiting a reply: operation, cumulative bytes and message count.
    pending: SmallQueue<(OpId, u64, u32)>,
    /// Outstanding storage replies, including those for appends that have already been failed.
    in_flight: u64,
    /// The ledger accepts no more entries.
    closing: bool,
    /// An append timed out, so the ledger may hold entries after `confirmed`.
    is_end_unknown: bool,
    /// The factor for the size limits.
    stretch: u32,
}

/// The result of an append reply.
#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The oldest pending append is stored at this position.
    Stored(OpId, Position),
    /// All pending appends fail.
    Failed(Vec<OpId>, LedgerError),
    /// The reply is for an append that was already failed.
    Ignored,
}

impl CurrentLedger {
    pub(crate) fn new(ledger: i64, now: Instant, settings: &Settings) -> CurrentLedger {
        let age = (settings.rollover_age_max + jitter(ledger, settings.rollover_age_max))
            .max(settings.rollover_age_min);
        CurrentLedger {
            ledger,
            created_at: now,
            expires_at: now.after(age),
            next_entry: 0,
            confirmed: -1,
            bytes: 0,
            bytes_confirmed: 0,
            messages: 0,
            auxiliary_entries: 0,
            delayed_until_ms: None,
            pending: SmallQueue::default(),
            in_flight: 0,
            closing: false,
            is_end_unknown: false,
            stretch: 1,
        }
    }

    /// Multiplies the limits on size and age.
    pub(crate) fn stretched(self, stretch: u32) -> CurrentLedger {
        let age = self.expires_at.since(self.created_at);
        CurrentLedger {
            expires_at: self.created_at.after(age.saturating_mul(stretch)),
            stretch,
            ..self
        }
    }

    /// Registers an append. Returns its entry id, the last confirmed entry id and the cumulative
    /// bytes.
    pub(crate) fn add_entry(&mut self, add: &PendingAdd) -> (i64, i64, u64) {
        let entry = self.next_entry;
        self.next_entry += 1;
        self.bytes += add.body.len() as u64;
        self.pending
            .push_back((add.op_id, self.bytes, add.messages));
        self.in_flight += 1;
        // If the append fails, this only causes a needless scan for delayed entries.
        self.delayed_until_ms = self.delayed_until_ms.max(add.deliver_at_ms);
        (entry, self.confirmed, self.bytes)
    }

    /// Handles an append reply. The first failure fails all pending appends, because entries after
    /// a lost one must not be kept. It also closes the ledger, whose state is now unknown.
    pub(crate) fn handle_reply(&mut self, entry: i64, result: Result<(), LedgerError>) -> Outcome {
        // Invariant: each append gets one reply, after those of earlier appends.
        assert!(
            self.in_flight > 0 && entry < self.next_entry,
            "unexpected reply for entry {entry} of ledger {}",
            self.ledger
        );
        self.in_flight -= 1;
        match result {
            Err(error) => {
                self.closing = true;
                self.is_end_unknown |= matches!(error, LedgerError::Timeout(_));
                let failed: Vec<OpId> = std::mem::take(&mut self.pending)
                    .into_iter()
                    .map(|(op_id, ..)| op_id)
                    .collect();
                if failed.is_empty() {
                    Outcome::Ignored
                } else {
                    Outcome::Failed(failed, error)
                }
            }
            Ok(()) => match self.pending.pop_front() {
                None => Outcome::Ignored,
                Some((op_id, bytes, messages)) => {
                    // Invariant: replies arrive in entry order.
                    assert!(
                        entry == self.confirmed + 1,
                        "entry {entry} was confirmed after {}",
                        self.confirmed
                    );
                    self.confirmed = entry;
                    self.bytes_confirmed = bytes;
                    self.messages += u64::from(messages.max(1));
                    self.auxiliary_entries += u64::from(messages == 0);
                    Outcome::Stored(op_id, Position::new(self.ledger, entry))
                }
            },
        }
    }

    /// Returns all pending appends in order, when the log is lost.
    pub(crate) fn abort(&mut self) -> Vec<OpId> {
        self.closing = true;
        std::mem::take(&mut self.pending)
            .into_iter()
            .map(|(op_id, ..)| op_id)
            .collect()
    }

    /// Stops accepting entries.
    pub(crate) fn start_closing(&mut self) {
        self.closing = true;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.next_entry == 0
    }

    /// Whether an append may still succeed.
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether bookies may have entries after the confirmed ones.
    pub(crate) fn has_unconfirmed(&self) -> bool {
        self.next_entry > self.confirmed + 1
    }

    pub(crate) fn is_end_unknown(&self) -> bool {
        self.is_end_unknown
    }

    /// Whether every append has had its reply.
    pub(crate) fn is_drained(&self) -> bool {
        self.in_flight == 0
    }

    /// The last confirmed entry (-1: none) and the bytes up to it.
    pub(crate) fn confirmed(&self) -> (i64, u64) {
        (self.confirmed, self.bytes_confirmed)
    }

    /// Messages of the confirmed entries.
    pub(crate) fn messages(&self) -> u64 {
        self.messages
    }

    /// The confirmed entries that have no message.
    pub(crate) fn auxiliary_entries(&self) -> u64 {
        self.auxiliary_entries
    }

    /// The latest delivery time of any delayed entry.
    pub(crate) fn delayed_until_ms(&self) -> Option<u64> {
        self.delayed_until_ms
    }

    /// Whether the ledger is due for rollover by size or age.
    pub(crate) fn is_full(&self, settings: &Settings, now: Instant) -> bool {
        let age = now.since(self.created_at);
        let large = self.next_entry
            >= settings
                .ledger_entries_max
                .saturating_mul(self.stretch.into())
            || self.bytes
                >= settings
                    .ledger_bytes_max
                    .saturating_mul(self.stretch.into());
        now >= self.expires_at
            || (self.bytes >= settings.ledger_bytes_max_at_any_age && !settings.is_clustered)
            || (large && age >= settings.rollover_age_min)
    }

    /// When the ledger rolls over by age.
    pub(crate) fn rollover_at(&self) -> Option<Instant> {
        (!self.closing).then_some(self.expires_at)
    }
}

/// Up to 5% of `age`, derived from the ledger id.
fn jitter(ledger: i64, age: Duration) -> Duration {
    let mixed = (ledger as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 54;
    age.mul_f64(0.05 * mixed as f64 / 1024.0)
}

#[cfg(test)]
mod tests;
