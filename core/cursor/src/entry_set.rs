//! A set of entry ids of one ledger, with no limit on size or holes. It stores runs, and bitmaps
//! where runs would be numerous. Lookups are logarithmic in the number of runs and blocks.

use std::collections::BTreeMap;

use crate::block::{BLOCK, Block};

/// A block becomes a bitmap when more runs than this start in it. At this point both take about the
/// same memory.
const RUNS_PER_BLOCK_MAX: usize = 32;

/// A run or bitmap, starting at its key in the map.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Node {
    /// All ids up to and including this one.
    Run(i64),
    /// A block that is neither empty nor full.
    Bits(Box<Block>),
}

/// A borrowed view of one node, for encoding.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part<'a> {
    /// All of `first..=last`.
    Run { first: i64, last: i64 },
    /// A bitmap that starts at `base`.
    Bits { base: i64, block: &'a Block },
}

/// A set of non-negative entry ids of one ledger.
#[derive(Clone, Debug, Default)]
pub struct EntrySet {
    /// Keyed by first id. Nodes do not overlap. A run may be adjacent to a block, but not to
    /// another run.
    nodes: BTreeMap<i64, Node>,
    count: u64,
}

impl PartialEq for EntrySet {
    /// Compares contents regardless of representation.
    fn eq(&self, other: &EntrySet) -> bool {
        self.count == other.count && self.runs().eq(other.runs())
    }
}

impl Eq for EntrySet {}

impl EntrySet {
    /// The number of ids in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Whether the set contains the id.
    #[must_use]
    pub fn contains(&self, entry: i64) -> bool {
        match self.node_at(entry) {
            Some((_, Node::Run(_))) => true,
            Some((start, Node::Bits(block))) => block.contains(offset(start, entry)),
            None => false,
        }
    }

    /// The lowest id at or after `from` that is not in the set.
    #[must_use]
    pub fn next_absent(&self, mut from: i64) -> i64 {
        // At most four iterations: no block is full, so the longest sequence is bitmap, run,
        // bitmap.
        while let Some((start, node)) = self.node_at(from) {
            match node {
                Node::Run(last) => from = last + 1,
                Node::Bits(block) => match block.next_absent(offset(start, from)) {
                    Some(at) => return start + at as i64,
                    None => from = start + BLOCK,
                },
            }
        }
        from
    }

    /// The lowest id at or after `from` that is in the set.
    #[must_use]
    pub fn next_present(&self, from: i64) -> Option<i64> {
        match self.node_at(from) {
            Some((_, Node::Run(_))) => return Some(from),
            Some((start, Node::Bits(block))) => {
                if let Some(at) = block.next_present(offset(start, from)) {
                    return Some(start + at as i64);
                }
            }
            None => {}
        }
        let (start, node) = self.nodes.range(from..).find(|(start, _)| **start > from)?;
        match node {
            Node::Run(_) => Some(*start),
            Node::Bits(block) => block.next_present(0).map(|at| start + at as i64),
        }
    }

    /// Inserts `first..=last` and returns the number of new ids.
    pub fn insert(&mut self, first: i64, last: i64) -> u64 {
        let before = self.count;
        let mut from = first;
        while from <= last {
            let to = match self.bits_at(from) {
                Some(start) => self.insert_bits(start, from, last.min(start + BLOCK - 1)),
                None => {
                    let end = self.next_bits(from, last).map_or(last, |start| start - 1);
                    self.insert_run(from, end)
                }
            };
            from = to + 1;
        }
        self.count - before
    }

    /// Inserts `base + i` for every set bit `i` of `word`.
    pub fn insert_word(&mut self, base: i64, mut word: u64) {
        while word != 0 {
            let low = word.trailing_zeros();
            let ones = (word >> low).trailing_ones();
            self.insert(base + i64::from(low), base + i64::from(low + ones - 1));
            word &= u64::MAX.checked_shl(low + ones).unwrap_or(0);
        }
    }

    /// Removes all ids at or before `up_to` and returns their number.
    pub fn remove_to(&mut self, up_to: i64) -> u64 {
        let before = self.count;
        while let Some(mut node) = self.nodes.first_entry() {
            count_step();
            let first = *node.key();
            if first > up_to {
                break;
            }
            match node.get_mut() {
                Node::Run(last) => {
                    let last = *last;
                    node.remove();
                    self.count -= length(first, last.min(up_to));
                    if last > up_to {
                        self.nodes.insert(up_to + 1, Node::Run(last));
                        break;
                    }
                }
                Node::Bits(block) => {
                    self.count -= block.remove(0, offset(first, up_to.min(first + BLOCK - 1)));
                    if block.count() > 0 {
                        break;
                    }
                    node.remove();
                }
            }
        }
        before - self.count
    }

    /// Removes all ids at or after `from` and returns their number.
    pub fn remove_from(&mut self, from: i64) -> u64 {
        let before = self.count;
        while let Some(mut node) = self.nodes.last_entry() {
            let first = *node.key();
            let left = match node.get_mut() {
                Node::Run(last) => {
                    if *last < from {
                        break;
                    }
                    self.count -= length(first.max(from), *last);
                    *last = from - 1;
                    first < from
                }
                Node::Bits(block) => {
                    if first + BLOCK <= from {
                        break;
                    }
                    self.count -=
                        block.remove(offset(first, from.max(first)), offset(0, BLOCK - 1));
                    block.count() > 0
                }
            };
            if left {
                break;
            }
            node.remove();
        }
        before - self.count
    }

    /// The runs as `(first, last)`, in order. They neither overlap nor touch.
    pub fn runs(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        let mut from = 0;
        std::iter::from_fn(move || {
            let first = self.next_present(from)?;
            from = self.next_absent(first);
            Some((first, from - 1))
        })
    }

    /// The stored runs and bitmaps, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        self.nodes.iter().map(part)
    }

    /// Like `parts`, starting with the part that covers or follows `entry`.
    pub(crate) fn parts_from(&self, entry: i64) -> impl Iterator<Item = Part<'_>> {
        let from = self.node_at(entry).map_or(entry, |(start, _)| start);
        self.nodes.range(from..).map(part)
    }

    /// The bitmap covering `entry`, if any, and its first id.
    pub(crate) fn bits_of(&self, entry: i64) -> Option<(i64, &Block)> {
        match self.node_at(entry) {
            Some((start, Node::Bits(block))) => Some((start, block)),
            _ => None,
        }
    }

    /// Inserts all ids of another set's block.
    pub(crate) fn merge_block(&mut self, base: i64, other: &Block) {
        let Some(Node::Bits(block)) = self.nodes.get_mut(&base) else {
            for (first, last) in other.runs() {
                self.insert(base + first as i64, base + last as i64);
            }
            return;
        };
        let before = block.count();
        block.merge(other);
        self.count += block.count() - before;
        if block.count() == BLOCK.unsigned_abs() {
            self.nodes.remove(&base);
            self.count -= BLOCK.unsigned_abs();
            self.insert_run(base, base + BLOCK - 1);
        }
    }

    /// The node covering `entry` and its first id.
    fn node_at(&self, entry: i64) -> Option<(i64, &Node)> {
        count_step();
        // Most acks and reads are at the end, which is found without a search.
        let (start, node) = match self.nodes.last_key_value()? {
            (start, node) if *start <= entry => (start, node),
            _ => self.nodes.range(..=entry).next_back()?,
        };
        let last = match node {
            Node::Run(last) => *last,
            Node::Bits(_) => start + BLOCK - 1,
        };
        (entry <= last).then_some((*start, node))
    }

    /// The first id of the bitmap covering `entry`, if any.
    fn bits_at(&self, entry: i64) -> Option<i64> {
        match self.node_at(entry) {
            Some((start, Node::Bits(_))) => Some(start),
            _ => None,
        }
    }

    /// The first id of the first bitmap that starts in `from..=last`.
    fn next_bits(&self, from: i64, last: i64) -> Option<i64> {
        // The scan is amortized: the runs it skips are about to be merged into the new run.
        let mut after = self.nodes.range(from..=last);
        after.find_map(|(start, node)| matches!(node, Node::Bits(_)).then_some(*start))
    }

    /// Inserts `from..=to`, which must be within the bitmap at `start`. Returns `to`.
    fn insert_bits(&mut self, start: i64, from: i64, to: i64) -> i64 {
        if let Some(Node::Bits(block)) = self.nodes.get_mut(&start) {
            self.count += block.insert(offset(start, from), offset(start, to));
            let full = BLOCK.unsigned_abs();
            if block.count() == full {
                self.nodes.remove(&start);
                self.count -= full;
                self.insert_run(start, start + BLOCK - 1);
            }
        }
        to
    }

    /// Inserts `from..=to`, which must not overlap a bitmap. Returns `to`.
    fn insert_run(&mut self, from: i64, to: i64) -> i64 {
        let (mut low, mut high, mut known) = (from, to, 0);
        if let Some(Node::Run(last)) = self.nodes.get(&(to + 1)) {
            high = *last;
            self.nodes.remove(&(to + 1));
        }
        while let Some((&first, Node::Run(last))) = self.nodes.range(..=to).next_back() {
            let last = *last;
            if last < from - 1 {
                break;
            }
            count_step();
            known += length(first.max(from), last.min(to));
            (low, high) = (low.min(first), high.max(last));
            self.nodes.remove(&first);
        }
        self.count += length(from, to) - known;
        self.nodes.insert(low, Node::Run(high));
        if low == from {
            self.convert_to_bitmap_if_dense(from - from % BLOCK);
        }
        to
    }

    /// Converts a block to a bitmap if too many runs start in it.
    fn convert_to_bitmap_if_dense(&mut self, start: i64) {
        let end = start + BLOCK - 1;
        if self
            .nodes
            .range(start..=end)
            .take(RUNS_PER_BLOCK_MAX + 1)
            .count()
            <= RUNS_PER_BLOCK_MAX
        {
            return;
        }
        let mut block = Block::empty();
        if let Some((_, Node::Run(last))) = self.nodes.range_mut(..start).next_back()
            && *last >= start
        {
            // This run ends inside the block, because other runs start there.
            block.insert(0, offset(start, *last));
            *last = start - 1;
        }
        while let Some((&first, Node::Run(last))) = self.nodes.range(start..=end).next() {
            count_step();
            let last = *last;
            block.insert(offset(start, first), offset(start, last.min(end)));
            self.nodes.remove(&first);
            if last > end {
                self.nodes.insert(end + 1, Node::Run(last));
            }
        }
        self.nodes.insert(start, Node::Bits(block));
    }
}

fn part<'a>((first, node): (&i64, &'a Node)) -> Part<'a> {
    match node {
        Node::Run(last) => Part::Run {
            first: *first,
            last: *last,
        },
        Node::Bits(block) => Part::Bits {
            base: *first,
            block,
        },
    }
}

/// The offset of `entry` in the block that begins at `start`.
fn offset(start: i64, entry: i64) -> usize {
    // Invariant: callers only pass ids inside the block.
    assert!(
        (0..BLOCK).contains(&(entry - start)),
        "entry {entry} is not in the block that begins at {start}"
    );
    (entry - start) as usize
}

/// The length of `first..=last`, or 0 if the range is empty.
fn length(first: i64, last: i64) -> u64 {
    (last - first + 1).max(0).unsigned_abs()
}

/// Counts one node visit. Tests measure visits instead of time.
fn count_step() {
    #[cfg(test)]
    steps::add();
}

#[cfg(test)]
pub(crate) mod steps {
    use std::cell::Cell;

    thread_local!(static STEPS: Cell<u64> = const { Cell::new(0) });

    pub(crate) fn add() {
        STEPS.with(|steps| steps.set(steps.get() + 1));
    }

    /// Returns the number of nodes that `action` visits.
    pub(crate) fn count(action: impl FnOnce()) -> u64 {
        let before = STEPS.with(Cell::get);
        action();
        STEPS.with(Cell::get) - before
    }
}

#[cfg(test)]
mod tests;
