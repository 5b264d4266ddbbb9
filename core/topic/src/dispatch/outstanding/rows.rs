//! An ordered map from positions, for keys that are mostly neighbours.
//!
//! Neighbours share a page, so the tree that is searched for each delivery and each ack is small.

use hulse_collections::SmallMap;
use hulse_model::Position;
use smallvec::SmallVec;
use std::cmp::Ordering;

/// The positions of a page: one for each bit of [`Page::present`].
const PAGE_ENTRIES: i64 = u64::BITS as i64;

#[derive(Debug)]
pub(super) struct Rows<T> {
    /// By their lowest possible position. None is empty.
    pages: SmallMap<Position, Page<T>>,
}

#[derive(Debug)]
struct Page<T> {
    /// A bit for each position that has a row.
    present: u64,
    /// In the order of the bits. The first is inline, so a lone row needs no allocation.
    rows: SmallVec<T, 1>,
}

/// Where a position belongs.
struct Place {
    page: Position,
    bit: u64,
}

impl Place {
    fn of(position: Position) -> Place {
        let offset = position.entry.rem_euclid(PAGE_ENTRIES);
        Place {
            page: Position::new(position.ledger, position.entry - offset),
            bit: 1 << offset,
        }
    }
}

impl<T> Page<T> {
    fn has(&self, bit: u64) -> bool {
        self.present & bit != 0
    }

    /// The index that the row of this bit has, or would have.
    fn index_of(&self, bit: u64) -> usize {
        (self.present & (bit - 1)).count_ones() as usize
    }

    fn iter(&self, start: Position) -> impl Iterator<Item = (Position, &T)> {
        let mut remaining = self.present;
        self.rows.iter().map(move |row| {
            let offset = remaining.trailing_zeros();
            remaining &= !(1 << offset);
            let position = Position::new(start.ledger, start.entry + i64::from(offset));
            (position, row)
        })
    }
}

impl<T> Default for Rows<T> {
    fn default() -> Rows<T> {
        Rows {
            pages: SmallMap::default(),
        }
    }
}

impl<T> Rows<T> {
    pub fn get(&self, position: Position) -> Option<&T> {
        let place = Place::of(position);
        let page = self.page(place.page)?;
        page.has(place.bit)
            .then(|| &page.rows[page.index_of(place.bit)])
    }

    pub fn insert(&mut self, position: Position, row: T) -> Option<T> {
        let place = Place::of(position);
        let Some(page) = self.page_mut(place.page) else {
            let page = Page {
                present: place.bit,
                rows: SmallVec::from([row]),
            };
            self.pages.insert(place.page, page);
            return None;
        };
        let index = page.index_of(place.bit);
        if page.has(place.bit) {
            return Some(std::mem::replace(&mut page.rows[index], row));
        }
        page.present |= place.bit;
        page.rows.insert(index, row);
        None
    }

    pub fn remove(&mut self, position: Position) -> Option<T> {
        let place = Place::of(position);
        let page = self.pages.get_mut(&place.page)?;
        if !page.has(place.bit) {
            return None;
        }
        let row = page.rows.remove(page.index_of(place.bit));
        page.present &= !place.bit;
        if page.rows.is_empty() {
            self.pages.remove(&place.page);
        } else if page.rows.len() <= page.rows.capacity() / 4 {
            // One message that is never acknowledged must not keep the memory of its neighbours.
            page.rows.shrink_to_fit();
        }
        Some(row)
    }

    /// New messages are on the last page or after it, which takes no search.
    fn page(&self, start: Position) -> Option<&Page<T>> {
        let (last, page) = self.pages.last_key_value()?;
        match start.cmp(last) {
            Ordering::Less => self.pages.get(&start),
            Ordering::Equal => Some(page),
            Ordering::Greater => None,
        }
    }

    fn page_mut(&mut self, start: Position) -> Option<&mut Page<T>> {
        let (last, _) = self.pages.last_key_value()?;
        match start.cmp(last) {
            Ordering::Less => self.pages.get_mut(&start),
            Ordering::Equal => self.pages.last_mut(),
            Ordering::Greater => None,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (Position, &T)> {
        self.pages
            .iter()
            .flat_map(|(start, page)| page.iter(*start))
    }
}

#[cfg(test)]
mod tests;
