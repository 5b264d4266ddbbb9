//! Reads the entries of a dead-letter topic into its index. Nothing of that is stored: each load reads
//! the backlog again.

use super::BacklogManager;
use crate::context::{Context, PendingOp};
use hulse_dead_letter::DeadLetterIndex;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Position};
use std::time::Duration;

/// New entries are read together, after this long.
const DELAY: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct DeadLetterScan {
    index: DeadLetterIndex,
    /// The index has the entries after `indexed_after`, up to `indexed_to`.
    indexed_after: Position,
    indexed_to: Position,
    /// The end of the log when the current round of reads began.
    round_end: Option<Position>,
    /// A round has ended, so the index has all but the latest entries.
    has_caught_up: bool,
    /// The requests that have waited for a round are being answered.
    has_just_caught_up: bool,
    /// A read has met a damaged entry, so the next ones take one entry each until it is found.
    reads_singly: bool,
    due: Option<Instant>,
}

/// What a read has done for the requests that wait for the index.
pub(crate) enum ScanProgress {
    Continues,
    CaughtUp,
    Failed(LogError),
}

impl DeadLetterScan {
    fn new(start: Position, log_end: Position) -> DeadLetterScan {
        DeadLetterScan {
            index: DeadLetterIndex::new(log_end),
            indexed_after: start,
            indexed_to: start,
            round_end: None,
            has_caught_up: start >= log_end,
            has_just_caught_up: false,
            reads_singly: false,
            due: None,
        }
    }

    pub fn index(&self) -> &DeadLetterIndex {
        &self.index
    }

    pub fn indexed_to(&self) -> Position {
        self.indexed_to
    }

    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    pub fn due(&self) -> Option<Instant> {
        self.due
    }
}

impl BacklogManager<'_> {
    /// Has new entries read soon, or `at_once`. Returns whether the index has all that it can have.
    pub(crate) fn scan_dead_letters(&mut self, at_once: bool, ctx: &mut Context<'_>) -> bool {
        let start = self.view().dead_letters_start();
        let ranges = self.ledgers.entry_ranges();
        let new_scan = || Box::new(DeadLetterScan::new(start, ranges.end()));
        let scan = self.state.dead_letter_scan.get_or_insert_with(new_scan);
        if scan.round_end.is_some() {
            return false;
        }
        // The entries that have arrived meanwhile are left out, or a busy topic would never answer.
        if scan.has_just_caught_up {
            return true;
        }
        // A subscription has been reset or created.
        if start < scan.indexed_after && ranges.count(start, scan.indexed_after) > 0 {
            *scan = new_scan();
        }
        let unneeded_to = if scan.index.is_full() {
            start
        } else {
            ranges.start()
        };
        if scan.indexed_after < unneeded_to {
            scan.index.remove_to(unneeded_to);
            scan.indexed_after = unneeded_to;
            scan.indexed_to = scan.indexed_to.max(unneeded_to);
        }
        let end = self.ledgers.last_readable();
        let Some(end) = end.filter(|end| *end > scan.indexed_to && !scan.index.is_full()) else {
            scan.due = None;
            scan.has_caught_up = true;
            return true;
        };
        let now = ctx.now.instant;
        if at_once || scan.due.is_some_and(|due| due <= now) {
            scan.due = None;
            scan.round_end = Some(end);
            return matches!(self.read_dead_letters(ctx), ScanProgress::CaughtUp);
        }
        scan.due.get_or_insert(now.after(DELAY));
        false
    }

    /// Reads the next entries of the round, or ends it.
    fn read_dead_letters(&mut self, ctx: &mut Context<'_>) -> ScanProgress {
        let Some(scan) = &mut self.state.dead_letter_scan else {
            return ScanProgress::CaughtUp;
        };
        let until = scan.round_end.unwrap_or(Position::EARLIEST);
        let next = self.ledgers.entry_ranges().next_valid(scan.indexed_to);
        let Some(from) = next.filter(|next| *next <= until && !scan.index.is_full()) else {
            if !scan.index.is_full() {
                scan.indexed_to = scan.indexed_to.max(until);
            }
            scan.round_end = None;
            scan.has_caught_up = true;
            scan.reads_singly = false;
            return ScanProgress::CaughtUp;
        };
        let settings = &self.config.settings;
        let op_id = ctx.next_op_id();
        let pending = PendingOp::DeadLetterScan(from);
        ctx.in_flight.pending_ops.insert(op_id, pending);
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from,
            until,
            entries_max: if scan.reads_singly {
                1
            } else {
                settings.read_entries_max
            },
            bytes_max: settings.read_bytes_max,
        });
        ScanProgress::Continues
    }

    /// Handles the result of a read that began at `from`.
    pub(crate) fn on_dead_letters_read(
        &mut self,
        from: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) -> ScanProgress {
        let Some(scan) = &mut self.state.dead_letter_scan else {
            return ScanProgress::CaughtUp;
        };
        match result {
            Ok(entries) => {
                // Progress is made even if the entry has been trimmed.
                scan.indexed_to = from;
                for entry in entries {
                    scan.index.add(&entry, &self.config.name);
                    scan.indexed_to = entry.position;
                }
            }
            Err(LogError::Damaged(_)) => {
                if scan.reads_singly {
                    scan.indexed_to = from;
                }
                scan.reads_singly = !scan.reads_singly;
            }
            Err(error) => {
                scan.round_end = None;
                scan.due = Some(ctx.now.instant.after(RETRY_AFTER));
                return ScanProgress::Failed(error);
            }
        }
        let progress = self.read_dead_letters(ctx);
        if let (ScanProgress::CaughtUp, Some(scan)) = (&progress, &mut self.state.dead_letter_scan)
        {
            scan.has_just_caught_up = true;
        }
        progress
    }

    /// Call once the requests that waited for a round have been answered.
    pub(crate) fn finish_dead_letter_round(&mut self) {
        if let Some(scan) = &mut self.state.dead_letter_scan {
            scan.has_just_caught_up = false;
        }
    }
}
