//! The index of a cluster's bookie, whose entry ids have gaps, arrive in any order and repeat.
//!
//! Runs are sorted by their first id, but have holes and may overlap. Every record stays live until
//! its ledger is deleted, and any intact copy of an entry answers a read.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use hulse_disk_log::{Location, Segment, footer};

use super::{EntryRange, Ledger, Locations, Run};

/// A longer gap starts a new run in memory. The footer has its own rule.
const HOLES_MAX: usize = 16;

/// Where a compaction's output became full, in a ledger's runs in the source segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cut {
    /// The number of runs that were copied whole.
    pub(crate) runs: usize,
    /// The first id of the next run that was not copied.
    pub(crate) next: i64,
}

impl Ledger {
    /// Adds a record of the active segment.
    pub(crate) fn put(&mut self, segment: &Arc<Segment>, entry: i64, location: Location) {
        let at = self.runs.partition_point(|run| run.first <= entry);
        if let Some(run) = self.runs[..at].last_mut()
            && let Locations::InMemory(locations) = &mut run.locations
            && run.segment.number() == segment.number()
            && let Ok(position) = usize::try_from(entry - run.first)
            && position <= locations.len() + HOLES_MAX
        {
            if position >= locations.len() {
                locations.resize(position + 1, Location::HOLE);
            }
            let replaced = std::mem::replace(&mut locations[position], location);
            run.bytes = run.bytes - replaced.bytes + location.bytes;
            run.count = locations.len() as u32;
            self.span_max = self.span_max.max(run.count);
            return;
        }
        self.insert_overlapping(Run {
            segment: Arc::clone(segment),
            first: entry,
            count: 1,
            bytes: location.bytes,
            locations: Locations::InMemory(vec![location]),
        });
    }

    /// Adds a run, whatever else covers its ids.
    pub(crate) fn insert_overlapping(&mut self, run: Run) {
        let at = self.runs.partition_point(|other| other.first <= run.first);
        self.span_max = self.span_max.max(run.count);
        self.runs.insert(at, run);
    }

    /// Replaces the runs in a segment that was just sealed with those of its footer.
    pub(crate) fn use_footer_runs(&mut self, segment: &Arc<Segment>, listed: &[footer::Run]) {
        self.runs.retain(|run| {
            matches!(run.locations, Locations::Footer(_))
                || run.segment.number() != segment.number()
        });
        for run in listed {
            self.insert_overlapping(Run::in_footer(segment, run));
        }
    }

    /// Replaces the runs in the `from` segments, up to `cut`, with `to`.
    pub(crate) fn replace_runs(&mut self, from: &BTreeSet<u64>, to: Vec<Run>, cut: Option<Cut>) {
        let has_moved = |run: &mut Run| from.contains(&run.segment.number());
        let old: Vec<Run> = self.runs.extract_if(.., has_moved).collect();
        let copied = cut.map_or(usize::MAX, |cut| cut.runs);
        let mut kept: Vec<Run> = old.into_iter().skip(copied).collect();
        if let Some((run, cut)) = kept.first_mut().zip(cut) {
            run.take_first(cut.next - run.first);
        }
        for run in to.into_iter().chain(kept) {
            self.insert_overlapping(run);
        }
    }

    /// Up to `count_max` ids from `entry` in each run that spans it, the newest segment first.
    pub(crate) fn copies(&self, entry: i64, count_max: u32) -> Vec<EntryRange> {
        let at = self.runs.partition_point(|run| run.first <= entry);
        let near = |run: &&Run| run.first.saturating_add(self.span_max.into()) > entry;
        let runs = self.runs[..at].iter().rev().take_while(near);
        let mut copies: Vec<EntryRange> = runs
            .filter(|run| entry < run.end())
            .filter_map(|run| run.range(entry, count_max))
            .collect();
        copies.sort_by_key(|range| Reverse(range.segment.number()));
        copies
    }

    /// Whether a run starts at this id.
    pub(crate) fn has_run_at(&self, entry: i64) -> bool {
        let found = self.runs.binary_search_by_key(&entry, |run| run.first);
        found.is_ok()
    }

    /// The highest id, since a run never ends in a hole.
    pub(crate) fn highest(&self) -> Option<i64> {
        let start = self.runs.last()?.first;
        let near = |run: &&Run| run.first.saturating_add(self.span_max.into()) > start;
        let runs = self.runs.iter().rev().take_while(near);
        runs.map(|run| run.end() - 1).max()
    }

    /// Every run, with its first id.
    pub(crate) fn ranges(&self) -> Vec<(i64, EntryRange)> {
        let whole = |run: &Run| Some((run.first, run.range(run.first, run.count)?));
        self.runs.iter().filter_map(whole).collect()
    }
}
