//! Which entries of a topic belong to open transactions, and which were aborted.
//!
//! The log has the commits (`outcomes.rs`), so the records only save reading it. One covers the entries
//! up to a position, and those after it are replayed when the topic is loaded. A delta has only what is new, and a snapshot everything:
//!
//! ```text
//! position   the last entry covered
//! number     ended transactions, each: txn id
//! number     open transactions, each: txn id, positions
//! positions  aborted entries
//! ```

mod commit_log;
mod entries;
mod outcomes;
mod replay;
mod reports;
mod sends;
mod stored;

pub use outcomes::{commits_in, is_outcome_entry};
pub use replay::abort_marker;
pub use sends::{Fingerprint, LatestSends};
pub use stored::StoredBuffer;

use crate::Host;
use crate::records::{self, POLICY};
use bytes::Bytes;
use commit_log::CommitLog;
use entries::Entries;
use hulse_checkpoint::{Checkpoint, RecordNumber};
use hulse_cursor::{EntryRanges, PositionSet};
use hulse_events::log::OpId;
use hulse_events::transaction_reports::BufferStats;
use hulse_events::transactions::{Actor, Outcome, TxnId, TxnInfo, TxnRequest, coordinator_topic};
use hulse_events::{BrokerError, LogError, SavedCursor};
use hulse_model::{Instant, Position};
use replay::Rebuild;
use sends::Sends;
use std::collections::BTreeSet;

/// A transaction with entries in the topic.
#[derive(Clone, Copy, Debug)]
pub struct OpenTransaction<'a> {
    /// Its id.
    pub id: TxnId,
    /// Its first entry.
    pub first: Position,
    /// `None` until its coordinator has answered.
    pub info: Option<&'a TxnInfo>,
}

/// What a buffer has of the entries of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendState {
    /// They wait for its outcome.
    Open,
    /// They are committed, but the log does not say so yet.
    Committed,
    /// Nothing: they were aborted, unless the log has their commit.
    Gone,
}

/// The open and aborted entries of a topic.
#[derive(Debug)]
pub struct Buffer {
    entries: Entries,
    checkpoint: Checkpoint,
    commit_log: CommitLog,
    sends: Sends,
    rebuild: Option<Box<Rebuild>>,
    /// The last read of the replay has failed, and the operator has been told.
    has_replay_failed: bool,
    counters: BufferStats,
}

impl Buffer {
    /// Starts after the existing entries, none of which has a transaction.
    #[must_use]
    pub fn create(ranges: &EntryRanges) -> Buffer {
        let mut checkpoint = Checkpoint::new(&POLICY, ranges.end());
        checkpoint.request();
        Buffer::new(Entries::after(ranges.end()), checkpoint)
    }

    /// The record of a log that has no transactions up to this entry.
    #[must_use]
    pub fn first_record(last: Position) -> Bytes {
        records::encode(|out| Entries::after(last).encode(true, out))
    }

    /// Restores the records. [`Self::drive`] then replays the entries after them, or all if a restore of
    /// the metadata has brought back some that the records have forgotten.
    ///
    /// # Errors
    ///
    /// The records are of a newer version.
    pub fn restore(
        saved: &SavedCursor,
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<Buffer, String> {
        let mut entries = Entries::undecoded();
        let lost = records::decode(saved, |record| entries.decode(record))?;
        if let Some(reason) = &lost {
            host.warn(format!("records of its transactions are lost ({reason}); reading their outcomes from the log"));
        }
        let has_returned = ranges
            .first()
            .is_some_and(|first| first <= entries.forgotten_to());
        let rebuild = Rebuild {
            recorded: has_returned.then(|| entries.summary(entries.forgotten_to())),
            may_lack_commits: lost.is_some() && !entries.is_derived(),
        };
        if has_returned {
            entries = Entries::after(Position::EARLIEST);
        }
        entries.retain_existing(ranges);
        entries.limit_to(ranges.end());
        let checkpoint = Checkpoint::restored(&POLICY, saved, entries.last(), ranges);
        let mut buffer = Buffer::new(entries, checkpoint);
        if lost.is_some() {
            buffer.checkpoint.request_reset();
        }
        if has_returned || lost.is_some() && !ranges.is_empty() {
            buffer.rebuild = Some(Box::new(rebuild));
            // A rebuild ends with a read, even if no entry is left to replay.
            buffer.checkpoint.read_again_later(host);
            buffer.checkpoint.retry_now();
        }
        Ok(buffer)
    }

    fn new(entries: Entries, checkpoint: Checkpoint) -> Buffer {
        Buffer {
            entries,
            checkpoint,
            commit_log: CommitLog::default(),
            sends: Sends::default(),
            rebuild: None,
            has_replay_failed: false,
            counters: BufferStats::default(),
        }
    }

    /// Whether entries of transactions may be appended.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.checkpoint.is_ready()
    }

    /// Whether some entries have not been looked at yet.
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        self.checkpoint.is_replaying()
    }

    /// Whether a record is being written.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.checkpoint.writer().is_writing()
    }

    /// No later entry may be delivered.
    #[must_use]
    pub fn max_read_position(&self) -> Position {
        match self.open().next() {
            Some(oldest) => oldest.first.before(),
            None if self.is_replaying() => self.entries.last(),
            None => Position::LATEST,
        }
    }

    /// No later entry may be deleted.
    #[must_use]
    pub fn trim_limit(&self) -> Position {
        self.checkpoint.saved_to().min(self.max_read_position())
    }

    /// Whether the records lack some entries.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.checkpoint.is_behind()
    }

    /// The open transactions, in the order of their first entries.
    pub fn open(&self) -> impl ExactSizeIterator<Item = OpenTransaction<'_>> {
        self.entries.open()
    }

    /// The entries of open transactions, up to a position.
    #[must_use]
    pub fn open_entries(&self, up_to: Position) -> BTreeSet<Position> {
        let mut entries = BTreeSet::new();
        for (_, positions) in self.entries.open_positions() {
            let all = positions.runs().flat_map(|run| {
                (run.first..=run.last).map(move |entry| Position::new(run.ledger, entry))
            });
            entries.extend(all.take_while(|position| *position <= up_to));
        }
        entries
    }

    /// What has become of the entries that a transaction has stored here.
    #[must_use]
    pub fn send_state(&self, id: TxnId) -> SendState {
        if self.entries.first_of(id).is_some() {
            SendState::Open
        } else if self.entries.is_unlogged(id) {
            SendState::Committed
        } else {
            SendState::Gone
        }
    }

    /// Asks the coordinators to abort the transactions that have an entry up to this position. A request
    /// may get lost, or come after the commit, so the entries stay open until the outcome arrives.
    pub fn request_aborts(&self, up_to: Position, cause: &str, host: &mut impl Host) {
        for OpenTransaction { id, first, .. } in self.open().take_while(|open| open.first <= up_to)
        {
            if let Some(coordinator) = coordinator_topic(id.coordinator) {
                host.warn(format!(
                    "aborting transaction {id}, because {cause} has reached its entry {first}"
                ));
                let abort = TxnRequest::End {
                    id,
                    actor: Actor::Unrestricted,
                    commit: false,
                };
                host.call(coordinator, abort);
            }
        }
    }

    /// The aborted entries that still exist.
    #[must_use]
    pub fn aborted(&self) -> &PositionSet {
        self.entries.aborted()
    }

    /// Notes what the coordinator said about a transaction that has entries here.
    pub fn describe(&mut self, id: TxnId, info: &TxnInfo) {
        self.entries.describe(id, info);
    }

    /// Call for every appended entry.
    pub fn on_stored(
        &mut self,
        position: Position,
        bytes: u64,
        id: Option<TxnId>,
        host: &impl Host,
    ) {
        if self.checkpoint.on_stored(position, bytes) {
            self.entries.add(position, id);
            self.save_later(host);
        }
    }

    /// Applies an outcome, and returns the transaction's entries if it has any here.
    pub fn end(
        &mut self,
        id: TxnId,
        outcome: Outcome,
        ranges: &EntryRanges,
        host: &impl Host,
    ) -> Option<PositionSet> {
        self.sends.remove(id);
        let positions = self.entries.end(id, outcome, ranges)?;
        self.count_outcome(outcome);
        self.commit_log.on_outcome(outcome);
        self.save_later(host);
        Some(positions)
    }

    /// Forgets the entries of deleted ledgers.
    pub fn on_trimmed(&mut self, ranges: &EntryRanges) {
        self.entries.retain_existing(ranges);
    }

    fn save_later(&mut self, host: &impl Host) {
        self.checkpoint
            .schedule(host.time().instant.after(host.settings().snapshot_interval));
    }

    /// Asks for a record even if nothing has changed. Pass the result to [`Self::has_saved`].
    pub fn save(&mut self) -> RecordNumber {
        let record = self.checkpoint.request();
        if !self.entries.is_derived() || self.entries.unlogged().next().is_some() {
            self.commit_log.want(record);
        }
        record
    }

    /// Call before closing. Asks for a record if anything has changed, and logs the aborts, so that a
    /// replay needs no coordinator for them.
    pub fn flush(&mut self) {
        self.checkpoint.end_pacing();
        if self.commit_log.renew_summary() {
            let record = self.save();
            self.commit_log.want(record);
        } else if self.checkpoint.is_scheduled() {
            self.save();
        }
    }

    /// Whether this record or a later one is durable, and the log has the commits before it.
    #[must_use]
    pub fn has_saved(&self, record: RecordNumber) -> bool {
        record <= self.checkpoint.writer().stored() && self.commit_log.has_logged(record)
    }

    /// Handles the result of a write.
    ///
    /// # Errors
    ///
    /// It failed, and will be repeated.
    pub fn on_saved(
        &mut self,
        op_id: OpId,
        result: Result<(), LogError>,
        host: &mut impl Host,
    ) -> Result<(), BrokerError> {
        if self.checkpoint.on_saved(op_id, result, host)? {
            self.counters.saved_at = Some(host.time().wall);
        }
        Ok(())
    }

    /// Starts the reads and writes that are due. Call after each input.
    pub fn drive(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        self.checkpoint.read_next(ranges, host);
        self.sends.read_next(ranges, host);
        self.time_recovery(host.time().wall);
        if self.is_replaying() {
            return;
        }
        if self.checkpoint.is_due(host.time().instant) {
            self.save();
        }
        self.checkpoint
            .write_changes(host.settings().deltas_bytes_min, host, |is_snapshot| {
                records::encode(|out| self.entries.encode(is_snapshot, out))
            });
    }

    /// When to call [`Self::drive`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.checkpoint.next_deadline(),
            self.commit_log.next_deadline(),
            self.sends.next_deadline(),
        ])
    }
}

#[cfg(test)]
mod tests;
