//! What each segment is still needed for, and which are worth writing again.

use std::collections::BTreeMap;
use std::sync::Arc;

use hulse_disk_log::Segment;
use hulse_disk_log::footer::{self, PLACE_BYTES, RUN_BYTES, TRAILER_BYTES};
use hulse_disk_log::header::HEADER_BYTES;
use hulse_disk_log::record::ALIGNMENT;

use crate::index::{Ledger, Run};

/// Bytes beside its record that an entry may cost in a segment.
const ENTRY_COST: u64 = (RUN_BYTES + PLACE_BYTES) as u64 + ALIGNMENT as u64;
/// A segment that is smaller than this part of a full one is a small one.
const SMALL_PART: u64 = 8;
/// So many small ones are made into one.
const SMALL_ONES: usize = 8;

/// All segments by number.
#[derive(Default)]
pub(crate) struct Usages {
    segments: BTreeMap<u64, Usage>,
}

/// One segment.
struct Usage {
    segment: Arc<Segment>,
    /// Ledgers that have entries in it.
    ledgers: usize,
    live: Size,
    /// Everything that was written to it, dead or alive; `None` while it is written.
    written: Option<Size>,
    /// Something in it could not be read: it stays as it is, so that whoever asks for that hears of it. Or written again.
    is_damaged: bool,
    /// It could not be opened when it was to be written again: not before [`Usages::may_open_again`].
    is_unopened: bool,
    /// More may lie in it than is known: its file stays, whoever needs it.
    is_partly_unread: bool,
}

/// Entries and the bytes of their records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

impl Size {
    pub(crate) fn of_footer(runs: &[footer::Run]) -> Size {
        let mut sum = Size::default();
        for run in runs {
            sum += Size {
                entries: u64::from(run.count),
                bytes: u64::from(run.bytes),
            };
        }
        sum
    }

    pub(crate) fn of(run: &Run) -> Size {
        Size {
            entries: u64::from(run.count),
            bytes: u64::from(run.bytes),
        }
    }

    /// The room that these entries may need in a segment.
    fn room(self) -> u64 {
        self.bytes + self.entries * ENTRY_COST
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

impl Usages {
    /// A segment that nobody needs yet. `written`: what is in it; `None` while it is written.
    pub(crate) fn insert(&mut self, segment: Arc<Segment>, written: Option<Size>) {
        let number = segment.number();
        self.segments.entry(number).or_insert(Usage {
            segment,
            ledgers: 0,
            live: Size::default(),
            written,
            is_damaged: false,
            is_unopened: false,
            is_partly_unread: false,
        });
    }

    /// An entry was stored.
    pub(crate) fn stored(&mut self, segment: &Arc<Segment>, bytes: u32, is_ledgers_first: bool) {
        self.insert(Arc::clone(segment), None);
        if let Some(usage) = self.segments.get_mut(&segment.number()) {
            usage.ledgers += usize::from(is_ledgers_first);
            usage.live += Size {
                entries: 1,
                bytes: u64::from(bytes),
            };
        }
    }

    /// It takes no more entries.
    pub(crate) fn sealed(&mut self, number: u64, written: Size) {
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.written = Some(written);
        }
    }

    /// It takes no more entries, and no footer says what was written to it.
    pub(crate) fn poisoned(&mut self, segment: Arc<Segment>) {
        let number = segment.number();
        self.insert(segment, None);
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.written = Some(usage.live);
        }
    }

    /// A ledger lies in its segments.
    pub(crate) fn claim(&mut self, ledger: &Ledger) {
        for (number, size) in ledger.sizes() {
            if let Some(usage) = self.segments.get_mut(&number) {
                usage.ledgers += 1;
                usage.live += size;
            }
        }
    }

    /// A ledger lies there no more; returns its segments.
    pub(crate) fn release(&mut self, ledger: &Ledger) -> Vec<u64> {
        let sizes = ledger.sizes();
        for (number, size) in &sizes {
            if let Some(usage) = self.segments.get_mut(number) {
                usage.ledgers = usage.ledgers.saturating_sub(1);
                usage.live -= *size;
            }
        }
        sizes.into_keys().collect()
    }

    /// Takes out a segment that is closed and that nobody needs.
    pub(crate) fn take_unused(&mut self, number: u64) -> Option<Arc<Segment>> {
        let usage = self.segments.get(&number)?;
        if usage.written.is_none() || usage.ledgers > 0 || usage.is_partly_unread {
            return None;
        }
        Some(self.segments.remove(&number)?.segment)
    }

    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.segments.keys().copied().collect()
    }

    /// The disk could not read all of it at the start.
    pub(crate) fn partly_unread(&mut self, number: u64) {
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.is_partly_unread = true;
            usage.is_damaged = true;
        }
    }

    /// It is not to be written again.
    pub(crate) fn damaged(&mut self, number: u64) {
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.is_damaged = true;
        }
    }

    /// It cannot be opened now. Says whether it is the first one of which that is said.
    pub(crate) fn unopened(&mut self, number: u64) -> bool {
        let is_first = !self.segments.values().any(|usage| usage.is_unopened);
        if let Some(usage) = self.segments.get_mut(&number) {
            usage.is_unopened = true;
        }
        is_first
    }

    /// Time has passed: those that could not be opened are tried again.
    pub(crate) fn may_open_again(&mut self) {
        for usage in self.segments.values_mut() {
            usage.is_unopened = false;
        }
    }

    /// Segments whose survivors are to be written into one of `segment_bytes`; empty: there is nothing to do.
    ///
    /// The files may take twice what lives in them, with a tenth of that for heads, footers and what is not full. Beyond that the emptiest go first, and only those that are at least
    /// half dead: so no more is written again than has died. One of a time when segments were larger goes in parts. Small segments, such as survivors of many, and what each
    /// start leaves behind, are put together when there are enough of them. A poisoned one goes before all others.
    pub(crate) fn worth_rewriting(&self, segment_bytes: u32) -> BTreeMap<u64, Arc<Segment>> {
        let closed = || {
            let can_be_read = |usage: &&Usage| !usage.is_damaged && !usage.is_unopened;
            let usages = self.segments.values().filter(can_be_read);
            usages.filter_map(|usage| Some((usage.written?, usage)))
        };
        if let Some((_, usage)) = closed().find(|(_, usage)| usage.segment.is_poisoned()) {
            return fitting(std::iter::once(usage), segment_bytes);
        }
        let written: u64 = closed().map(|(written, _)| written.bytes).sum();
        let live: u64 = closed().map(|(_, usage)| usage.live.bytes).sum();
        if written * 10 > live * 18 {
            let half_dead =
                |(written, usage): &(Size, &Usage)| usage.live.bytes * 2 <= written.bytes;
            let mut emptiest: Vec<_> = closed().filter(half_dead).collect();
            emptiest.sort_by_key(|(written, usage)| usage.live.bytes * 1024 / written.bytes.max(1));
            return fitting(emptiest.into_iter().map(|(_, usage)| usage), segment_bytes);
        }
        let small =
            closed().filter(|(written, _)| written.room() < u64::from(segment_bytes) / SMALL_PART);
        let small: Vec<&Usage> = small.map(|(_, usage)| usage).collect();
        if small.len() < SMALL_ONES {
            return BTreeMap::new();
        }
        fitting(small.into_iter(), segment_bytes)
    }
}

/// As many of them, the first ones before others, as fit into one segment. If the first fits into none, it goes alone: its
/// survivors take several.
fn fitting<'a>(
    usages: impl Iterator<Item = &'a Usage>,
    segment_bytes: u32,
) -> BTreeMap<u64, Arc<Segment>> {
    let whole = u64::from(segment_bytes - HEADER_BYTES) - TRAILER_BYTES as u64;
    let mut room = whole;
    let mut chosen = BTreeMap::new();
    for usage in usages {
        let needed = usage.live.room();
        let goes_alone = needed > whole && chosen.is_empty();
        if needed <= room || goes_alone {
            room = room.saturating_sub(needed);
            chosen.insert(usage.segment.number(), Arc::clone(&usage.segment));
        }
        if goes_alone {
            break;
        }
    }
    chosen
}
