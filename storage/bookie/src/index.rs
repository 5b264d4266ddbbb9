//! The index from ledger entries to their locations on disk.
//!
//! Entry ids are consecutive, so a ledger is a short list of runs, one per segment it touches. A
//! run's locations are kept in memory (8 bytes each) while its segment is active. After sealing,
//! the index keeps only their offset in the footer. Memory use is about 40 bytes per (ledger,
//! segment) pair, bounded by the data on disk. `sparse` lifts that rule for a cluster's bookie.

mod sparse;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hulse_collections::SegmentedMap;
use hulse_disk_log::{Location, ReadError, Segment, footer};

use crate::usage::Size;

pub(crate) use sparse::Cut;

/// All ledgers.
pub(crate) type Ledgers = SegmentedMap<i64, Ledger>;

/// Where the locations of a run are stored.
#[derive(Debug, Clone)]
pub(crate) enum Locations {
    InMemory(Vec<Location>),
    /// In the footer, at this file offset.
    Footer(u32),
}

/// Consecutive entries in one segment.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) segment: Arc<Segment>,
    pub(crate) first: i64,
    pub(crate) count: u32,
    /// Bytes of the records; an estimate where two segments held the same entries.
    pub(crate) bytes: u32,
    pub(crate) locations: Locations,
}

impl Run {
    pub(crate) fn in_footer(segment: &Arc<Segment>, run: &footer::Run) -> Run {
        Run {
            segment: Arc::clone(segment),
            first: run.first,
            count: run.count,
            bytes: run.bytes,
            locations: Locations::Footer(run.locations_offset),
        }
    }

    /// Up to `count_max` ids from `first`.
    fn range(&self, first: i64, count_max: u32) -> Option<EntryRange> {
        let skip = u32::try_from(first - self.first).ok()?;
        let count = self.count.checked_sub(skip)?.min(count_max);
        let locations = match &self.locations {
            Locations::InMemory(locations) => Locations::InMemory(
                locations
                    .get(skip as usize..(skip + count) as usize)?
                    .to_vec(),
            ),
            Locations::Footer(at) => Locations::Footer(*at),
        };
        Some(EntryRange {
            segment: Arc::clone(&self.segment),
            locations,
            skip,
            count,
        })
    }

    /// One past the last entry.
    fn end(&self) -> i64 {
        self.first.saturating_add(i64::from(self.count))
    }

    /// Splits off up to `count` entries from the front.
    fn take_first(&mut self, count: i64) -> Run {
        let count = u32::try_from(count).unwrap_or(u32::MAX).min(self.count);
        let share = u64::from(self.bytes) * u64::from(count) / u64::from(self.count.max(1));
        let locations = match &mut self.locations {
            Locations::InMemory(locations) => {
                let rest = locations.split_off(locations.len().min(count as usize));
                Locations::InMemory(std::mem::replace(locations, rest))
            }
            Locations::Footer(at) => {
                let first = *at;
                *at += count * footer::LOCATION_BYTES as u32;
                Locations::Footer(first)
            }
        };
        let taken = Run {
            segment: Arc::clone(&self.segment),
            first: self.first,
            count,
            bytes: share as u32,
            locations,
        };
        self.first += i64::from(count);
        self.count -= count;
        self.bytes -= taken.bytes;
        taken
    }
}

/// A ledger's runs, sorted by entry id and non-overlapping. Gaps are caused by corruption.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    runs: Vec<Run>,
    /// Sparse ledgers only: at least the count of the longest run.
    span_max: u32,
}

/// Consecutive entries in one segment, as returned by an index lookup.
#[derive(Debug)]
pub(crate) struct EntryRange {
    pub(crate) segment: Arc<Segment>,
    locations: Locations,
    skip: u32,
    count: u32,
}

impl EntryRange {
    /// Returns the locations, reading the footer if necessary.
    pub(crate) fn locations(self) -> Result<(Arc<Segment>, Vec<Location>), ReadError> {
        let locations = match self.locations {
            Locations::InMemory(locations) => locations,
            Locations::Footer(at) => self.segment.locations(at, self.skip, self.count)?,
        };
        Ok((self.segment, locations))
    }

    /// Issues a read-ahead hint for [`EntryRange::locations`].
    pub(crate) fn read_ahead_locations(&self) {
        if let Locations::Footer(at) = self.locations {
            self.segment.read_ahead_locations(at, self.skip, self.count);
        }
    }
}

impl Ledger {
    /// The highest entry.
    pub(crate) fn last(&self) -> Option<i64> {
        self.runs.last().map(|run| run.end() - 1)
    }

    /// Prefetches the last run into the CPU cache before an append.
    pub(crate) fn prefetch(&self) {
        self.runs
            .last()
            .into_iter()
            .for_each(hulse_collections::prefetch);
    }

    /// The segment that holds the last entry.
    pub(crate) fn last_segment(&self) -> Option<&Segment> {
        self.runs.last().map(|run| &*run.segment)
    }

    /// The average record size in this entry's run (at least 1), and the number of entries from it
    /// to the end of the run.
    pub(crate) fn size_at(&self, entry: i64) -> Option<(u64, u32)> {
        let run = self.run_of(entry)?;
        let entry_bytes = u64::from(run.bytes) / u64::from(run.count.max(1));
        let left = u32::try_from(run.end() - entry).ok()?;
        Some((entry_bytes.max(1), left))
    }

    fn run_of(&self, entry: i64) -> Option<&Run> {
        let at = self.runs.partition_point(|run| run.first <= entry);
        let run = self.runs.get(at.checked_sub(1)?)?;
        (entry < run.end()).then_some(run)
    }

    /// The ledger's size in each segment.
    pub(crate) fn sizes(&self) -> BTreeMap<u64, Size> {
        let mut sizes: BTreeMap<u64, Size> = BTreeMap::new();
        for run in &self.runs {
            *sizes.entry(run.segment.number()).or_default() += Size::from_run(run);
        }
        sizes
    }

    /// Adds the next entry. Returns whether it is the ledger's first in this segment.
    pub(crate) fn append(
        &mut self,
        segment: &Arc<Segment>,
        entry: i64,
        location: Location,
    ) -> bool {
        if let Some(run) = self.runs.last_mut()
            && run.segment.number() == segment.number()
            && run.end() == entry
            && let Locations::InMemory(locations) = &mut run.locations
        {
            locations.push(location);
            run.count += 1;
            run.bytes += location.bytes;
            return false;
        }
        let is_first = self
            .runs
            .iter()
            .all(|run| run.segment.number() != segment.number());
        if self.runs.is_empty() {
            // Most ledgers have one run, but `Vec` would allocate four.
            self.runs.reserve_exact(1);
        }
        self.runs.push(Run {
            segment: Arc::clone(segment),
            first: entry,
            count: 1,
            bytes: location.bytes,
            locations: Locations::InMemory(vec![location]),
        });
        is_first
    }

    /// All runs in these segments, in the order of their entries.
    pub(crate) fn runs_in(&self, segments: &BTreeMap<u64, Arc<Segment>>) -> Vec<(i64, EntryRange)> {
        let within = |run: &&Run| segments.contains_key(&run.segment.number());
        let runs = self.runs.iter().filter(within);
        runs.filter_map(|run| Some((run.first, run.range(run.first, run.count)?)))
            .collect()
    }

    /// Points entries in the `from` segments to the runs in `to`. Entries not covered by `to` keep
    /// their location.
    pub(crate) fn relocate(&mut self, from: &BTreeSet<u64>, to: Vec<Run>) {
        let has_moved = |run: &mut Run| from.contains(&run.segment.number());
        let old: Vec<Run> = self.runs.extract_if(.., has_moved).collect();
        to.into_iter().chain(old).for_each(|run| self.insert(run));
    }

    /// Adds a recovered run. Entries that are already indexed keep their location.
    pub(crate) fn insert(&mut self, mut run: Run) {
        while run.count > 0 {
            let at = self.runs.partition_point(|other| other.first <= run.first);
            let before = at.checked_sub(1).and_then(|at| self.runs.get(at));
            let known = before.map_or(0, |before| before.end() - run.first);
            if known > 0 {
                run.take_first(known);
                continue;
            }
            let free = self.runs.get(at);
            let free = free.map_or(i64::MAX, |after| after.first - run.first);
            self.runs.insert(at, run.take_first(free));
        }
    }

    /// Drops the in-memory locations of a run after its segment was sealed.
    pub(crate) fn use_footer_locations(
        &mut self,
        segment: u64,
        first: i64,
        count: u32,
        locations_offset: u32,
    ) {
        let at = self.runs.partition_point(|run| run.first < first);
        if let Some(run) = self.runs.get_mut(at)
            && run.segment.number() == segment
            && run.first == first
            && run.count == count
        {
            run.locations = Locations::Footer(locations_offset);
        }
    }

    /// Up to `count_max` entries from `first` within one segment. `None` if `first` is not indexed.
    pub(crate) fn find(&self, first: i64, count_max: u32) -> Option<EntryRange> {
        self.run_of(first)?.range(first, count_max)
    }
}

/// The ids and locations of the records in a location list that starts at `first`.
pub(crate) fn without_holes(first: i64, locations: Vec<Location>) -> (Vec<i64>, Vec<Location>) {
    let listed = (first..).zip(locations);
    listed.filter(|(_, at)| *at != Location::HOLE).unzip()
}
