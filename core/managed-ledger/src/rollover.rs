//! The ledger that takes entries, and when it is full.

use crate::settings::Settings;
use crate::storage::StorageError;
use bytes::Bytes;
use hulse_collections::SmallQueue;
use hulse_events::log::OpId;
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
    /// From then on it is old enough to be full.
    expires_at: Instant,
    next_entry: i64,
    /// Highest entry whose appender was told.
    confirmed: i64,
    /// Sum of body bytes given, and up to `confirmed`.
    bytes: u64,
    bytes_confirmed: u64,
    /// Messages of the entries up to `confirmed`.
    messages: u64,
    /// The latest time that one of its entries names, if any does.
    delayed_until_ms: Option<u64>,
    /// Entries given and not answered: whom to tell, the sum of bytes up to there, and its messages.
    pending: SmallQueue<(OpId, u64, u32)>,
    /// Answers still to come (also after a failure, when nobody waits for them any more).
    in_flight: u64,
    /// It takes no more entries.
    closing: bool,
}

/// What the answer to an append means.
#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The oldest that waits is stored there.
    Stored(OpId, Position),
    /// All that wait fail.
    Failed(Vec<OpId>, StorageError),
    /// Of an entry given up before.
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
            delayed_until_ms: None,
            pending: SmallQueue::default(),
            in_flight: 0,
            closing: false,
        }
    }

    /// The number, the highest confirmed one and the sum of bytes for a new entry.
    pub(crate) fn add_entry(&mut self, add: &PendingAdd) -> (i64, i64, u64) {
        let entry = self.next_entry;
        self.next_entry += 1;
        self.bytes += add.body.len() as u64;
        self.pending
            .push_back((add.op_id, self.bytes, add.messages));
        self.in_flight += 1;
        // Perhaps it will not be stored: then somebody looks for it in vain.
        self.delayed_until_ms = self.delayed_until_ms.max(add.deliver_at_ms);
        (entry, self.confirmed, self.bytes)
    }

    /// An append was answered. The first failure fails all that wait: the entries after a lost one
    /// must not be kept without it. It also ends the ledger, since nobody knows how it went on.
    pub(crate) fn handle_reply(&mut self, entry: i64, result: Result<(), StorageError>) -> Outcome {
        // Invariant: an append is answered once, after those before it.
        assert!(
            self.in_flight > 0 && entry < self.next_entry,
            "entry {entry} of ledger {} was not asked for",
            self.ledger
        );
        self.in_flight -= 1;
        match result {
            Err(error) => {
                self.closing = true;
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
                    // Invariant: answers come in the order of the entries.
                    assert!(
                        entry == self.confirmed + 1,
                        "entry {entry} was answered after {}",
                        self.confirmed
                    );
                    self.confirmed = entry;
                    self.bytes_confirmed = bytes;
                    self.messages += u64::from(messages);
                    Outcome::Stored(op_id, Position::new(self.ledger, entry))
                }
            },
        }
    }

    /// Everything that waits, in order; for a log that is lost.
    pub(crate) fn abort(&mut self) -> Vec<OpId> {
        self.closing = true;
        std::mem::take(&mut self.pending)
            .into_iter()
            .map(|(op_id, ..)| op_id)
            .collect()
    }

    /// Takes no more entries from now on.
    pub(crate) fn start_closing(&mut self) {
        self.closing = true;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    /// Every append was answered.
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

    /// The latest time that one of its entries names.
    pub(crate) fn delayed_until_ms(&self) -> Option<u64> {
        self.delayed_until_ms
    }

    /// Full: large or old enough, and not too young for a roll at all.
    pub(crate) fn is_full(&self, settings: &Settings, now: Instant) -> bool {
        let age = now.since(self.created_at);
        let large = self.next_entry >= settings.ledger_entries_max
            || self.bytes >= settings.ledger_bytes_max;
        now >= self.expires_at
            || self.bytes >= settings.ledger_bytes_max_at_any_age
            || (large && age >= settings.rollover_age_min)
    }

    /// When it is to be left for its age.
    pub(crate) fn rollover_at(&self) -> Option<Instant> {
        (!self.closing).then_some(self.expires_at)
    }
}

/// Up to 5 % of the age, different from ledger to ledger.
fn jitter(ledger: i64, age: Duration) -> Duration {
    let mixed = (ledger as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 54;
    age.mul_f64(0.05 * mixed as f64 / 1024.0)
}
