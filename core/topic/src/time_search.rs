//! Finds where a time begins: the first entry that was published at or after it, in a number of reads that grows
//! with the logarithm of the entries.
//!
//! Publish times are said by producers and mostly rise. Where they do not, some entry is found whose neighbour before
//! it is older: which one depends on the entries alone. Like Pulsar's search it looks at the first and the last entry
//! before it halves; but where what is found will be given up, the last one is not asked for all: it may have come from a
//! producer whose clock is slow.

use hulse_cursor::EntryRanges;
use hulse_events::StoredEntry;
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;

/// Entries asked for at a time behind one that cannot be read.
const FALLBACK_ENTRIES_MAX: usize = 64;

/// A search under way.
#[derive(Debug)]
pub(crate) struct TimeSearch {
    time_ms: u64,
    /// Entries up to here are older.
    older_to: Position,
    /// Entries from here on are not, or came after the search began.
    until: Position,
    steps: u32,
    probes_last: bool,
    /// The entry at hand, then those behind it while none can be read.
    probe: Option<Position>,
    requested: Vec<Position>,
    /// Of the read under way.
    pub op_id: u64,
}

/// How old an entry is, beside the time that is looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    Older,
    Newer,
    /// It says nothing that can be believed.
    Unknown,
}

/// What comes next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Read these.
    Read(Vec<Position>),
    /// Everything up to here is older.
    Found(Position),
}

impl TimeSearch {
    /// Among all entries.
    pub fn new(time_ms: u64, entry_ranges: &EntryRanges) -> TimeSearch {
        TimeSearch {
            probes_last: true,
            ..TimeSearch::between(time_ms, entry_ranges.start(), entry_ranges.end().after())
        }
    }

    /// Among those after one entry and before another, to give up what is older.
    pub fn between(time_ms: u64, after: Position, until: Position) -> TimeSearch {
        TimeSearch {
            time_ms,
            older_to: after,
            until,
            steps: 0,
            probes_last: false,
            probe: None,
            requested: Vec::new(),
            op_id: 0,
        }
    }

    /// What to do now.
    pub fn step(&mut self, entry_ranges: &EntryRanges) -> Step {
        if let Some(probe) = self.probe {
            let after = self.requested.last().copied().unwrap_or(probe);
            self.requested = self.following(entry_ranges, after);
            if !self.requested.is_empty() {
                return Step::Read(self.requested.clone());
            }
            // None of them can be read: better too early than too late.
            self.until = probe;
        }
        let left = entry_ranges.count(self.older_to, self.until.before());
        let index = match self.steps {
            0 => 0,
            1 if self.probes_last => left.saturating_sub(1),
            _ => left / 2,
        };
        self.steps = self.steps.saturating_add(1);
        self.probe = entry_ranges
            .nth_after(self.older_to, index)
            .filter(|_| left > 0);
        match self.probe {
            Some(probe) => {
                self.requested = vec![probe];
                Step::Read(self.requested.clone())
            }
            None => Step::Found(self.older_to),
        }
    }

    fn following(&self, entry_ranges: &EntryRanges, after: Position) -> Vec<Position> {
        let next = |at: &Position| {
            entry_ranges
                .next_valid(*at)
                .filter(|next| *next < self.until)
        };
        std::iter::successors(next(&after), next)
            .take(FALLBACK_ENTRIES_MAX)
            .collect()
    }

    /// What time is looked for, milliseconds since 1970.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// What was asked for, as far as it can be read, in order; each is as old as it says.
    pub fn advance_by_publish_time(&mut self, entries: &[StoredEntry]) {
        let time_ms = self.time_ms;
        self.advance(entries, |entry| match is_older(&entry.body, time_ms) {
            true => Age::Older,
            false => Age::Newer,
        });
    }

    /// The same, with somebody who judges how old each is.
    pub fn advance(&mut self, entries: &[StoredEntry], age_of: impl Fn(&StoredEntry) -> Age) {
        let Some(probe) = self.probe else { return };
        let is_fallback = self.requested.first() != Some(&probe);
        let mut is_unknown = false;
        for entry in entries {
            match age_of(entry) {
                Age::Older => {
                    self.older_to = self.older_to.max(entry.position);
                    self.probe = None;
                }
                // What could not be read before it is nobody's.
                Age::Newer => {
                    return self.set_upper_bound(match self.probe {
                        Some(_) => probe,
                        None => entry.position,
                    });
                }
                // Those behind it are asked.
                Age::Unknown => is_unknown = true,
            }
        }
        if is_unknown && is_fallback && self.probe.is_some() {
            // None of them knows either, and all might have to be read.
            self.set_upper_bound(probe);
        }
    }

    fn set_upper_bound(&mut self, position: Position) {
        self.until = self.until.min(position);
        self.probe = None;
    }
}

/// An entry that does not say when it was published is not older than anything, as in Pulsar.
fn is_older(entry: &[u8], time_ms: u64) -> bool {
    publish_time(entry).is_some_and(|published_ms| published_ms < time_ms)
}

/// When an entry was published by the clock of its producer, milliseconds since 1970.
pub(crate) fn publish_time(entry: &[u8]) -> Option<u64> {
    let headers = EntryHeaders::parse(entry).ok()?;
    Some(peek(headers.metadata).ok()?.publish_time_ms)
}
