//! The replay queue and redelivery counts. Key_Shared subscriptions use the queue only for entries
//! whose hash is unknown.

use super::Dispatcher;
use hulse_collections::SmallQueue;
use hulse_events::StoredEntry;
use hulse_model::{Instant, Position};
use std::collections::BTreeMap;

/// Positions to redeliver. Bounded by the unacknowledged deliveries.
#[derive(Debug, Default)]
pub(crate) struct ReplayQueue {
    /// Not read again yet, with the size of each entry.
    waiting: BTreeMap<Position, u32>,
    /// Re-read entries waiting for permits. At most one read's worth.
    pub buffer: SmallQueue<StoredEntry>,
    /// Redelivery counts, kept in memory until the entry is acknowledged.
    counts: BTreeMap<Position, u32>,
}

impl ReplayQueue {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.buffer.is_empty()
    }

    /// Whether any entry still has to be re-read.
    pub fn has_unread(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn first_unread(&self) -> Option<Position> {
        self.waiting.first_key_value().map(|(first, _)| *first)
    }

    /// Whether this entry still has to be re-read.
    pub fn is_unread(&self, position: Position) -> bool {
        self.waiting.contains_key(&position)
    }

    pub fn len(&self) -> usize {
        self.waiting.len() + self.buffer.len()
    }

    /// Whether an entry before `position` is queued.
    pub fn has_before(&self, position: Position) -> bool {
        let mut unread = self.waiting.range(..position);
        unread.next().is_some() || self.buffer.iter().any(|entry| entry.position < position)
    }

    /// Number of unacknowledged entries with a redelivery count.
    pub fn counts(&self) -> usize {
        self.counts.len()
    }

    pub fn add(&mut self, position: Position, bytes: u32) {
        self.waiting.insert(position, bytes);
    }

    /// An explicit redelivery request counts; a consumer disconnect does not.
    pub fn increment_redelivery_count(&mut self, position: Position) {
        let count = self.counts.entry(position).or_default();
        *count = count.saturating_add(1);
    }

    pub fn redelivery_count(&self, position: Position) -> u32 {
        self.counts.get(&position).copied().unwrap_or(0)
    }

    /// The first unread positions within both limits, but at least one if there is any.
    pub fn first(&self, entries_max: usize, bytes_max: u64) -> Vec<Position> {
        let mut bytes_left = bytes_max;
        let mut first = Vec::new();
        for (position, bytes) in &self.waiting {
            let bytes = u64::from(*bytes);
            if !first.is_empty() && (first.len() >= entries_max || bytes > bytes_left) {
                break;
            }
            bytes_left = bytes_left.saturating_sub(bytes);
            first.push(*position);
        }
        first
    }

    /// Removes a position that has been re-read.
    pub fn remove_unread(&mut self, position: Position) {
        self.waiting.remove(&position);
    }

    pub fn on_acked(&mut self, position: Position) {
        self.waiting.remove(&position);
        self.counts.remove(&position);
    }

    /// Removes positions and counts up to `mark_delete`.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        remove_up_to(&mut self.waiting, mark_delete);
        remove_up_to(&mut self.counts, mark_delete);
    }

    /// Empties the queue but keeps the counts, because the same entries will be read again in
    /// order.
    pub fn clear_positions(&mut self) {
        self.waiting.clear();
        self.buffer.clear();
    }

    pub fn clear_counts(&mut self) {
        self.counts.clear();
    }

    /// Whether this entry waits to be delivered again.
    pub fn contains(&self, position: Position) -> bool {
        self.waiting.contains_key(&position)
            || self.buffer.iter().any(|entry| entry.position == position)
    }
}

/// The cost is proportional to the number of entries removed.
fn remove_up_to(entries: &mut BTreeMap<Position, u32>, mark_delete: Position) {
    while let Some(first) = entries.first_entry()
        && *first.key() <= mark_delete
    {
        first.remove();
    }
}

impl Dispatcher {
    /// Redelivers the given pending acks of a Shared or Key_Shared consumer, or all of them if
    /// `positions` is empty.
    pub(crate) fn redeliver_pending(
        &mut self,
        at: usize,
        positions: &[Position],
        settings: &crate::TopicSettings,
        now: Instant,
    ) {
        let Some(consumer) = self.consumers.get(at) else {
            return;
        };
        let requested: Vec<Position> = match positions {
            [] => consumer.pending_acks.keys().copied().collect(),
            named => {
                let held = named.iter().copied();
                let held = held.filter(|position| consumer.pending_acks.contains_key(position));
                self.chunked_messages.with_siblings(held.collect())
            }
        };
        let mut released = Vec::new();
        for position in requested {
            if let Some(pending) = self.release_pending_ack(at, position) {
                self.replay.increment_redelivery_count(position);
                let count = self.replay.redelivery_count(position);
                self.chunked_messages.record_redelivery(position, count);
                released.push((position, pending));
            }
        }
        for (position, pending) in released {
            self.retry(position, pending, now);
        }
        self.maybe_unblock(at, settings);
    }
}
