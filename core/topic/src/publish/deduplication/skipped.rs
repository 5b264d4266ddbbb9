//! The sequence ids that a Go producer has skipped, and may still send.
//!
//! That client numbers a single message in its caller's goroutine, and a batch when it begins. Each goes
//! out when it is ready, so a higher id can overtake a lower one:
//!
//! ```text
//! two goroutines                   0  2  1
//! a delayed message amid a batch   0  3  [1 2]
//! ```
//!
//! A producer's highest id would make duplicates of the late ones. So the topic keeps the lower ids that no
//! single message has had. Batches keep their order among themselves, and state only their first id.
//!
//! Like the claims of transactions, this is derived from the stored entries alone.

use super::claims::IdUse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The most ranges of a topic, besides one for each producer. The lowest are then forgotten.
const RANGES_MAX: usize = 4096;

/// What is known of the order of an entry's id among those of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdOrder {
    /// Its library sends ids in order, or it takes ids that an abort has freed. It skips none.
    Rising,
    /// A batch. Later batches have higher ids, but single messages may have lower ones.
    Batch,
    /// A single or chunked message. Any later entry may have a lower id.
    Single,
}

#[derive(Debug)]
struct Skipped {
    /// Disjoint and in order.
    ranges: Vec<RangeInclusive<i64>>,
    /// The id of the latest batch.
    last_batch: Option<i64>,
}

impl Skipped {
    fn index_of(&self, id: i64) -> Option<usize> {
        let index = self.ranges.partition_point(|range| *range.end() < id);
        self.ranges.get(index)?.contains(&id).then_some(index)
    }

    /// Adds ids that are above all others.
    fn push(&mut self, ids: RangeInclusive<i64>) {
        match self.ranges.last_mut() {
            Some(last) if *last.end() == *ids.start() - 1 => *last = *last.start()..=*ids.end(),
            _ => self.ranges.push(ids),
        }
    }

    fn remove(&mut self, id: i64) {
        let Some(index) = self.index_of(id) else {
            return;
        };
        let (start, end) = self.ranges[index].clone().into_inner();
        let before = (start < id).then(|| start..=id - 1);
        let after = (id < end).then(|| id + 1..=end);
        self.ranges
            .splice(index..=index, before.into_iter().chain(after));
    }
}

/// The skipped ids of each producer name that has any.
#[derive(Debug, Default)]
pub(super) struct SkippedIds {
    by_name: BTreeMap<Arc<str>, Skipped>,
    ranges: usize,
}

impl SkippedIds {
    /// Whether no stored entry can have been this send. Its producer's `highest` stored id is -1 without any.
    pub fn is_unused(&self, send: &IdUse, highest: i64) -> bool {
        if send.first > highest {
            return true;
        }
        let Some(skipped) = self.by_name.get(&send.name) else {
            return false;
        };
        let fits_batches = match send.order {
            IdOrder::Rising => false,
            IdOrder::Batch => Some(send.first) > skipped.last_batch,
            IdOrder::Single => Some(send.first) != skipped.last_batch,
        };
        fits_batches && skipped.index_of(send.first).is_some()
    }

    /// Records a stored entry, before which its producer's highest id was `highest`.
    pub fn record(&mut self, stored: &IdUse, highest: i64) {
        let last_skipped = match stored.order {
            IdOrder::Rising => highest,
            // A batch's own id stays, so that a producer of nothing but batches has one range.
            IdOrder::Batch => stored.first,
            IdOrder::Single => stored.first.saturating_sub(1),
        };
        let skips_ids = highest < last_skipped;
        if skips_ids && !self.by_name.contains_key(&stored.name) {
            let skipped = Skipped {
                ranges: Vec::new(),
                last_batch: None,
            };
            self.by_name.insert(Arc::clone(&stored.name), skipped);
        }
        let Some(skipped) = self.by_name.get_mut(&stored.name) else {
            return;
        };
        self.ranges -= skipped.ranges.len();
        if skips_ids {
            skipped.push(highest + 1..=last_skipped);
        }
        if stored.order == IdOrder::Batch {
            skipped.last_batch = skipped.last_batch.max(Some(stored.first));
        } else {
            skipped.remove(stored.first);
        }
        self.ranges += skipped.ranges.len();

        if skipped.ranges.is_empty() {
            self.by_name.remove(&stored.name);
        }
        if self.ranges > RANGES_MAX + self.by_name.len() {
            self.forget_lowest();
        }
    }

    /// Forgets the lower half of the ranges of the producer that has the most.
    fn forget_lowest(&mut self) {
        let all = self.by_name.values_mut();
        if let Some(skipped) = all.max_by_key(|skipped| skipped.ranges.len()) {
            let half = skipped.ranges.len() / 2;
            skipped.ranges.drain(..half);
            self.ranges -= half;
        }
    }

    pub fn forget(&mut self, name: &str) {
        if let Some(skipped) = self.by_name.remove(name) {
            self.ranges -= skipped.ranges.len();
        }
    }

    pub fn retain_producers(&mut self, is_known: impl Fn(&str) -> bool) {
        for (_, skipped) in self.by_name.extract_if(.., |name, _| !is_known(name)) {
            self.ranges -= skipped.ranges.len();
        }
    }

    /// The stored form for each name: the id of its latest batch or -1, then the ends of each range.
    pub fn to_numbers(&self) -> impl Iterator<Item = (&str, Vec<i64>)> {
        self.by_name.iter().map(|(name, skipped)| {
            let mut numbers = vec![skipped.last_batch.unwrap_or(-1)];
            for range in &skipped.ranges {
                numbers.extend([range.start(), range.end()]);
            }
            (&**name, numbers)
        })
    }

    /// Takes one of those. Returns `None` if it is malformed.
    pub fn restore(&mut self, name: &str, numbers: &[i64]) -> Option<()> {
        let (&last_batch, ends) = numbers.split_first()?;
        let (pairs, []) = ends.as_chunks() else {
            return None;
        };
        if pairs.is_empty() || !ends.is_sorted() {
            return None;
        }
        self.forget(name);
        self.ranges += pairs.len();
        let skipped = Skipped {
            ranges: pairs.iter().map(|&[start, end]| start..=end).collect(),
            last_batch: (last_batch >= 0).then_some(last_batch),
        };
        self.by_name.insert(name.into(), skipped);
        Some(())
    }
}

#[cfg(test)]
mod tests;
