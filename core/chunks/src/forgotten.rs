//! The part of the log whose messages the index may lack, and the reads that find them again.
//!
//! A message that a position cuts lies within the length of the longest message on either side of it.
//! So reading those entries tells all that a cursor needs to move there.

use crate::chunk::Chunk;
use crate::index::{Host, RETRY_AFTER};
use crate::message::{ChunkedMessage, State};
use crate::messages::Messages;
use hulse_checkpoint::RangeReader;
use hulse_cursor::EntryRanges;
use hulse_events::log::OpId;
use hulse_events::{LogError, StoredEntry};
use hulse_model::{Instant, Position};
use std::collections::BTreeSet;

/// At least this many entries are read on either side, for the messages from before the index.
const LENGTH_MIN: u64 = 16;

/// A scan fails after this many failed reads, so that no seek waits for ever.
const FAILURES_MAX: u32 = 30;

const SCANNED_MAX: usize = 1000;

#[derive(Debug)]
struct Scan {
    around: Position,
    read_to: Position,
    until: Position,
    reading: RangeReader,
    failures: u32,
    /// It has met a damaged entry, and reads one by one to get the others.
    has_met_damage: bool,
    found: Messages,
}

impl Scan {
    /// The last entry of the next read.
    fn next_read_to(&self, ranges: &EntryRanges) -> Position {
        match ranges.next_valid(self.read_to) {
            Some(next) if self.has_met_damage => next.min(self.until),
            _ => self.until,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Forgotten {
    /// Messages that end up to here may be missing.
    up_to: Position,
    /// The most entries from the first to the last chunk of a message that was forgotten.
    length: u64,
    /// The index has the messages around these positions.
    scanned: BTreeSet<Position>,
    scan: Option<Box<Scan>>,
}

impl Forgotten {
    pub fn new(up_to: Position, length: u64) -> Forgotten {
        Forgotten {
            up_to,
            length,
            scanned: BTreeSet::new(),
            scan: None,
        }
    }

    /// The arguments of [`Self::new`].
    pub fn stored(&self) -> (Position, u64) {
        (self.up_to, self.length)
    }

    /// The index knows of every last chunk after this position.
    pub fn up_to(&self) -> Position {
        self.up_to
    }

    /// Call when the index loses, or finds that it lacks, a message that ends here.
    pub fn add(&mut self, end: Position, length: u64) {
        (self.up_to, self.length) = (self.up_to.max(end), self.length.max(length));
        self.scanned.clear();
    }

    pub fn contains(&self, position: Position, ranges: &EntryRanges) -> bool {
        ranges.start() < position && position <= self.up_to && !self.scanned.contains(&position)
    }

    /// How far a message that is missing can reach. Those that are `known` show what to expect.
    pub fn reach(&self, known: &Messages, ranges: &EntryRanges) -> u64 {
        let lengths = known.iter().map(|(_, it)| it.length(ranges));
        lengths.fold(self.length.max(LENGTH_MIN), u64::max) + 1
    }

    pub fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    pub fn awaits_read(&self, op_id: OpId) -> bool {
        self.scan
            .as_ref()
            .is_some_and(|it| it.reading.awaits(op_id))
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.scan.as_ref()?.reading.retry_at()
    }

    pub fn start_scan(&mut self, around: Position, reach: u64, ranges: &EntryRanges) {
        self.scan = Some(Box::new(Scan {
            around,
            read_to: ranges.back_from(around, reach),
            until: ranges.nth_after(around, reach).unwrap_or(ranges.end()),
            reading: RangeReader::Ready,
            failures: 0,
            has_met_damage: false,
            found: Messages::default(),
        }));
    }

    pub fn read_next(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        if let Some(scan) = &mut self.scan {
            let until = scan.next_read_to(ranges);
            scan.reading.read(scan.read_to, until, ranges, host);
        }
    }

    /// Handles a read. After the last, returns the complete messages at the scan's position. After
    /// an error, that position is still unknown.
    pub fn on_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<Vec<(u64, ChunkedMessage)>, LogError> {
        let Some(mut scan) = self.scan.take() else {
            return Ok(Vec::new());
        };
        scan.reading = RangeReader::Ready;
        match result {
            Ok(entries) => {
                for StoredEntry { position, body } in &entries {
                    if let Some(chunk) = Chunk::of(body) {
                        let key = scan.found.add(*position, &chunk);
                        if chunk.is_last {
                            scan.found.set_state(key, State::Complete);
                        }
                    }
                }
                let read = entries.iter().map(|entry| &entry.position).chain(damaged);
                scan.read_to = read.max().copied().unwrap_or(scan.next_read_to(ranges));
            }
            // An operator must be able to move a cursor past damage.
            Err(LogError::Damaged(_)) if scan.has_met_damage => {
                scan.read_to = scan.next_read_to(ranges)
            }
            Err(LogError::Damaged(_)) => scan.has_met_damage = true,
            Err(error) if scan.failures == FAILURES_MAX => {
                host.warn(format!(
                    "cannot find the chunked messages around {}: {error}",
                    scan.around
                ));
                return Err(error);
            }
            Err(_) => {
                scan.failures += 1;
                scan.reading = RangeReader::RetryAt(host.time().instant.after(RETRY_AFTER));
            }
        }
        if ranges.count(scan.read_to, scan.until) > 0 {
            self.scan = Some(scan);
            return Ok(Vec::new());
        }
        if self.scanned.len() == SCANNED_MAX {
            self.scanned.clear();
        }
        self.scanned.insert(scan.around);
        let wanted = scan.found.iter().filter(|(_, it)| {
            let is_whole = it.state == State::Complete && !it.has_gap();
            is_whole && (it.first()..=it.last()).contains(&scan.around)
        });
        Ok(wanted
            .map(|((name, _), message)| (*name, message.clone()))
            .collect())
    }
}
