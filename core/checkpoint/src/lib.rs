//! Stores and recovers state that is derived from a topic's log: the index of chunked messages, the
//! sequence ids of deduplication, and the open and aborted entries of transactions.
//!
//! Read [`Checkpoint`] first. It writes records with a [`Writer`] and replays entries with a
//! [`RangeReader`]. Its owner encodes and decodes the records and applies the entries. A [`Policy`] has
//! the rules that differ between owners.
//!
//! # Why recovery is correct
//!
//! ```text
//!              saved_to             saving_to            covered
//! log ────────────┼────────────────────┼────────────────────┼──────────────▶
//!    in the stored record   in the record in flight    only in memory    not replayed yet
//! ```
//!
//! - The owner sees each entry once and in order. An entry that is appended during a replay is left
//!   to the replay, which goes on until it reaches the end of the log.
//! - A record has the state up to `covered`, and that position. Whichever record a load finds, replaying
//!   the later entries gives the same state. The owner keeps those entries from being trimmed.
//! - A failed write may have been stored or not. So the next record is a snapshot that replaces all others.

mod checkpoint;
mod range_reader;
#[cfg(test)]
mod tests;
mod writer;

pub use checkpoint::{Checkpoint, Replayed};
pub use range_reader::RangeReader;
pub use writer::{RecordNumber, Writer};

use hulse_events::LogRequest;
use hulse_events::log::OpId;
use hulse_model::Now;
use std::time::Duration;

/// The topic in which a checkpoint lives.
pub trait Host {
    /// The current time.
    fn time(&self) -> Now;
    /// Sends the log the request that `build` makes from a new id, and returns that id.
    fn log(&mut self, build: impl FnOnce(OpId) -> LogRequest) -> OpId;
    /// Logs a message about the topic for the operator.
    fn warn(&mut self, text: String);
}

/// The rules that differ between the owners of checkpoints.
#[derive(Debug)]
pub struct Policy {
    /// The reserved cursor that has the records.
    pub cursor: &'static str,
    /// What error messages call the state.
    pub subject: &'static str,
    /// The pause after a failed read or write.
    pub retry_after: Duration,
    /// A record is written after this many bytes of entries, which bounds the replay.
    pub unsaved_bytes_max: u64,
    /// What the replay does when it cannot read past damage.
    pub on_damage: OnDamage,
}

/// What a replay does when a read fails with `LogError::Damaged`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// Retries until the storage is repaired, or the operator has the log skip damaged entries. This
    /// is for state that would be wrong without them.
    AwaitRepair,
    /// Ends the replay. This is for state that can note a gap and fill it later.
    SkipRest,
}
