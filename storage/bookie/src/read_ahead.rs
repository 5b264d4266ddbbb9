//! Read-ahead for scattered entries.
//!
//! Entries of a ledger written alongside many others are far apart on disk. A device fetches a
//! hundred such ranges almost as fast as one if all are requested up front.

use std::sync::Arc;

use hulse_disk_log::{Location, Segment};

use crate::index::{EntryRange, Ledger};
use crate::read::BookieReader;

/// Maximum segment ranges per read-ahead.
const RANGES_MAX: usize = 64;
/// Maximum entries per read-ahead.
const ENTRIES_MAX: u32 = 1024;

impl Ledger {
    /// Estimates the ranges that a read of `bytes_max` bytes from `first` will touch.
    fn read_ahead_ranges(&self, first: i64, last: i64, bytes_max: usize) -> Vec<EntryRange> {
        let mut ranges = Vec::new();
        let (mut next, mut entries_left) = (first, ENTRIES_MAX);
        let mut bytes_left = bytes_max as u64;
        while next <= last && ranges.len() < RANGES_MAX {
            let Some((entry_bytes, left_in_run)) = self.size_at(next) else {
                break;
            };
            let wanted = u32::try_from((last - next).saturating_add(1)).unwrap_or(u32::MAX);
            let wanted = wanted
                .min(left_in_run)
                .min(entries_left)
                .min(u32::try_from(bytes_left / entry_bytes + 1).unwrap_or(u32::MAX));
            let Some(range) = self.find(next, wanted) else {
                break;
            };
            ranges.push(range);
            next += i64::from(wanted);
            entries_left -= wanted;
            match bytes_left.checked_sub(u64::from(wanted) * entry_bytes) {
                Some(left) if left > 0 && entries_left > 0 => bytes_left = left,
                _ => break,
            }
        }
        ranges
    }
}

impl BookieReader {
    /// Issues read-ahead hints if the read needs more than one disk access. Errors are left for the
    /// read to report.
    pub(crate) fn read_ahead(&self, ledger: i64, first: i64, last: i64, bytes_max: usize) {
        let ranges = match self.index.read().get(&ledger) {
            Some(found) => found.read_ahead_ranges(first, last, bytes_max),
            None => return,
        };
        if ranges.len() > 1 {
            ranges.iter().for_each(EntryRange::read_ahead_locations);
        }
        let located = ranges
            .into_iter()
            .filter_map(|range| range.locations().ok());
        let located: Vec<(Arc<Segment>, Vec<Location>)> = located.collect();
        let is_single_read = |locations: &[Location]| Segment::span_count(locations) <= 1;
        if let [(_, locations)] = located.as_slice()
            && is_single_read(locations)
        {
            return;
        }
        for (segment, locations) in &located {
            segment.read_ahead(locations);
        }
    }
}
