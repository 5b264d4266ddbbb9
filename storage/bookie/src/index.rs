//! Where the entries of ledgers lie.
//!
//! Entry numbers of a ledger are consecutive, so a ledger is a short list of runs, one for each segment it
//! touches. The places of a run are kept in memory while its segment is being written (8 bytes each); after
//! that the segment's footer lists them and the index keeps only where. Memory: about 40 bytes for each pair
//! of ledger and segment, bounded by what is on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hulse_collections::SegmentedMap;
use hulse_disk_log::{Place, ReadFault, Segment};

use crate::usage::Size;

/// All ledgers.
pub(crate) type Ledgers = SegmentedMap<i64, Ledger>;

/// Where the places of a run are.
#[derive(Debug, Clone)]
pub(crate) enum Places {
    Listed(Vec<Place>),
    /// In the footer, from this offset of the file on.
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
    pub(crate) places: Places,
}

impl Run {
    /// One past the last entry.
    fn end(&self) -> i64 {
        self.first.saturating_add(i64::from(self.count))
    }

    /// Takes up to so many entries off its front.
    fn take_first(&mut self, count: i64) -> Run {
        let count = u32::try_from(count).unwrap_or(u32::MAX).min(self.count);
        let share = u64::from(self.bytes) * u64::from(count) / u64::from(self.count.max(1));
        let places = match &mut self.places {
            Places::Listed(places) => {
                let rest = places.split_off(places.len().min(count as usize));
                Places::Listed(std::mem::replace(places, rest))
            }
            Places::Footer(at) => {
                let first = *at;
                *at += count * hulse_disk_log::footer::PLACE_BYTES as u32;
                Places::Footer(first)
            }
        };
        let taken = Run {
            segment: Arc::clone(&self.segment),
            first: self.first,
            count,
            bytes: share as u32,
            places,
        };
        self.first += i64::from(count);
        self.count -= count;
        self.bytes -= taken.bytes;
        taken
    }
}

/// One ledger: runs sorted by entry, without overlap. A gap between runs is what damage left.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    runs: Vec<Run>,
}

/// Some consecutive entries of one segment, found in the index and still to be read.
#[derive(Debug)]
pub(crate) struct Stretch {
    pub(crate) segment: Arc<Segment>,
    places: Places,
    skip: u32,
    count: u32,
}

impl Stretch {
    /// The places; reads the footer if they are there.
    pub(crate) fn places(self) -> Result<(Arc<Segment>, Vec<Place>), ReadFault> {
        let places = match self.places {
            Places::Listed(places) => places,
            Places::Footer(at) => self.segment.places(at, self.skip, self.count)?,
        };
        Ok((self.segment, places))
    }

    /// Tells the disk that [`Stretch::places`] will be called.
    pub(crate) fn will_find_places(&self) {
        if let Places::Footer(at) = self.places {
            self.segment.will_read_places(at, self.skip, self.count);
        }
    }
}

impl Ledger {
    /// The highest entry.
    pub(crate) fn last(&self) -> Option<i64> {
        self.runs.last().map(|run| run.end() - 1)
    }

    /// It will be appended to soon; see [`shelving::prefetch()`].
    pub(crate) fn prefetch(&self) {
        self.runs
            .last()
            .into_iter()
            .for_each(hulse_collections::prefetch);
    }

    /// Where that lies.
    pub(crate) fn last_segment(&self) -> Option<&Segment> {
        self.runs.last().map(|run| &*run.segment)
    }

    /// About how many bytes an entry takes around this one, at least 1, and how many follow in the same run, with it.
    pub(crate) fn size_at(&self, entry: i64) -> Option<(u64, u32)> {
        let run = self.run_of(entry)?;
        let each = u64::from(run.bytes) / u64::from(run.count.max(1));
        let left = u32::try_from(run.end() - entry).ok()?;
        Some((each.max(1), left))
    }

    fn run_of(&self, entry: i64) -> Option<&Run> {
        let at = self.runs.partition_point(|run| run.first <= entry);
        let run = self.runs.get(at.checked_sub(1)?)?;
        (entry < run.end()).then_some(run)
    }

    /// How much of it lies in each segment.
    pub(crate) fn sizes(&self) -> BTreeMap<u64, Size> {
        let mut sizes: BTreeMap<u64, Size> = BTreeMap::new();
        for run in &self.runs {
            *sizes.entry(run.segment.number()).or_default() += Size::of(run);
        }
        sizes
    }

    /// Adds the entry after the last. Says whether it is the ledger's first in this segment.
    pub(crate) fn append(&mut self, segment: &Arc<Segment>, entry: i64, place: Place) -> bool {
        if let Some(run) = self.runs.last_mut()
            && run.segment.number() == segment.number()
            && run.end() == entry
            && let Places::Listed(places) = &mut run.places
        {
            places.push(place);
            run.count += 1;
            run.bytes += place.bytes;
            return false;
        }
        let is_first = self
            .runs
            .iter()
            .all(|run| run.segment.number() != segment.number());
        if self.runs.is_empty() {
            // Most ledgers have one run, and a list would make room for four.
            self.runs.reserve_exact(1);
        }
        self.runs.push(Run {
            segment: Arc::clone(segment),
            first: entry,
            count: 1,
            bytes: place.bytes,
            places: Places::Listed(vec![place]),
        });
        is_first
    }

    /// All runs in these segments, in the order of their entries.
    pub(crate) fn runs_in(&self, segments: &BTreeMap<u64, Arc<Segment>>) -> Vec<(i64, Stretch)> {
        let within = |run: &&Run| segments.contains_key(&run.segment.number());
        let runs = self.runs.iter().filter(within);
        runs.filter_map(|run| Some((run.first, self.find(run.first, run.count)?)))
            .collect()
    }

    /// What lay in these segments lies in the runs given now; the rest of it, if they are not all of it, is where it was.
    pub(crate) fn moved(&mut self, from: &BTreeSet<u64>, to: Vec<Run>) {
        let has_moved = |run: &mut Run| from.contains(&run.segment.number());
        let old: Vec<Run> = self.runs.extract_if(.., has_moved).collect();
        to.into_iter().chain(old).for_each(|run| self.insert(run));
    }

    /// Adds a run that recovery found. Entries that are known already keep their place.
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

    /// The segment was closed: its footer lists the places now.
    pub(crate) fn forget_places(&mut self, segment: u64, first: i64, count: u32, places_at: u32) {
        let at = self.runs.partition_point(|run| run.first < first);
        if let Some(run) = self.runs.get_mut(at)
            && run.segment.number() == segment
            && run.first == first
            && run.count == count
        {
            run.places = Places::Footer(places_at);
        }
    }

    /// Up to `count_max` entries from `first` on that lie in one segment; `None`: it is in no run.
    pub(crate) fn find(&self, first: i64, count_max: u32) -> Option<Stretch> {
        let run = self.run_of(first)?;
        let skip = u32::try_from(first - run.first).ok()?;
        let count = run.count.checked_sub(skip)?.min(count_max);
        let places = match &run.places {
            Places::Listed(places) => {
                Places::Listed(places.get(skip as usize..(skip + count) as usize)?.to_vec())
            }
            Places::Footer(at) => Places::Footer(*at),
        };
        Some(Stretch {
            segment: Arc::clone(&run.segment),
            places,
            skip,
            count,
        })
    }
}
