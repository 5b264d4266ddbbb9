//! Searches backwards for the last message that a consumer can receive: through the log, and then
//! through the compacted ledger. What has been examined is not read again.

use crate::compaction::baseline::Baseline;
use crate::dispatch::filtering::WORK_BUDGET;
use crate::dispatch::filtering::selection::Selection;
use crate::ledgers::Ledgers;
use bytes::Bytes;
use hulse_compaction::Record;
use hulse_cursor::PositionSet;
use hulse_events::StoredEntry;
use hulse_events::compaction::CompactedLedger;
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::sync::Arc;

/// Entries per read, after the first read.
const READ_ENTRIES_MAX: usize = 100;

/// The size of a read, if its entries are like those of the read before.
const READ_BYTES_MAX: usize = 5 * 1024 * 1024;

/// What a search looks for, and where. Its result is valid for as long as this stays the same.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Query {
    pub selection: Selection,
    /// The entries that a reader has started after, although it gets earlier ones.
    pub skipped: Option<Arc<PositionSet>>,
    /// Set if the consumer reads this ledger instead of the log up to its horizon.
    pub compacted: Option<CompactedLedger>,
    /// Set if the blocks of that ledger are to be searched, because its summary does not tell.
    pub baseline: Option<Baseline>,
}

impl Query {
    /// Whether the consumer lacks messages that a plain reader receives.
    pub fn is_narrow(&self) -> bool {
        self.selection.is_narrow() || self.skipped.is_some()
    }

    fn skips(&self, position: Position) -> bool {
        self.skipped
            .as_ref()
            .is_some_and(|skipped| skipped.contains(position))
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LastMessage {
    pub position: Position,
    pub batch_index: Option<u32>,
    /// The number of its chunks before this entry.
    pub earlier_chunks: u32,
}

/// What a search needs next.
pub(super) enum Step {
    ReadEntries(Vec<Position>),
    ReadBlock { ledger: i64, block: u32 },
    Done(Option<LastMessage>),
}

/// One pass from an entry towards the start of the topic.
#[derive(Clone, Copy, Debug)]
struct Pass {
    /// Where the pass began.
    end: Position,
    /// The entries from here to `end` have been examined.
    examined_from: Position,
    /// How many of the last blocks have been examined.
    examined_blocks: u32,
    found: Option<LastMessage>,
}

impl Pass {
    fn new(end: Position) -> Pass {
        Pass {
            end,
            examined_from: end.after(),
            examined_blocks: 0,
            found: None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Search {
    query: Query,
    pass: Pass,
    /// The pass before the latest entries were stored. The current one takes over its result.
    previous: Option<Pass>,
    /// How many entries to read next.
    read_entries: usize,
    /// The first position of the latest read.
    read_from: Position,
}

impl Search {
    pub fn new(query: Query) -> Search {
        Search {
            query,
            pass: Pass::new(Position::EARLIEST),
            previous: None,
            read_entries: 1,
            read_from: Position::LATEST,
        }
    }

    pub fn query(&self) -> &Query {
        &self.query
    }

    fn horizon(&self) -> Position {
        self.query
            .compacted
            .map_or(Position::EARLIEST, |compacted| compacted.summary.horizon)
    }

    /// Continues until the result covers the entries up to `end`. Gives up at those up to `floor`.
    pub fn step(&mut self, end: Position, floor: Position, ledgers: &Ledgers) -> Step {
        if self.pass.end < end.max(self.horizon()) {
            let end = ledgers
                .last_readable()
                .unwrap_or(end)
                .max(end)
                .max(self.horizon());
            let previous = std::mem::replace(&mut self.pass, Pass::new(end));
            self.previous = (previous.end > Position::EARLIEST).then_some(previous);
            self.read_entries = 1;
        }
        loop {
            match self.pass.found {
                Some(found) if self.is_whole(found, ledgers) => return Step::Done(Some(found)),
                _ => self.pass.found = None,
            }
            let positions = self.next_positions(ledgers);
            if let (Some(&first), Some(&last)) = (positions.first(), positions.last()) {
                if last <= floor {
                    return Step::Done(None);
                }
                self.read_from = first;
                return Step::ReadEntries(positions);
            }
            match self.previous.take() {
                Some(previous) => {
                    self.pass = Pass {
                        end: self.pass.end,
                        ..previous
                    }
                }
                None => return self.next_block(),
            }
        }
    }

    /// The last entries that remain to be examined and may have a message, in order.
    fn next_positions(&self, ledgers: &Ledgers) -> Vec<Position> {
        let after = self
            .previous
            .map_or(self.horizon(), |previous| previous.end);
        let before = |position: &Position| ledgers.entry_ranges().last_before(*position);
        let is_aborted = |position| {
            ledgers
                .buffer()
                .is_some_and(|buffer| buffer.aborted().contains(position))
        };
        let mut positions: Vec<Position> =
            std::iter::successors(before(&self.pass.examined_from), before)
                .take_while(|position| *position > after)
                .filter(|position| {
                    !is_aborted(*position) && !ledgers.message_counts().is_auxiliary(*position)
                })
                .filter(|position| !self.query.skips(*position))
                .take(self.read_entries)
                .collect();
        positions.reverse();
        positions
    }

    fn next_block(&self) -> Step {
        if let Some(CompactedLedger { ledger, summary }) = self.query.compacted
            && self.query.baseline.is_some()
            && let Some(block) = summary.blocks.checked_sub(self.pass.examined_blocks + 1)
        {
            return Step::ReadBlock { ledger, block };
        }
        Step::Done(None)
    }

    /// Whether all entries of a message can still be read.
    fn is_whole(&self, message: LastMessage, ledgers: &Ledgers) -> bool {
        let chunked = ledgers
            .chunks()
            .and_then(|index| index.message(message.position));
        if chunked.is_some_and(|chunked| chunked.state() != hulse_chunks::State::Complete) {
            return false;
        }
        // What is trimmed is in the compacted ledger.
        if self.query.compacted.is_some() {
            return true;
        }
        let ranges = ledgers.entry_ranges();
        let first = chunked.map_or(message.position, |chunked| chunked.first());
        // The index may have forgotten the message, or know only its end.
        let has_room =
            ranges.count(ranges.start(), message.position) > message.earlier_chunks.into();
        ranges.contains(first) && has_room
    }

    /// Examines the result of [`Step::ReadEntries`], which lacks the unreadable entries.
    pub fn on_entries(&mut self, entries: &[StoredEntry]) {
        let mut work = 0;
        for (examined, entry) in (1..).zip(entries.iter().rev()) {
            self.examine(entry.position, &entry.body, None, &mut work);
            // The rest is read again, so that a costly filter lets the shard do other work.
            if self.pass.found.is_some() || work >= WORK_BUDGET {
                self.read_entries = examined;
                return;
            }
        }
        self.pass.examined_from = self.read_from;
        let largest = entries
            .iter()
            .map(|entry| entry.body.len())
            .fold(1, usize::max);
        self.read_entries = (READ_BYTES_MAX / largest).clamp(1, READ_ENTRIES_MAX);
    }

    /// Examines the result of [`Step::ReadBlock`].
    pub fn on_block(&mut self, mut records: Vec<Record>) {
        let (baseline, mut work) = (self.query.baseline, 0);
        records.retain(|record| {
            record.position < self.pass.examined_from && !self.query.skips(record.position)
        });
        for record in records
            .into_iter()
            .rev()
            .filter_map(|record| baseline?.view_of(record))
        {
            self.examine(record.position, &record.body, record.kept, &mut work);
            if self.pass.found.is_some() || work >= WORK_BUDGET {
                return;
            }
        }
        self.pass.examined_blocks += 1;
    }

    fn examine(
        &mut self,
        position: Position,
        entry: &Bytes,
        kept: Option<AckSet>,
        work: &mut usize,
    ) {
        self.pass.examined_from = position;
        let mut message = LastMessage {
            position,
            batch_index: None,
            earlier_chunks: 0,
        };
        let Some(index) = self.query.selection.last_index(entry, kept, work) else {
            return;
        };
        let headers = EntryHeaders::parse(entry).ok();
        if let Some(metadata) = headers.and_then(|headers| peek(headers.metadata).ok()) {
            if metadata.is_chunk() {
                if metadata.is_non_final_chunk() {
                    return;
                }
                message.earlier_chunks = metadata.chunk_id.map_or(0, i32::unsigned_abs);
            }
            message.batch_index = (metadata.num_messages_in_batch > Some(0)).then_some(index);
        }
        self.pass.found = Some(message);
    }
}
