//! Keeping the index: what comes into it, what becomes a bucket, and letting go of what nobody needs.

use super::bucket::PendingBucket;
use super::encoding::BucketEncoder;
use super::entry::DelayedEntry;
use super::{DelayedIndex, MutableBucket};
use crate::Topic;
use crate::context::Context;
use crate::subscription::Subscription;
use bytes::Bytes;
use hulse_cursor::PositionSet;
use hulse_events::log::{BucketId, SavedBucket};
use hulse_events::{LogError, LogRequest};
use hulse_model::{Instant, Position};
use std::time::Duration;

/// A bucket that could not be written is tried again after so long.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Fewer entries are not looked through for those that everybody has acknowledged.
const PRUNE_THRESHOLD_MIN: usize = if cfg!(test) { 5 } else { 1000 };

impl Topic {
    /// The log is open, and these are on disk.
    pub(crate) fn restore_delayed_index(&mut self, saved: Vec<SavedBucket>, ctx: &mut Context<'_>) {
        self.delayed_index = None;
        if saved.is_empty() {
            return;
        }
        let (delayed_index, undecodable) = DelayedIndex::restore(saved);
        self.delayed_index = Some(Box::new(delayed_index));
        if !undecodable.is_empty() {
            ctx.report(format!(
                "{}: {} buckets of delayed messages cannot be understood; the messages are read again",
                self.name,
                undecodable.len()
            ));
            ctx.send_log_request(LogRequest::DeleteBuckets {
                buckets: undecodable,
            });
        }
    }

    /// Up to which time subscriptions may ask now, or were given what they asked for: the clock may have been ahead. Where
    /// nobody consumes, that counts no more: they begin anew.
    pub(crate) fn update_delivery_cutoff(&mut self, ctx: &mut Context<'_>) {
        if self.consumers.is_empty() {
            ctx.shared.delivered_until = 0;
        }
        self.delivery_cutoff = self.settings.delivery_cutoff(ctx.now.wall);
        self.polled_until = self.delivery_cutoff.max(ctx.shared.delivered_until);
    }

    /// An entry is stored that names a time. Where nobody would wait for it, nothing is noted.
    pub(crate) fn index_delayed_entry(&mut self, due_ms: u64, position: Position, bytes: u64) {
        let waits = |subscription: &Subscription| !subscription.is_single_active();
        if due_ms > self.polled_until
            && !self.is_mutable_bucket_full()
            && self
                .subscriptions
                .values()
                .any(|subscription| waits(subscription))
            && let Some(delayed) = DelayedEntry::new(due_ms, position, bytes)
        {
            self.delayed_index.get_or_insert_default().add(delayed);
        }
    }

    /// As long as no bucket can be written, the index takes no more than so many.
    pub(super) fn is_mutable_bucket_full(&self) -> bool {
        let known = self.delayed_index.as_ref();
        let in_memory = known.map_or(0, |delayed_index| delayed_index.mutable.entries.len());
        in_memory >= self.settings.delayed_max
    }

    /// Takes over what subscriptions have set aside, if that is much, and makes a bucket where there is enough for one.
    pub(crate) fn maintain_delayed_index(&mut self, ctx: &mut Context<'_>) {
        if !self.is_open() {
            return;
        }
        // Messages were given out before their time: delays were off, or the clock was ahead. The index takes none that are due
        // before those, and so somebody has set aside as many as it may.
        let was_ahead = self.polled_until > self.delivery_cutoff;
        let is_full = |subscription: &Subscription| subscription.delayed.is_full(&self.settings);
        if was_ahead
            && self
                .subscriptions
                .values()
                .any(|subscription| is_full(subscription))
        {
            ctx.report(format!(
                "{}: consumers are disconnected, so that messages for a later time can be set aside on disk again",
                self.name
            ));
            self.restart_delivery(ctx);
        }
        // Where there is no room, they stay where they are, and nobody reads on.
        if ctx.shared.should_index_delayed && !self.is_mutable_bucket_full() {
            self.index_tracked_entries(ctx);
            // Who had set aside as many as it may reads on.
            self.drive_subscriptions(ctx);
        }
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        if delayed_index.mutable.entries.len()
            >= delayed_index
                .mutable
                .prune_threshold
                .max(PRUNE_THRESHOLD_MIN)
        {
            delayed_index.prune(|position| {
                let mut all = self.subscriptions.values();
                all.all(|subscription| subscription.cursor.is_acked(position))
            });
        }
        let is_due = |at: Instant| at <= ctx.now.instant;
        match &delayed_index.pending_bucket {
            Some(pending_bucket) if pending_bucket.retry_at.is_some_and(is_due) => {
                self.write_pending_bucket(ctx)
            }
            None if delayed_index.mutable.entries.len()
                >= self.settings.delayed_bucket_entries.max(1) =>
            {
                delayed_index.seal_mutable_bucket();
                self.write_pending_bucket(ctx);
            }
            _ => {}
        }
    }

    /// What subscriptions have set aside comes into the index, where it is known once.
    pub(super) fn index_tracked_entries(&mut self, ctx: &mut Context<'_>) {
        ctx.shared.should_index_delayed = false;
        self.update_delivery_cutoff(ctx);
        let delayed_index = self.delayed_index.get_or_insert_default();
        for subscription in self.subscriptions.values_mut() {
            for delayed in subscription.delayed.take_after(self.polled_until) {
                delayed_index.add(delayed);
            }
        }
    }

    fn write_pending_bucket(&mut self, ctx: &mut Context<'_>) {
        let pending_bucket = self
            .delayed_index
            .as_mut()
            .and_then(|delayed_index| delayed_index.pending_bucket.as_mut());
        let Some(pending_bucket) = pending_bucket else {
            return;
        };
        let op_id = ctx.next_op_id();
        pending_bucket.op_id = Some(op_id);
        pending_bucket.retry_at = None;
        let blocks = pending_bucket.blocks.clone();
        ctx.send_log_request(LogRequest::WriteBucket { op_id, blocks });
    }

    /// A bucket is on disk, or not.
    pub(crate) fn on_bucket_written(
        &mut self,
        op_id: u64,
        result: Result<BucketId, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let is_open = self.is_open();
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        let written = |pending_bucket: &mut PendingBucket| pending_bucket.op_id == Some(op_id);
        let Some(mut pending_bucket) = delayed_index.pending_bucket.take_if(written) else {
            return self.on_merged_bucket_written(op_id, result, ctx);
        };
        match result {
            Ok(id) => {
                delayed_index.buckets.insert(id, pending_bucket.bucket);
                delayed_index.on_buckets_changed();
                self.maybe_merge_buckets(ctx);
            }
            // It closes; what is not on disk is read again.
            Err(_) if !is_open => {}
            Err(error) => {
                ctx.report(format!(
                    "{}: what is known of delayed messages cannot be written: {error}; trying again",
                    self.name
                ));
                pending_bucket.op_id = None;
                pending_bucket.retry_at = Some(ctx.now.instant.after(RETRY_AFTER));
                delayed_index.pending_bucket = Some(pending_bucket);
            }
        }
    }

    /// When a bucket is written that could not be written before.
    pub(crate) fn bucket_retry_deadline(&self) -> Option<Instant> {
        let delayed_index = self.delayed_index.as_ref().filter(|_| self.is_open())?;
        delayed_index.pending_bucket.as_ref()?.retry_at
    }

    /// Lets go of buckets of which everybody has acknowledged everything.
    pub(crate) fn delete_acked_buckets(&mut self, ctx: &mut Context<'_>) {
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        let mut removed: Vec<BucketId> = Vec::new();
        for (id, bucket) in &delayed_index.buckets {
            // Mostly the last one to be due is the last one to be acknowledged, and nothing else has to be looked at.
            let last = bucket.blocks.last().map(|block| block.last.position());
            let mut all = self.subscriptions.values();
            let is_last_acked =
                last.is_none_or(|last| all.all(|subscription| subscription.cursor.is_acked(last)));
            let mut all = self.subscriptions.values();
            if is_last_acked && all.all(|subscription| subscription.has_acked(&bucket.positions)) {
                removed.push(*id);
            }
        }
        if !removed.is_empty() {
            delayed_index.buckets.retain(|id, _| !removed.contains(id));
            delayed_index.on_buckets_changed();
            ctx.send_log_request(LogRequest::DeleteBuckets { buckets: removed });
        }
    }

    /// A block of a bucket was read for a subscription, or not.
    pub(crate) fn on_block_read(
        &mut self,
        op_id: u64,
        result: Result<Bytes, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = ctx.shared.reads.remove(&op_id) else {
            return self.on_merge_block_read(op_id, result, ctx);
        };
        let damaged = self.with_subscription(&name, ctx, |subscription, _, ctx| {
            subscription
                .delayed
                .on_block_read(op_id, result, ctx.now.instant)
        });
        let has = |bucket: &BucketId| {
            self.delayed_index
                .as_ref()
                .is_some_and(|index| index.has_bucket(*bucket))
        };
        if let Some(bucket) = damaged.flatten().filter(has) {
            self.discard_bucket(bucket, ctx);
        }
    }

    /// A block cannot be read. The bucket is given up, and everybody begins anew: its entries are read from the log.
    pub(super) fn discard_bucket(&mut self, bucket: BucketId, ctx: &mut Context<'_>) {
        ctx.report(format!(
            "{}: a bucket of delayed messages is damaged or cannot be read; consumers are disconnected, and the messages are read again",
            self.name
        ));
        if let Some(delayed_index) = &mut self.delayed_index {
            delayed_index.buckets.remove(&bucket);
            delayed_index.on_buckets_changed();
        }
        ctx.send_log_request(LogRequest::DeleteBuckets {
            buckets: vec![bucket],
        });
        self.restart_delivery(ctx);
    }

    /// Consumers come back, and get what waits for its time from the index and the log as if it were the first time.
    fn restart_delivery(&mut self, ctx: &mut Context<'_>) {
        self.disconnect_consumers(ctx);
        let until = ctx.now.instant.after(self.settings.idle_timeout);
        for subscription in self.subscriptions.values_mut() {
            subscription.retain_for_reconnect(until);
        }
        self.drive_subscriptions(ctx);
    }
}

impl DelayedIndex {
    /// Forgets what everybody has acknowledged of what is in memory.
    fn prune(&mut self, is_acked: impl Fn(Position) -> bool) {
        let mutable = std::mem::take(&mut self.mutable);
        self.on_buckets_changed();
        for delayed in mutable.entries {
            if !is_acked(delayed.position()) {
                self.add(delayed);
            }
        }
        self.mutable.prune_threshold = 2 * self.mutable.entries.len();
    }

    fn seal_mutable_bucket(&mut self) {
        let MutableBucket {
            entries, positions, ..
        } = std::mem::take(&mut self.mutable);
        let mut packer = BucketEncoder::default();
        entries.iter().for_each(|delayed| packer.push(*delayed));
        let (blocks, bucket) = packer.finish(positions);
        self.pending_bucket = Some(PendingBucket {
            entries: entries.into_iter().collect(),
            blocks,
            bucket,
            op_id: None,
            retry_at: None,
        });
        self.generation += 1;
    }
}

impl Subscription {
    /// Whether all of these are acknowledged.
    pub(super) fn has_acked(&self, positions: &PositionSet) -> bool {
        positions.difference_count(self.cursor.mark_delete(), self.cursor.individually_acked()) == 0
    }
}
