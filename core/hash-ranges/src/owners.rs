//! The lookup from hash to consumer, performed for every message.

/// Hashes per page of the lookup table.
const PAGE_SIZE: u16 = 256;

/// A selector's assignment, resolved to consumer indexes.
#[derive(Debug, Default)]
pub struct HashOwners {
    /// (first hash, last hash, consumer index), sorted and disjoint.
    ranges: Vec<(i32, i32, usize)>,
    /// For each page, the first range that does not end before it.
    pages: Vec<usize>,
}

impl HashOwners {
    /// `ranges` must be sorted.
    pub fn new(ranges: Vec<(i32, i32, usize)>) -> HashOwners {
        let first = |page: u16| {
            let hash = i32::from(page * PAGE_SIZE);
            ranges.partition_point(|(_, last, _)| *last < hash)
        };
        let pages = (0..=u16::MAX / PAGE_SIZE).map(first).collect();
        HashOwners { ranges, pages }
    }

    /// Index of the consumer that owns a hash.
    pub fn get(&self, hash: u16) -> Option<usize> {
        let from = *self.pages.get(usize::from(hash / PAGE_SIZE))?;
        let hash = i32::from(hash);
        let mut ranges = self.ranges.get(from..)?.iter();
        // Scans at most `PAGE_SIZE` ranges.
        let (first, _, at) = ranges.find(|(_, last, _)| *last >= hash)?;
        (*first <= hash).then_some(*at)
    }

    /// The ranges as they were given.
    pub fn iter(&self) -> impl Iterator<Item = (i32, i32, usize)> {
        self.ranges.iter().copied()
    }
}

#[cfg(test)]
mod tests;
