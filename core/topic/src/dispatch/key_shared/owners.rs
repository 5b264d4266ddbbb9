//! Which consumer has a slot: asked for every message.

/// Slots that are found together.
const PAGE_SIZE: u16 = 256;

/// What an assignment comes to, with consumers as their indexes.
#[derive(Debug, Default)]
pub(crate) struct HashOwners {
    /// First slot, last slot, index of the consumer; in order and apart from each other.
    ranges: Vec<(i32, i32, usize)>,
    /// For each page of slots the first span that does not end before it.
    pages: Vec<usize>,
}

impl HashOwners {
    /// `spans`: in order.
    pub fn new(ranges: Vec<(i32, i32, usize)>) -> HashOwners {
        let first = |page: u16| {
            let hash = i32::from(page * PAGE_SIZE);
            ranges.partition_point(|(_, last, _)| *last < hash)
        };
        let pages = (0..=u16::MAX / PAGE_SIZE).map(first).collect();
        HashOwners { ranges, pages }
    }

    /// The index of the consumer that has a slot.
    pub fn get(&self, hash: u16) -> Option<usize> {
        let from = *self.pages.get(usize::from(hash / PAGE_SIZE))?;
        let hash = i32::from(hash);
        let mut ranges = self.ranges.get(from..)?.iter();
        // No more than a page has slots.
        let (first, _, at) = ranges.find(|(_, last, _)| *last >= hash)?;
        (*first <= hash).then_some(*at)
    }

    pub fn iter(&self) -> impl Iterator<Item = (i32, i32, usize)> {
        self.ranges.iter().copied()
    }
}

#[cfg(test)]
#[path = "owners_tests.rs"]
mod tests;
