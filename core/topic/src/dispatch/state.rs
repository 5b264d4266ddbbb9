//! Creation, accessors and timers of a dispatcher.

use super::Dispatcher;
use super::chunks::ChunkOwners;
use super::chunks::messages::ChunkedMessages;
use super::consumer::Consumer;
use super::consumer_list::ConsumerList;
use super::delayed::DelayedTracker;
use super::reader::Reader;
use super::replay::ReplayQueue;
use super::retries::Retries;
use super::shared::RoundRobin;
use super::single_active::ActiveConsumer;
use super::stats::SubscriptionTotals;
use crate::TopicSettings;
use crate::context::Context;
use crate::rate_limiter::RateLimiter;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::replication::remote_of_cursor;
use hulse_events::{Rate, SubscriptionType};
use hulse_model::{Instant, Position};
use std::sync::Arc;

impl Dispatcher {
    pub fn new(name: Arc<str>, cursor: Cursor, rate: Rate) -> Dispatcher {
        Dispatcher {
            is_replicator: remote_of_cursor(&name).is_some(),
            name,
            reader: Reader::at(cursor.mark_delete()),
            retries: Retries::from_cursor(&cursor),
            cursor,
            kind: None,
            compacted: None,
            consumers: ConsumerList::default(),
            replay: ReplayQueue::default(),
            passed: Default::default(),
            round_robin: RoundRobin::default(),
            chunks: ChunkOwners::default(),
            chunked_messages: ChunkedMessages::default(),
            delayed: DelayedTracker::default(),
            filtering: None,
            snapshots: None,
            active: ActiveConsumer::default(),
            key_shared: None,
            unacked: 0,
            unacked_limit_reached: false,
            unacked_share: None,
            totals: SubscriptionTotals::default(),
            throttle: RateLimiter::new(rate),
            throttled_until: None,
        }
    }

    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// For saving the cursor, changing its properties and seeking. Acks go through [`Self::ack`].
    pub fn cursor_mut(&mut self) -> &mut Cursor {
        &mut self.cursor
    }

    pub fn kind(&self) -> Option<SubscriptionType> {
        self.kind
    }

    pub fn consumers(&self) -> &[Consumer] {
        &self.consumers
    }

    pub fn delayed(&self) -> &DelayedTracker {
        &self.delayed
    }

    pub fn delayed_mut(&mut self) -> &mut DelayedTracker {
        &mut self.delayed
    }

    pub fn totals(&self) -> &SubscriptionTotals {
        &self.totals
    }

    /// Delivered, unacknowledged messages (Shared and Key_Shared).
    pub fn unacked(&self) -> u64 {
        self.unacked
    }

    /// The first entry that has been read and waits for permits.
    pub fn first_buffered(&self) -> Option<Position> {
        self.reader.buffer.front().map(|entry| entry.position)
    }

    #[cfg(test)]
    pub fn redelivery_count(&self, position: Position) -> u32 {
        self.replay.redelivery_count(position)
    }

    /// Whether Key_Shared consumers are connected.
    pub fn is_key_shared(&self) -> bool {
        self.key_shared.is_some()
    }

    /// Moves the cursor past deleted ledgers.
    pub fn clamp(&mut self, entry_ranges: &EntryRanges, settings: &TopicSettings) {
        let before = self.cursor.mark_delete();
        self.cursor.clamp(entry_ranges);
        if self.cursor.mark_delete() != before {
            self.resume_from(before);
            self.release_to_mark_delete(settings);
        }
    }

    /// Like [`Self::rewind`], and also forgets redelivery counts, retries and filter results.
    pub fn restart_after_seek(&mut self) {
        if let Some(retries) = &mut self.retries {
            retries.reset();
        }
        self.rewind();
        self.replay.clear_counts();
        if let Some(filtering) = &mut self.filtering {
            filtering.clear_rejected();
        }
    }

    /// Whether pending acks are tracked per consumer (Shared and Key_Shared).
    pub fn is_individual_ack_mode(&self) -> bool {
        matches!(
            self.kind,
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared)
        )
    }

    pub fn is_single_active(&self) -> bool {
        matches!(
            self.kind,
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover)
        )
    }

    /// Restarts delivery after the mark-delete position. Shared and Key_Shared subscriptions rewind
    /// only without consumers, so no pending ack is delivered twice.
    pub fn rewind(&mut self) {
        self.reader.rewind(self.cursor.mark_delete());
        self.rewind_compacted();
        self.replay.clear_positions();
        self.passed = Default::default();
        if let Some(retries) = &mut self.retries {
            retries.rewind();
        }
        if let Some(keys) = &mut self.key_shared {
            keys.waiting.clear();
        }
        self.chunks.clear();
        let retries = self.retries.as_ref();
        let is_transferring =
            |position| retries.is_some_and(|retries| retries.is_transferring(position));
        // Per-message chunk state survives a rewind, like the redelivery counts of its entries.
        let counts = |position| self.replay.redelivery_count(position) > 0;
        self.chunked_messages
            .retain(|position| is_transferring(position) || counts(position));
        self.delayed.clear();
        if let Some(filtering) = &mut self.filtering {
            filtering.rewind();
        }
    }

    /// Applies changed dispatch rates, unacked limits and entry filters.
    pub fn apply_settings(&mut self, settings: &TopicSettings) {
        self.throttle
            .set_rate(settings.dispatch_rate_of(&self.name));
        self.throttled_until = None;
        self.apply_unacked_limits(settings);
        self.invalidate_filter_result();
    }

    /// Handles expired deadlines. May be called early.
    pub fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        self.activate_if_due(ctx);
        self.notify_active_state_if_due(ctx);
        if self.reader.retry_at.is_some_and(|at| at <= ctx.now.instant) {
            self.reader.retry_at = None;
        }
        if self.throttled_until.is_some_and(|at| at <= ctx.now.instant) {
            self.throttled_until = None;
        }
        self.delayed.handle_timeout(ctx.now.instant);
        self.release_due_backoffs(ctx.now.instant);
        if let Some(filtering) = &mut self.filtering {
            filtering.handle_timeout();
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.active.starts_at,
            self.active.notify_at,
            self.reader.retry_at,
            self.throttled_until,
            self.delayed.deadline,
            self.delayed.read_retry_at(),
            self.retries
                .as_ref()
                .and_then(|retries| retries.next_deadline()),
            self.filtering
                .as_ref()
                .and_then(|filtering| filtering.yield_until),
        ])
    }
}
