//! Appends the commits of a buffer to its log, one entry at a time.

use super::Buffer;
use super::outcomes::Outcomes;
use crate::Host;
use bytes::Bytes;
use hulse_checkpoint::RecordNumber;
use hulse_cursor::EntryRanges;
use hulse_events::transactions::{Outcome, TxnId};
use hulse_model::Instant;
use std::collections::BTreeSet;
use std::time::Duration;

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Limits an entry to about 1 MB.
const COMMITS_PER_ENTRY: usize = 50_000;

#[derive(Debug, Default)]
pub(super) struct CommitLog {
    /// An entry is appended for this record, which counts as saved only with it.
    wanted_for: Option<RecordNumber>,
    /// The commits in the entry that is being appended.
    in_flight: Option<BTreeSet<TxnId>>,
    /// The latest record that was asked for since that entry was made.
    wanted_later: Option<RecordNumber>,
    retry_at: Option<Instant>,
    /// Whether the next entry can do without a summary.
    has_summary: bool,
    /// Whether a transaction was aborted since the last summary.
    lacks_aborts: bool,
}

impl CommitLog {
    pub fn want(&mut self, record: RecordNumber) {
        self.wanted_for.get_or_insert(record);
        if self.in_flight.is_some() {
            self.wanted_later.get_or_insert(record);
        }
    }

    pub fn on_outcome(&mut self, outcome: Outcome) {
        self.lacks_aborts |= outcome == Outcome::Aborted;
    }

    /// Puts a summary into the next entry if the last one is out of date, and returns whether it is.
    pub fn renew_summary(&mut self) -> bool {
        self.has_summary &= !self.lacks_aborts;
        std::mem::take(&mut self.lacks_aborts)
    }

    pub fn has_logged(&self, record: RecordNumber) -> bool {
        self.wanted_for.is_none_or(|first| record < first)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.retry_at
    }
}

impl Buffer {
    /// The entry to append now. Report its result to [`Self::on_logged`].
    pub fn next_outcome_entry(&mut self, ranges: &EntryRanges, host: &impl Host) -> Option<Bytes> {
        let (now, log) = (host.time(), &mut self.commit_log);
        log.retry_at.take_if(|at| *at <= now.instant);
        if log.wanted_for.is_none()
            || log.in_flight.is_some()
            || log.retry_at.is_some()
            || self.checkpoint.is_replaying()
        {
            return None;
        }
        let outcomes = Outcomes {
            committed: self.entries.unlogged().take(COMMITS_PER_ENTRY).collect(),
            summary: (!log.has_summary).then(|| self.entries.summary(ranges.start())),
        };
        let entry = outcomes.encode(now.wall);
        log.lacks_aborts &= log.has_summary;
        log.has_summary = true;
        log.wanted_later = log
            .wanted_for
            .filter(|_| outcomes.committed.len() == COMMITS_PER_ENTRY);
        log.in_flight = Some(outcomes.committed);
        Some(entry)
    }

    /// Handles the result of that append.
    pub fn on_logged(&mut self, is_stored: bool, host: &impl Host) {
        let log = &mut self.commit_log;
        let (committed, later) = (log.in_flight.take(), log.wanted_later.take());
        match committed.filter(|_| is_stored) {
            Some(committed) => {
                log.wanted_for = later;
                self.entries.on_logged(committed);
                self.save_later(host);
            }
            None => {
                log.has_summary = false;
                log.retry_at = Some(host.time().instant.after(RETRY_AFTER));
            }
        }
    }
}
