//! Tracks live data per segment and selects segments for compaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use hulse_disk_log::Segment;
use hulse_disk_log::footer::{self, LOCATION_BYTES, RUN_BYTES, TRAILER_BYTES};
use hulse_disk_log::header::HEADER_BYTES;
use hulse_disk_log::record::ALIGNMENT;

use crate::index::{Ledger, Run};

/// Worst-case footer and padding bytes per entry.
const ENTRY_OVERHEAD_BYTES: u64 = (RUN_BYTES + LOCATION_BYTES) as u64 + ALIGNMENT as u64;
/// A segment is small if it is below the segment size divided by this.
const SMALL_SEGMENT_DIVISOR: u64 = 8;
/// Number of small segments that triggers a merge.
const SMALL_SEGMENTS_MIN: usize = 8;

/// All segments by number.
#[derive(Default)]
pub(crate) struct UsageTable {
    segments: BTreeMap<u64, SegmentUsage>,
}

struct SegmentUsage {
    segment: Arc<Segment>,
    /// Number of ledgers with entries in the segment.
    ledgers: usize,
    live: Size,
    /// Total data written, live or dead. `None` until the segment is sealed.
    written: Option<Size>,
    /// The segment could not be read or copied. It is excluded from compaction, so that reads keep
    /// reporting any damage.
    is_damaged: bool,
    /// Compaction could not open the segment, and skips it until
    /// [`UsageTable::clear_open_failures`].
    open_failed: bool,
    /// The segment may hold unindexed entries, so its file is never removed.
    is_partly_unreadable: bool,
}

/// An entry count and the total size of the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

impl Size {
    pub(crate) fn from_footer(runs: &[footer::Run]) -> Size {
        let mut sum = Size::default();
        for run in runs {
            sum += Size {
                entries: u64::from(run.count),
                bytes: u64::from(run.bytes),
            };
        }
        sum
    }

    pub(crate) fn from_run(run: &Run) -> Size {
        Size {
            entries: u64::from(run.count),
            bytes: u64::from(run.bytes),
        }
    }

    /// An upper bound on the segment space that these entries need.
    fn space_needed(self) -> u64 {
        self.bytes + self.entries * ENTRY_OVERHEAD_BYTES
    }
}

impl std::ops::AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        self.entries += other.entries;
        self.bytes += other.bytes;
    }
}

impl std::ops::SubAssign for Size {
    fn sub_assign(&mut self, other: Size) {
        self.entries = self.entries.saturating_sub(other.entries);
        self.bytes = self.bytes.saturating_sub(other.bytes);
    }
}

impl UsageTable {
    /// Adds a segment with no live data yet. `written` is `None` for an unsealed segment.
    pub(crate) fn insert(&mut self, segment: Arc<Segment>, written: Option<Size>) {
        let number = segment.number();
        self.segments.entry(number).or_insert(SegmentUsage {
            segment,
            ledgers: 0,
            live: Size::default(),
            written,
            is_damaged: false,
            open_failed: false,
            is_partly_unreadable: false,
        });
    }

    pub(crate) fn record_entry(
        &mut self,
        segment: &Arc<Segment>,
        bytes: u32,
        is_ledgers_first: bool,
    ) {
        self.insert(Arc::clone(segment), None);
        if let Some(usage) = self.segments.get_mut(&segment.number()) {
            usage.ledgers += usize::from(is_ledgers_first);
            usage.live += Size {
                entries: 1,
                bytes: u64::from(bytes),
            };
        }
    }

    pub(crate) fn mark_sealed(&mut self, number: u64, written: Size) {
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.written = Some(written);
        }
    }

    /// Replaces a segment's live data with the sizes of its ledgers.
    pub(crate) fn set_live(&mut self, number: u64, sizes: impl Iterator<Item = Size>) {
        if let Some(usage) = self.segments.get_mut(&number) {
            (usage.ledgers, usage.live) = (0, Size::default());
            for size in sizes {
                usage.ledgers += 1;
                usage.live += size;
            }
        }
    }

    /// A poisoned segment has no footer, so its live size serves as its written size.
    pub(crate) fn mark_poisoned(&mut self, segment: Arc<Segment>) {
        let number = segment.number();
        self.insert(segment, None);
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.written = Some(usage.live);
        }
    }

    /// Adds a ledger to the usage of its segments.
    pub(crate) fn add_ledger(&mut self, ledger: &Ledger) {
        for (number, size) in ledger.sizes() {
            if let Some(usage) = self.segments.get_mut(&number) {
                usage.ledgers += 1;
                usage.live += size;
            }
        }
    }

    /// Subtracts a ledger from the usage of its segments and returns their numbers.
    pub(crate) fn remove_ledger(&mut self, ledger: &Ledger) -> Vec<u64> {
        let sizes = ledger.sizes();
        for (number, size) in &sizes {
            if let Some(usage) = self.segments.get_mut(number) {
                usage.ledgers = usage.ledgers.saturating_sub(1);
                usage.live -= *size;
            }
        }
        sizes.into_keys().collect()
    }

    /// Removes and returns a segment if it is sealed and unused.
    pub(crate) fn take_unused(&mut self, number: u64) -> Option<Arc<Segment>> {
        let usage = self.segments.get(&number)?;
        if usage.written.is_none() || usage.ledgers > 0 || usage.is_partly_unreadable {
            return None;
        }
        Some(self.segments.remove(&number)?.segment)
    }

    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.segments.keys().copied().collect()
    }

    pub(crate) fn mark_partly_unreadable(&mut self, number: u64) {
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.is_partly_unreadable = true;
            usage.is_damaged = true;
        }
    }

    /// Excludes a segment from compaction.
    pub(crate) fn mark_damaged(&mut self, number: u64) {
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.is_damaged = true;
        }
    }

    /// Returns whether this is the first segment that failed to open.
    pub(crate) fn mark_open_failed(&mut self, number: u64) -> bool {
        let is_first = !self.segments.values().any(|usage| usage.open_failed);
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.open_failed = true;
        }
        is_first
    }

    /// Makes segments that failed to open eligible for compaction again.
    pub(crate) fn clear_open_failures(&mut self) {
        for usage in self.segments.values_mut() {
            usage.open_failed = false;
        }
    }

    /// Selects segments to compact into one of `segment_bytes`. Empty if no compaction is needed.
    ///
    /// Files may use twice the live size, with a tenth of that allowed for headers, footers and
    /// slack. Beyond that, the emptiest segments are selected first, and only if at least half
    /// dead, so no more is rewritten than is reclaimed. A segment written with a larger segment
    /// size is compacted in parts. Small segments, left by compactions and restarts, are merged
    /// once there are enough. A poisoned segment has top priority.
    pub(crate) fn compaction_candidates(&self, segment_bytes: u32) -> BTreeMap<u64, Arc<Segment>> {
        let closed = || {
            let can_be_read = |usage: &&SegmentUsage| !usage.is_damaged && !usage.open_failed;
            let usages = self.segments.values().filter(can_be_read);
            usages.filter_map(|usage| Some((usage.written?, usage)))
        };
        if let Some((_, usage)) = closed().find(|(_, usage)| usage.segment.is_poisoned()) {
            return select_fitting(std::iter::once(usage), segment_bytes);
        }
        let written: u64 = closed().map(|(written, _)| written.bytes).sum();
        let live: u64 = closed().map(|(_, usage)| usage.live.bytes).sum();
        if written * 10 > live * 18 {
            let half_dead =
                |(written, usage): &(Size, &SegmentUsage)| usage.live.bytes * 2 <= written.bytes;
            let mut emptiest: Vec<_> = closed().filter(half_dead).collect();
            emptiest.sort_by_key(|(written, usage)| usage.live.bytes * 1024 / written.bytes.max(1));
            return select_fitting(emptiest.into_iter().map(|(_, usage)| usage), segment_bytes);
        }
        let small = closed().filter(|(written, _)| {
            written.space_needed() < u64::from(segment_bytes) / SMALL_SEGMENT_DIVISOR
        });
        let small: Vec<&SegmentUsage> = small.map(|(_, usage)| usage).collect();
        if small.len() < SMALL_SEGMENTS_MIN {
            return BTreeMap::new();
        }
        select_fitting(small.into_iter(), segment_bytes)
    }
}

/// Greedily selects segments whose live data fits into one segment. If the first is too large, it
/// is selected alone and compacted in several passes.
fn select_fitting<'a>(
    usages: impl Iterator<Item = &'a SegmentUsage>,
    segment_bytes: u32,
) -> BTreeMap<u64, Arc<Segment>> {
    let capacity = u64::from(segment_bytes - HEADER_BYTES) - TRAILER_BYTES as u64;
    let mut remaining = capacity;
    let mut chosen = BTreeMap::new();
    for usage in usages {
        let needed = usage.live.space_needed();
        let is_oversized = needed > capacity && chosen.is_empty();
        if needed <= remaining || is_oversized {
            remaining = remaining.saturating_sub(needed);
            chosen.insert(usage.segment.number(), Arc::clone(&usage.segment));
        }
        if is_oversized {
            break;
        }
    }
    chosen
}
