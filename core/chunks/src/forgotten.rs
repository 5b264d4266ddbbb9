//! The part of the log whose messages the index may lack, and the reads that find them again.
//!
//! A message that a position cuts lies within the length of the longest message on either side of it.
//! So reading those entries tells a cursor that moves there which complete messages to leave.
//!
//! An incomplete message has no such bound, and its producer may yet finish it. So a cumulative ack, which
//! must lose nothing, also needs the forgotten entries between the cursor and its target.

use crate::chunk::Chunk;
use crate::index::{Host, RETRY_AFTER};
use crate::message::{ChunkedMessage, State};
use crate::messages::Messages;
use hulse_checkpoint::RangeReader;
use hulse_cursor::EntryRanges;
use hulse_events::log::OpId;
use hulse_events::{LogError, StoredEntry};
use hulse_model::{Instant, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// At least this many entries are read on either side, for the messages from before the index.
const LENGTH_MIN: u64 = 16;

/// A scan fails after this many failed reads, so that no seek waits for ever.
const FAILURES_MAX: u32 = 30;

const SCANNED_MAX: usize = 1000;

/// What the index must read before a cursor can move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The complete messages that this position cuts.
    Around(Position),
    /// All chunks in a range of entries.
    Between {
        /// The entry before the range.
        after: Position,
        /// Its last entry.
        up_to: Position,
    },
}

impl fmt::Display for Wanted {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Wanted::Around(position) => write!(out, "around {position}"),
            Wanted::Between { after, up_to } => write!(out, "between {after} and {up_to}"),
        }
    }
}

/// What one read of a scan adds to the index.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// For [`Wanted::Between`].
    pub chunks: Vec<(Position, Chunk)>,
    /// For [`Wanted::Around`], after the last read. Each comes with its name.
    pub messages: Vec<(u64, ChunkedMessage)>,
}

#[derive(Debug)]
struct Scan {
    wanted: Wanted,
    read_to: Position,
    until: Position,
    reading: RangeReader,
    failures: u32,
    /// It has met a damaged entry, and reads one by one to get the others.
    has_met_damage: bool,
    joined: Messages,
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
    /// The index has the incomplete messages of these ranges, which are given by `up_to` and then `after`.
    /// It evicts none of those, so they stay valid.
    scanned_ranges: BTreeMap<Position, Position>,
    scan: Option<Box<Scan>>,
}

impl Forgotten {
    pub fn new(up_to: Position, length: u64) -> Forgotten {
        Forgotten {
            up_to,
            length,
            scanned: BTreeSet::new(),
            scanned_ranges: BTreeMap::new(),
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

    /// The part of a range that may have incomplete messages which the index lacks.
    pub fn part_of(
        &self,
        after: Position,
        up_to: Position,
        ranges: &EntryRanges,
    ) -> Option<Wanted> {
        let up_to = up_to.min(self.up_to);
        let mut longer = self.scanned_ranges.range(up_to..);
        let is_scanned = longer.any(|(_, scanned_after)| *scanned_after <= after);
        let is_unknown = after < up_to && !is_scanned && ranges.count(after, up_to) > 0;
        is_unknown.then_some(Wanted::Between { after, up_to })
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

    pub fn start_scan(&mut self, wanted: Wanted, known: &Messages, ranges: &EntryRanges) {
        let (read_to, until) = match wanted {
            Wanted::Around(position) => {
                let reach = self.reach(known, ranges);
                let until = ranges.nth_after(position, reach).unwrap_or(ranges.end());
                (ranges.back_from(position, reach), until)
            }
            Wanted::Between { after, up_to } => (after, up_to),
        };
        self.scan = Some(Box::new(Scan {
            wanted,
            read_to,
            until,
            reading: RangeReader::Ready,
            failures: 0,
            has_met_damage: false,
            joined: Messages::default(),
        }));
    }

    pub fn read_next(&mut self, ranges: &EntryRanges, host: &mut impl Host) {
        if let Some(scan) = &mut self.scan {
            let until = scan.next_read_to(ranges);
            scan.reading.read(scan.read_to, until, ranges, host);
        }
    }

    /// Handles a read. After an error, what the scan wanted is still unknown.
    pub fn on_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<Found, LogError> {
        let mut found = Found::default();
        let Some(mut scan) = self.scan.take() else {
            return Ok(found);
        };
        scan.reading = RangeReader::Ready;
        match result {
            Ok(entries) => {
                for StoredEntry { position, body } in &entries {
                    let Some(chunk) = Chunk::of(body) else {
                        continue;
                    };
                    if let Wanted::Between { .. } = scan.wanted {
                        found.chunks.push((*position, chunk));
                        continue;
                    }
                    let key = scan.joined.add(*position, &chunk);
                    if chunk.is_last {
                        scan.joined.set_state(key, State::Complete);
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
                    "cannot find the chunked messages {}: {error}",
                    scan.wanted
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
            return Ok(found);
        }
        if self.scanned.len() + self.scanned_ranges.len() >= SCANNED_MAX {
            self.scanned.clear();
            self.scanned_ranges.clear();
        }
        match scan.wanted {
            Wanted::Between { after, up_to } => _ = self.scanned_ranges.insert(up_to, after),
            Wanted::Around(position) => {
                self.scanned.insert(position);
                for ((name, _), message) in scan.joined.iter() {
                    let is_whole = message.state == State::Complete && !message.has_gap();
                    if is_whole && (message.first()..=message.last()).contains(&position) {
                        found.messages.push((*name, message.clone()));
                    }
                }
            }
        }
        Ok(found)
    }
}
