//! Binary search for the first entry published at or after a given time.
//!
//! Publish times come from producers and are not always monotonic. If they are not, the search
//! deterministically finds some entry whose predecessor is older. Like Pulsar, it probes the first
//! and last entries before bisecting.
//!
//! A later chunk has the time of its message's first, so newer entries can precede it. If a seek's search ends
//! after one, it looks back for an entry that has a time of its own, and bisects again if that is newer.
//!
//! That is not enough to discard entries: a resent or replicated message, or one from a slow clock,
//! makes newer ones before it look old. So such a search then reads all that it would discard and that
//! may have been stored after the time, and ends before the first newer one.

use super::Ledgers;
use hulse_chunks::Chunk;
use hulse_cursor::EntryRanges;
use hulse_events::{LogRequest, StoredEntry};
use hulse_model::Position;
use hulse_pulsar_wire::entry::{EntryHeaders, broker_entry_metadata};
use hulse_pulsar_wire::peek::peek;

/// Number of entries read at a time after an unreadable probe.
const FALLBACK_ENTRIES_MAX: usize = 64;

/// A search in progress.
#[derive(Debug)]
pub(crate) struct TimeSearch {
    time_ms: u64,
    /// Entries up to here are older.
    older_to: Position,
    /// Like `older_to`, without trusting later chunks.
    surely_older_to: Position,
    /// The entry being read while the search looks back from `older_to`.
    looking_at: Option<Position>,
    /// Entries from here on are not older, or were stored after the search began.
    until: Position,
    steps: u32,
    /// In a search that discards, the entries up to here need no check.
    checked_to: Option<Position>,
    /// The entry being probed. While it is unreadable, the following entries stand in for it.
    probe: Option<Position>,
    requested: Vec<Position>,
    /// The read in flight.
    pub op_id: u64,
}

/// The age of an entry relative to the target time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    Older,
    Newer,
    /// The entry's timestamp cannot be trusted.
    Unknown,
}

/// The next step of a search.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send [`TimeSearch::request`].
    Read,
    /// Everything up to here is older.
    Found(Position),
}

impl TimeSearch {
    /// Searches all entries.
    pub fn new(time_ms: u64, entry_ranges: &EntryRanges) -> TimeSearch {
        TimeSearch::between(
            time_ms,
            entry_ranges.start(),
            entry_ranges.end().after(),
            None,
        )
    }

    /// Searches the entries after `after`, in order to discard the older ones.
    pub fn to_discard(time_ms: u64, after: Position, ledgers: &Ledgers) -> TimeSearch {
        let checked_to = Some(after.max(ledgers.stored_before(time_ms)));
        TimeSearch::between(
            time_ms,
            after,
            ledgers.age_search_bound(time_ms),
            checked_to,
        )
    }

    fn between(
        time_ms: u64,
        after: Position,
        until: Position,
        checked_to: Option<Position>,
    ) -> TimeSearch {
        TimeSearch {
            time_ms,
            older_to: after,
            surely_older_to: after,
            looking_at: None,
            until,
            steps: 0,
            checked_to,
            probe: None,
            requested: Vec::new(),
            op_id: 0,
        }
    }

    /// Returns the next read, or the result.
    pub fn step(&mut self, entry_ranges: &EntryRanges) -> Step {
        if let Some(probe) = self.probe {
            let after = self.requested.last().copied().unwrap_or(probe);
            self.requested = self.following(entry_ranges, after);
            if !self.requested.is_empty() {
                return Step::Read;
            }
            // None of them is readable. Prefer a result that is too early to one that is too late.
            self.until = probe;
        }
        let left = entry_ranges.count(self.older_to, self.until.before());
        let index = match self.steps {
            0 => 0,
            1 if self.checked_to.is_none() => left.saturating_sub(1),
            _ => left / 2,
        };
        self.steps = self.steps.saturating_add(1);
        self.probe = entry_ranges
            .nth_after(self.older_to, index)
            .filter(|_| left > 0);
        self.requested = Vec::from_iter(self.probe);
        let unchecked = self.checked_to.and_then(|to| entry_ranges.next_valid(to));
        match unchecked.filter(|first| self.probe.is_none() && *first <= self.older_to) {
            Some(first) => {
                self.requested.push(first);
                Step::Read
            }
            None if self.probe.is_some() => Step::Read,
            None if self.checked_to.is_none() => self.look_back(entry_ranges),
            None => Step::Found(self.older_to),
        }
    }

    fn look_back(&mut self, entry_ranges: &EntryRanges) -> Step {
        let from = self.looking_at.unwrap_or(self.older_to);
        let previous = entry_ranges.at_or_before(from.before());
        self.looking_at = previous.filter(|previous| *previous > self.surely_older_to);
        self.requested = Vec::from_iter(self.looking_at);
        match self.looking_at {
            Some(_) => Step::Read,
            None => Step::Found(self.older_to),
        }
    }

    fn on_looked_back(&mut self, entry: &StoredEntry) {
        if !is_older(&entry.body, self.time_ms) {
            self.until = entry.position;
            self.older_to = self.surely_older_to;
            self.looking_at = None;
        } else if has_own_time(&entry.body) {
            self.surely_older_to = self.older_to;
        }
    }

    /// The read that [`Self::step`] has asked for.
    pub fn request(&self, op_id: u64) -> LogRequest {
        match (self.probe.or(self.looking_at), self.requested.first()) {
            (None, Some(from)) => LogRequest::Read {
                op_id,
                from: *from,
                until: self.older_to,
                entries_max: 1000,
                bytes_max: 1024 * 1024,
            },
            _ => LogRequest::ReadAt {
                op_id,
                positions: self.requested.clone(),
            },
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

    /// The target time, in Unix milliseconds.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Consumes the readable entries of the last read, in order, trusting their publish times.
    pub fn advance_by_publish_time(&mut self, entries: &[StoredEntry]) {
        if self.looking_at.is_some() {
            if let Some(entry) = entries.first() {
                self.on_looked_back(entry);
            }
            return;
        }
        let time_ms = self.time_ms;
        self.advance(entries, |entry| match is_older(&entry.body, time_ms) {
            true => Age::Older,
            false => Age::Newer,
        });
        for entry in entries {
            if entry.position <= self.older_to && has_own_time(&entry.body) {
                self.surely_older_to = entry.position;
            }
        }
    }

    /// Consumes the readable entries of the last read, classifying them with `age_of`.
    pub fn advance(&mut self, entries: &[StoredEntry], age_of: impl Fn(&StoredEntry) -> Age) {
        let Some(probe) = self.probe else {
            // An unreadable entry is as old as those around it.
            self.checked_to = entries
                .last()
                .map(|it| it.position)
                .or(self.requested.first().copied());
            if let Some(newer) = entries.iter().find(|entry| age_of(entry) == Age::Newer) {
                (self.older_to, self.until) = (newer.position.before(), newer.position);
            }
            return;
        };
        let is_fallback = self.requested.first() != Some(&probe);
        let mut is_unknown = false;
        for entry in entries {
            match age_of(entry) {
                Age::Older => {
                    self.older_to = self.older_to.max(entry.position);
                    self.probe = None;
                }
                // Unreadable entries between the probe and this entry count as newer too.
                Age::Newer => {
                    return self.set_upper_bound(match self.probe {
                        Some(_) => probe,
                        None => entry.position,
                    });
                }
                // The following entries decide.
                Age::Unknown => is_unknown = true,
            }
        }
        if is_unknown && is_fallback && self.probe.is_some() {
            // The fallback was inconclusive too. Stop, or the whole log might be read.
            self.set_upper_bound(probe);
        }
    }

    fn set_upper_bound(&mut self, position: Position) {
        self.until = self.until.min(position);
        self.probe = None;
    }
}

/// An entry without a publish time is never older, as in Pulsar.
fn is_older(entry: &[u8], time_ms: u64) -> bool {
    publish_time(entry).is_some_and(|published_ms| published_ms < time_ms)
}

fn has_own_time(entry: &[u8]) -> bool {
    broker_entry_metadata(entry).broker_timestamp.is_some()
        || Chunk::of(entry).is_none_or(|chunk| chunk.is_first())
}

/// An entry's publish time in Unix milliseconds: by the broker's clock if it has recorded that, or
/// else by the producer's.
pub(crate) fn publish_time(entry: &[u8]) -> Option<u64> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let by_producer = || Some(peek(headers.metadata).ok()?.publish_time_ms);
    broker_entry_metadata(entry)
        .broker_timestamp
        .or_else(by_producer)
}
