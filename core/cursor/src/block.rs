//! A bitmap of 4096 consecutive entry ids, used where run-length encoding would need many runs.

/// Entry ids per block. Blocks start at multiples of this value.
pub(crate) const BLOCK: i64 = 4096;
const WORDS: usize = 64;

/// A bitmap indexed by offset from the block's first entry id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    count: u64,
    words: [u64; WORDS],
}

impl Block {
    pub fn empty() -> Box<Block> {
        Box::new(Block {
            count: 0,
            words: [0; WORDS],
        })
    }

    pub fn words(&self) -> &[u64] {
        &self.words
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn contains(&self, at: usize) -> bool {
        self.words
            .get(at / 64)
            .is_some_and(|word| word & (1 << (at % 64)) != 0)
    }

    /// Sets `first..=last` and returns the number of newly set bits.
    pub fn insert(&mut self, first: usize, last: usize) -> u64 {
        if first == last {
            return self.insert_one(first);
        }
        let mut added = 0;
        for (word, mask) in self.masked(first, last) {
            added += u64::from((mask & !*word).count_ones());
            *word |= mask;
        }
        self.count += added;
        added
    }

    fn insert_one(&mut self, at: usize) -> u64 {
        let added = u64::from(!self.contains(at));
        self.words[at / 64] |= 1 << (at % 64);
        self.count += added;
        added
    }

    /// Sets every bit that is set in `other`.
    pub fn merge(&mut self, other: &Block) {
        self.count = 0;
        for (word, more) in self.words.iter_mut().zip(&other.words) {
            *word |= more;
            self.count += u64::from(word.count_ones());
        }
    }

    /// The lowest offset at or after `from` that is clear in both blocks.
    pub fn next_absent_in_both(&self, other: &Block, from: usize) -> Option<usize> {
        let words = self.words.iter().zip(&other.words).enumerate();
        words.skip(from / 64).find_map(|(index, (one, other))| {
            let passed = match index == from / 64 {
                true => !(u64::MAX << (from % 64)),
                false => 0,
            };
            let free = !(one | other | passed);
            (free != 0).then(|| index * 64 + free.trailing_zeros() as usize)
        })
    }

    /// Clears `first..=last` and returns the number of bits that were set.
    pub fn remove(&mut self, first: usize, last: usize) -> u64 {
        // The mark-delete position clears a block step by step, each time from its start.
        let Some(first) = self.next_present(first).filter(|first| *first <= last) else {
            return 0;
        };
        let mut removed = 0;
        for (word, mask) in self.masked(first, last) {
            removed += u64::from((mask & *word).count_ones());
            *word &= !mask;
        }
        self.count -= removed;
        removed
    }

    /// The lowest set offset at or after `from`.
    pub fn next_present(&self, from: usize) -> Option<usize> {
        self.next(from, |word| word)
    }

    /// The lowest clear offset at or after `from`.
    pub fn next_absent(&self, from: usize) -> Option<usize> {
        self.next(from, |word| !word)
    }

    /// The runs of set bits, in order.
    pub fn runs(&self) -> impl Iterator<Item = (usize, usize)> + '_ {
        let mut from = 0;
        std::iter::from_fn(move || {
            let first = self.next_present(from)?;
            from = self.next_absent(first).unwrap_or(WORDS * 64);
            Some((first, from - 1))
        })
    }

    fn next(&self, from: usize, transform: impl Fn(u64) -> u64) -> Option<usize> {
        let mut index = from / 64;
        let mut found = transform(*self.words.get(index)?) & (u64::MAX << (from % 64));
        while found == 0 {
            index += 1;
            found = transform(*self.words.get(index)?);
        }
        Some(index * 64 + found.trailing_zeros() as usize)
    }

    /// The words covering `first..=last`, each with the mask of its bits in that range.
    fn masked(&mut self, first: usize, last: usize) -> impl Iterator<Item = (&mut u64, u64)> {
        let (from, to) = (first / 64, last / 64);
        let words = self.words.get_mut(from..=to).unwrap_or_default();
        words.iter_mut().enumerate().map(move |(index, word)| {
            let low = if index == 0 {
                u64::MAX << (first % 64)
            } else {
                u64::MAX
            };
            let high = if from + index == to {
                u64::MAX >> (63 - last % 64)
            } else {
                u64::MAX
            };
            (word, low & high)
        })
    }
}
