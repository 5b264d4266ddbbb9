//! Read operations. Cached entries are returned immediately; the rest are fetched from the ledger
//! store, one contiguous range at a time.

mod copies;

use crate::cache::TailCache;
use hulse_events::log::OpId;
use hulse_events::{LogError, LogReply, StoredEntry};
use hulse_ledger_store::{Entry, LedgerError};
use hulse_managed_ledger::{LedgerRange, ManagedLedger, StoreError};
use hulse_model::Position;
use std::collections::VecDeque;

/// Body bytes per store request when the topic sets no limit.
const STEP_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A read from the cache starts with room for at most this many entries. Its byte limit may end it early.
const RESERVED_ENTRIES_MAX: usize = 128;

/// One read of a topic.
#[derive(Debug)]
pub(crate) struct Read {
    op_id: OpId,
    selection: Selection,
    entries: Vec<StoredEntry>,
    damaged: Vec<Position>,
    /// The range requested from the store.
    in_flight: Option<LedgerRange>,
    attempt: copies::Attempt,
    fills_cache: bool,
}

#[derive(Debug)]
enum Selection {
    Range {
        next: Position,
        until: Position,
        entries_left: usize,
        bytes_left: usize,
    },
    Positions(VecDeque<Position>),
}

/// What a read needs next.
#[derive(Debug, PartialEq)]
pub(crate) enum Next {
    /// Fetch this range, up to this many body bytes.
    Fetch(LedgerRange, usize),
    /// The read is complete.
    Reply(LogReply),
}

impl Read {
    pub(crate) fn range(
        op_id: OpId,
        from: Position,
        until: Position,
        entries_max: u32,
        bytes_max: usize,
    ) -> Read {
        let entries_left = (entries_max as usize).max(1);
        Read::new(
            op_id,
            Selection::Range {
                next: from,
                until,
                entries_left,
                bytes_left: bytes_max,
            },
        )
    }

    pub(crate) fn positions(op_id: OpId, mut positions: Vec<Position>) -> Read {
        positions.sort_unstable();
        positions.dedup();
        Read::new(op_id, Selection::Positions(positions.into()))
    }

    fn new(op_id: OpId, selection: Selection) -> Read {
        Read {
            op_id,
            selection,
            entries: Vec::new(),
            damaged: Vec::new(),
            in_flight: None,
            attempt: copies::Attempt::default(),
            fills_cache: true,
        }
    }

    /// Keeps what is fetched from the store out of the cache.
    pub(crate) fn skip_caching(&mut self) {
        self.fills_cache = false;
    }

    /// Takes what it can from the cache and returns the next action.
    pub(crate) fn next(
        &mut self,
        log: u32,
        ledgers: &ManagedLedger,
        cache: &mut TailCache,
    ) -> Next {
        let fetch = match &self.selection {
            Selection::Range { .. } => self.next_of_range(log, ledgers, cache),
            Selection::Positions(_) => self.next_of_positions(log, ledgers, cache),
        };
        match fetch {
            Some((range, bytes_max)) => {
                self.in_flight = Some(range);
                self.attempt = copies::Attempt::default();
                Next::Fetch(range, bytes_max)
            }
            None => Next::Reply(self.reply()),
        }
    }

    fn next_of_range(
        &mut self,
        log: u32,
        ledgers: &ManagedLedger,
        cache: &mut TailCache,
    ) -> Option<(LedgerRange, usize)> {
        let Selection::Range {
            next,
            until,
            entries_left,
            bytes_left,
        } = &mut self.selection
        else {
            return None;
        };
        if *entries_left == 0 || !self.entries.is_empty() {
            return None;
        }
        let range = ledgers.next_range(*next, *until)?;
        let last = range
            .last
            .min(range.first.saturating_add(*entries_left as i64 - 1));
        for entry in range.first..=last {
            let position = Position::new(range.ledger, entry);
            let Some(body) = cache.get(log, position) else {
                break;
            };
            if self.entries.is_empty() {
                // The entries after a cached one are usually cached too.
                let wanted = (last - entry + 1) as usize;
                self.entries.reserve(wanted.min(RESERVED_ENTRIES_MAX));
            } else if body.len() > *bytes_left {
                break;
            }
            *bytes_left = bytes_left.saturating_sub(body.len());
            cache.count_hit(&body);
            self.entries.push(StoredEntry { position, body });
        }
        if !self.entries.is_empty() {
            return None;
        }
        cache.misses += 1;
        Some((LedgerRange { last, ..range }, *bytes_left))
    }

    fn next_of_positions(
        &mut self,
        log: u32,
        ledgers: &ManagedLedger,
        cache: &mut TailCache,
    ) -> Option<(LedgerRange, usize)> {
        let Selection::Positions(positions) = &mut self.selection else {
            return None;
        };
        let mut range: Option<LedgerRange> = None;
        while let Some(position) = positions.front().copied() {
            match &mut range {
                Some(range) if Position::new(range.ledger, range.last + 1) != position => break,
                _ if ledgers.next_range(position, position).is_none() => {
                    positions.pop_front();
                    continue;
                }
                Some(range) if cache.get(log, position).is_none() => range.last = position.entry,
                Some(_) => break,
                None => match cache.get(log, position) {
                    Some(body) => {
                        cache.count_hit(&body);
                        self.entries.push(StoredEntry { position, body });
                    }
                    None => {
                        cache.misses += 1;
                        range = Some(LedgerRange {
                            ledger: position.ledger,
                            first: position.entry,
                            last: position.entry,
                        });
                    }
                },
            }
            positions.pop_front();
        }
        range.map(|range| (range, STEP_BYTES_MAX))
    }

    /// Handles the store's reply. An error ends the read, and so does a missing or corrupt entry
    /// unless it may be skipped.
    pub(crate) fn handle_reply(
        &mut self,
        log: u32,
        ledgers: &ManagedLedger,
        cache: &mut TailCache,
        result: Result<Vec<Entry>, LedgerError>,
    ) -> Next {
        let Some(range) = self.in_flight.take() else {
            return Next::Reply(self.reply());
        };
        let first = Position::new(range.ledger, range.first);
        match result.map_err(|error| ledgers.settings().judge_read_error(error)) {
            Ok(entries) => {
                let numbers = range.first..=range.last;
                let contiguous: Vec<Entry> = numbers
                    .zip(entries)
                    .take_while(|(number, entry)| entry.entry == *number)
                    .map(|(_, e)| e)
                    .collect();
                if contiguous.is_empty() {
                    return self.fail(LogError::Io(format!(
                        "storage returned no entry for {first}"
                    )));
                }
                self.add_entries(log, range, contiguous, cache);
            }
            Err(error) if ledgers.offloaded_objects(range.ledger).is_some() => {
                let error = LogError::Io(error.to_string());
                return self.try_other_copy(range, true, error);
            }
            // It may be repaired, or another copy may come back.
            Err(error @ LedgerError::Corrupt(..)) if !ledgers.settings().skip_missing_entries => {
                return self.fail(LogError::Damaged(format!(
                    "{error}. Repair it, or set autoSkipNonRecoverableData=true to skip it"
                )));
            }
            Err(LedgerError::Corrupt(..)) => self.skip_damaged(
                LedgerRange {
                    last: range.first,
                    ..range
                },
                range.last,
            ),
            Err(LedgerError::NoSuchEntry(..) | LedgerError::NoSuchLedger(_))
                if ledgers.next_range(first, first).is_none() =>
            {
                self.skip_trimmed(range)
            }
            Err(error @ (LedgerError::NoSuchEntry(..) | LedgerError::NoSuchLedger(_))) => {
                let text = format!(
                    "entries {first} to {} are missing from storage: {error}",
                    range.last
                );
                // The data may come back from a backup. If later entries were delivered, a cumulative
                // acknowledgement would cover the missing ones.
                if !ledgers.settings().skip_missing_entries {
                    return self.fail(LogError::Damaged(format!(
                        "{text}. Restore them, or set autoSkipNonRecoverableData=true to skip them"
                    )));
                }
                tracing::error!("{text}");
                self.skip_damaged(range, range.last);
            }
            Err(error @ LedgerError::NoIntactCopy(..)) => {
                return self.fail(error.to_log_error(&first.to_string()));
            }
            Err(LedgerError::Timeout(text)) => return self.fail(LogError::Timeout(text)),
            Err(error) => return self.fail(LogError::Io(error.to_string())),
        }
        self.next(log, ledgers, cache)
    }

    fn add_entries(
        &mut self,
        log: u32,
        range: LedgerRange,
        entries: Vec<Entry>,
        cache: &mut TailCache,
    ) {
        let next = range.first + entries.len() as i64;
        self.entries.reserve(entries.len());
        for Entry { entry, body } in entries {
            let position = Position::new(range.ledger, entry);
            cache.count_miss(&body);
            if self.fills_cache {
                cache.insert_read(log, position, &body);
            }
            self.entries.push(StoredEntry { position, body });
        }
        if let Selection::Positions(positions) = &mut self.selection {
            for entry in (next..=range.last).rev() {
                positions.push_front(Position::new(range.ledger, entry));
            }
        }
    }

    /// Reports entries as damaged and continues after them. The store request covered entries up to
    /// `requested_last`.
    fn skip_damaged(&mut self, bad: LedgerRange, requested_last: i64) {
        self.damaged
            .extend((bad.first..=bad.last).map(|entry| Position::new(bad.ledger, entry)));
        match &mut self.selection {
            Selection::Range {
                next, entries_left, ..
            } => {
                *next = Position::new(bad.ledger, bad.last).after();
                *entries_left = entries_left.saturating_sub((bad.last - bad.first + 1) as usize);
            }
            Selection::Positions(positions) => {
                for entry in (bad.last + 1..=requested_last).rev() {
                    positions.push_front(Position::new(bad.ledger, entry));
                }
            }
        }
    }

    fn skip_trimmed(&mut self, range: LedgerRange) {
        if let Selection::Range { next, .. } = &mut self.selection {
            *next = Position::new(range.ledger, range.last).after();
        }
    }

    /// Ends the read with an error reply.
    pub(crate) fn fail(&mut self, error: LogError) -> Next {
        let damaged = std::mem::take(&mut self.damaged);
        Next::Reply(LogReply::Read {
            op_id: self.op_id,
            result: Err(error),
            damaged,
        })
    }

    fn reply(&mut self) -> LogReply {
        let (entries, damaged) = (
            std::mem::take(&mut self.entries),
            std::mem::take(&mut self.damaged),
        );
        LogReply::Read {
            op_id: self.op_id,
            result: Ok(entries),
            damaged,
        }
    }
}
