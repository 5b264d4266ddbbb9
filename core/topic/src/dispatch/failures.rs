//! The failed deliveries of a subscription that has a delivery limit or a backoff.
//!
//! Limits and backoffs must last over an unload and a crash. So the cursor has a property
//! `hulse.failed.LEDGER.ENTRY` for each message, with its count in the lower 20 bits and the Unix
//! milliseconds of its latest failure above them.

use super::policy::RetryPolicy;
use hulse_cursor::Cursor;
use hulse_events::CursorProperty;
use hulse_model::{Instant, Now, Position, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// Further failures are only in memory until earlier messages are acknowledged and they fail again. Each
/// takes about 35 bytes in every snapshot of the cursor.
const STORED_MAX: usize = 10_000;

const PREFIX: &str = CursorProperty::Failed.key();
const COUNT_BITS: u32 = 20;
const COUNT_MAX: u32 = (1 << COUNT_BITS) - 1;

#[derive(Debug)]
struct Failure {
    count: u32,
    /// `None` once an operator has released the message. That is stored as 0.
    at: Option<WallTime>,
    /// Computed once, so that a clock that is set back cannot prolong the backoff.
    backoff_ends: Option<Instant>,
    /// Not stored: the last attempt is moved at once.
    consumer: Option<String>,
    is_stored: bool,
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    by_message: BTreeMap<Position, Failure>,
    stored_count: usize,
    is_loaded: bool,
    /// The cursor has a count that must be on disk before its message is delivered again.
    has_new_count: bool,
}

fn key_of(Position { ledger, entry }: Position) -> String {
    format!("{PREFIX}{ledger}.{entry}")
}

fn position_of(key: &str) -> Option<Position> {
    let (ledger, entry) = key.strip_prefix(PREFIX)?.split_once('.')?;
    Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
}

impl Failure {
    fn store(&self, position: Position, cursor: &mut Cursor) {
        let at_ms = self.at.map_or(0, |at| at.0);
        let value = (at_ms << COUNT_BITS) | u64::from(self.count.min(COUNT_MAX));
        cursor.set_property(&key_of(position), Some(value.cast_signed()));
    }

    fn release(&mut self, position: Position, cursor: &mut Cursor) {
        self.at = None;
        self.backoff_ends = None;
        if self.is_stored {
            self.store(position, cursor);
        }
    }
}

impl Failures {
    /// Reads the cursor's properties, once. Removes those of messages that are gone, and returns the
    /// counts of the others.
    pub fn load(
        &mut self,
        cursor: &mut Cursor,
        exists: impl Fn(Position) -> bool,
    ) -> Vec<(Position, u32)> {
        if std::mem::replace(&mut self.is_loaded, true) {
            return Vec::new();
        }
        let properties = cursor.properties().iter();
        let stored = Vec::from_iter(
            properties.filter_map(|(key, value)| Some((position_of(key)?, value.cast_unsigned()))),
        );
        let mut counts = Vec::new();
        for (position, value) in stored {
            let count = value as u32 & COUNT_MAX;
            if self.by_message.contains_key(&position) {
                continue;
            }
            if count == 0 || cursor.is_acked(position) || !exists(position) {
                cursor.set_property(&key_of(position), None);
                continue;
            }
            let failure = Failure {
                count,
                at: Some(WallTime(value >> COUNT_BITS)).filter(|at| at.0 > 0),
                backoff_ends: None,
                consumer: None,
                is_stored: true,
            };
            self.by_message.insert(position, failure);
            self.stored_count += 1;
            counts.push((position, count));
        }
        counts
    }

    /// Records the failure with this number.
    pub fn add(
        &mut self,
        position: Position,
        count: u32,
        consumer: Option<String>,
        now: WallTime,
        cursor: &mut Cursor,
    ) {
        let earlier = self.by_message.get(&position);
        let was_stored = earlier.is_some_and(|failure| failure.is_stored);
        let failure = Failure {
            count,
            at: Some(now),
            backoff_ends: None,
            consumer,
            is_stored: was_stored || self.stored_count < STORED_MAX,
        };
        if failure.is_stored {
            failure.store(position, cursor);
            self.stored_count += usize::from(!was_stored);
            self.has_new_count = true;
        }
        self.by_message.insert(position, failure);
    }

    /// Call when a message is acknowledged.
    pub fn remove(&mut self, position: Position, cursor: &mut Cursor) {
        let removed = self.by_message.remove(&position);
        if removed.is_some_and(|failure| failure.is_stored) {
            cursor.set_property(&key_of(position), None);
            self.stored_count -= 1;
        }
    }

    /// Forgets all, also those that have not been loaded.
    pub fn clear(&mut self, cursor: &mut Cursor) {
        let keys = cursor.properties().keys();
        for key in Vec::from_iter(keys.filter(|key| key.starts_with(PREFIX)).cloned()) {
            cursor.set_property(&key, None);
        }
        *self = Failures::default();
    }

    /// When a message's backoff ends, if that is still to come.
    pub fn backoff_end(
        &mut self,
        position: Position,
        policy: &RetryPolicy,
        now: Now,
    ) -> Option<Instant> {
        let failure = self.by_message.get_mut(&position)?;
        let failed_at = failure.at?;
        let ends = *failure.backoff_ends.get_or_insert_with(|| {
            let elapsed = Duration::from_millis(now.wall.0.saturating_sub(failed_at.0));
            let left = policy.backoff_for(failure.count).saturating_sub(elapsed);
            now.instant.after(left)
        });
        (ends > now.instant).then_some(ends)
    }

    /// Call when the policy has changed. Each backoff is then what the new one says, from its failure on.
    pub fn forget_backoff_ends(&mut self) {
        for failure in self.by_message.values_mut() {
            failure.backoff_ends = None;
        }
    }

    /// Ends the backoff of one message, or of all.
    pub fn release(&mut self, only: Option<Position>, cursor: &mut Cursor) {
        let range = only.map_or(Position::EARLIEST..=Position::LATEST, |one| one..=one);
        for (position, failure) in self.by_message.range_mut(range) {
            failure.release(*position, cursor);
        }
    }

    pub fn last_consumer(&self, position: Position) -> Option<&str> {
        self.by_message.get(&position)?.consumer.as_deref()
    }

    /// Whether a count has been put into the cursor since the last call.
    pub fn take_new_count(&mut self) -> bool {
        std::mem::take(&mut self.has_new_count)
    }
}
