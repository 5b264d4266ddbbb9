//! Entries of a ledger that was written among many others lie far apart. A disk brings a hundred such pieces in little more
//! time than one, if it hears of all of them before anybody waits for the first.

use std::sync::Arc;

use hulse_disk_log::{Place, Segment};

use crate::index::{Ledger, Stretch};
use crate::read::BookieReader;

/// Pieces in different segments that are announced at once.
const STRETCHES_MAX: usize = 64;
/// Entries that are announced at once.
const ENTRIES_MAX: u32 = 1024;

impl Ledger {
    /// What a read of so many bytes from `first` on will touch, by estimate; nothing if that is one piece.
    fn ahead(&self, first: i64, last: i64, bytes_max: usize) -> Vec<Stretch> {
        let mut ahead = Vec::new();
        let (mut next, mut entries_left) = (first, ENTRIES_MAX);
        let mut bytes_left = bytes_max as u64;
        while next <= last && ahead.len() < STRETCHES_MAX {
            let Some((each, left_in_run)) = self.size_at(next) else {
                break;
            };
            let wanted = u32::try_from((last - next).saturating_add(1)).unwrap_or(u32::MAX);
            let wanted = wanted
                .min(left_in_run)
                .min(entries_left)
                .min(u32::try_from(bytes_left / each + 1).unwrap_or(u32::MAX));
            let Some(stretch) = self.find(next, wanted) else {
                break;
            };
            ahead.push(stretch);
            next += i64::from(wanted);
            entries_left -= wanted;
            match bytes_left.checked_sub(u64::from(wanted) * each) {
                Some(left) if left > 0 && entries_left > 0 => bytes_left = left,
                _ => break,
            }
        }
        ahead
    }
}

impl BookieReader {
    /// Tells the disk of everything that a read will want, if that lies in several pieces. What cannot be told is found out
    /// by the read.
    pub(crate) fn announce(&self, ledger: i64, first: i64, last: i64, bytes_max: usize) {
        let ahead = match self.shelf.read().get(&ledger) {
            Some(found) => found.ahead(first, last, bytes_max),
            None => return,
        };
        if ahead.len() > 1 {
            ahead.iter().for_each(Stretch::will_find_places);
        }
        let placed = ahead
            .into_iter()
            .filter_map(|stretch| stretch.places().ok());
        let placed: Vec<(Arc<Segment>, Vec<Place>)> = placed.collect();
        let is_one_piece = |places: &[Place]| Segment::pieces(places) <= 1;
        if let [(_, places)] = placed.as_slice()
            && is_one_piece(places)
        {
            return;
        }
        for (segment, places) in &placed {
            segment.will_read(places);
        }
    }
}
