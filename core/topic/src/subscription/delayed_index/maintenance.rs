//! Maintains the delayed message index: adds entries, writes buckets and deletes those no longer
//! needed.

use super::bucket::PendingBucket;
use super::encoding::BucketEncoder;
use super::entry::DelayedEntry;
use super::unindexed::UnindexedLedgers;
use super::{DelayedIndex, MutableBucket};
use crate::config::TopicConfig;
use crate::context::Context;
use crate::ledgers::Ledgers;
use crate::subscription::Subscriptions;
use crate::subscription::state::Subscription;
use bytes::Bytes;
use hulse_cursor::PositionSet;
use hulse_events::log::{BucketId, SavedBucket};
use hulse_events::{LogError, LogRequest};
use hulse_model::{Instant, Position};
use std::time::Duration;

/// Retry delay after a failed bucket write.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A smaller mutable bucket is not scanned for acknowledged entries.
const PRUNE_THRESHOLD_MIN: usize = if cfg!(test) { 5 } else { 1000 };

impl Subscriptions {
    /// Restores the index from saved buckets after the log is opened.
    pub(crate) fn restore_delayed_index(
        &mut self,
        saved: Vec<SavedBucket>,
        unindexed: Vec<(i64, u64)>,
        log_end: Position,
        ctx: &mut Context<'_>,
    ) {
        self.unindexed = UnindexedLedgers::new(unindexed);
        if saved.is_empty() {
            return;
        }
        let (delayed_index, unusable) = DelayedIndex::restore(saved, log_end);
        self.delayed_index = Some(Box::new(delayed_index));
        if !unusable.is_empty() {
            ctx.report(format!(
                "{}: cannot decode {} delayed message buckets, or they name entries that are gone; their messages will be re-read from the log",
                ctx.config.name,
                unusable.len()
            ));
            ctx.send_log_request(LogRequest::DeleteBuckets { buckets: unusable });
        }
    }

    /// Updates the time up to which subscriptions may poll or have already delivered; the latter is
    /// later if the clock was ahead. Past deliveries stop counting once there are no consumers,
    /// because delivery then restarts.
    pub(crate) fn update_delivery_cutoff(&mut self, ctx: &mut Context<'_>) {
        if self.consumers.is_empty() {
            ctx.shared.delivered_until = 0;
        }
        self.delivery_cutoff = ctx.config.settings.delivery_cutoff(ctx.now.wall);
        self.polled_until = self.delivery_cutoff.max(ctx.shared.delivered_until);
    }

    /// Indexes a stored entry that has a delivery time, unless no subscription would honor the
    /// delay.
    pub(crate) fn index_delayed_entry(
        &mut self,
        config: &TopicConfig,
        due_ms: u64,
        position: Position,
        bytes: u64,
    ) {
        let waits = |subscription: &Subscription| !subscription.dispatcher.is_single_active();
        if due_ms > self.polled_until
            && !self.is_mutable_bucket_full(config)
            && self
                .by_name
                .values()
                .any(|subscription| waits(subscription))
            && let Some(delayed) = DelayedEntry::new(due_ms, position, bytes)
        {
            self.delayed_index.get_or_insert_default().add(delayed);
        }
    }

    /// Bounds the index's memory while no bucket can be written.
    pub(super) fn is_mutable_bucket_full(&self, config: &TopicConfig) -> bool {
        let known = self.delayed_index.as_ref();
        let in_memory = known.map_or(0, |delayed_index| delayed_index.mutable.entries.len());
        in_memory >= config.settings.delayed_max
    }

    /// Takes over entries from subscriptions that track many, and writes a bucket once there are
    /// enough.
    pub(crate) fn maintain_delayed_index(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        // Messages were delivered early because delays were disabled or the clock was ahead. The
        // index accepts no entries due before those, so a subscription's tracker has filled up.
        let was_ahead = self.polled_until > self.delivery_cutoff;
        let is_full = |subscription: &Subscription| {
            subscription
                .dispatcher
                .delayed()
                .is_full(&ctx.config.settings)
        };
        if was_ahead
            && self
                .by_name
                .values()
                .any(|subscription| is_full(subscription))
        {
            ctx.report(format!(
                "{}: disconnecting consumers so that delayed messages can be indexed on disk again",
                ctx.config.name
            ));
            self.restart_delivery(ledgers, ctx);
        }
        // If the index is full, the entries stay in the trackers and reading stays paused.
        if ctx.shared.should_index_delayed && !self.is_mutable_bucket_full(ctx.config) {
            self.index_tracked_entries(ctx);
            // Subscriptions whose tracker was full resume reading.
            self.drive_subscriptions(ledgers, ctx);
        }
        let needs_room = ctx.shared.should_index_delayed && self.is_mutable_bucket_full(ctx.config);
        self.prune_and_write_buckets(ctx);
        if needs_room && !self.is_mutable_bucket_full(ctx.config) {
            self.maintain_delayed_index(ledgers, ctx);
        }
    }

    fn prune_and_write_buckets(&mut self, ctx: &mut Context<'_>) {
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
                let mut all = self.by_name.values();
                all.all(|subscription| subscription.cursor().is_acked(position))
            });
        }
        let is_due = |at: Instant| at <= ctx.now.instant;
        match &delayed_index.pending_bucket {
            Some(pending_bucket) if pending_bucket.retry_at.is_some_and(is_due) => {
                self.write_pending_bucket(ctx)
            }
            None if delayed_index.mutable.entries.len()
                >= ctx.config.settings.delayed_bucket_entries.max(1) =>
            {
                delayed_index.seal_mutable_bucket();
                self.write_pending_bucket(ctx);
            }
            _ => {}
        }
    }

    /// Moves entries from the subscriptions' trackers into the shared index.
    pub(super) fn index_tracked_entries(&mut self, ctx: &mut Context<'_>) {
        ctx.shared.should_index_delayed = false;
        self.update_delivery_cutoff(ctx);
        let delayed_index = self.delayed_index.get_or_insert_default();
        for subscription in self.by_name.values_mut() {
            for delayed in subscription
                .dispatcher
                .delayed_mut()
                .take_after(self.polled_until)
            {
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

    /// Handles the result of a bucket write.
    pub(crate) fn on_bucket_written(
        &mut self,
        op_id: u64,
        result: Result<BucketId, LogError>,
        is_open: bool,
        ctx: &mut Context<'_>,
    ) {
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
            // The topic is closing. Unwritten entries will be re-read from the log.
            Err(_) if !is_open => {}
            Err(error) => {
                ctx.report(format!(
                    "{}: failed to write a delayed message bucket: {error}; retrying",
                    ctx.config.name
                ));
                pending_bucket.op_id = None;
                pending_bucket.retry_at = Some(ctx.now.instant.after(RETRY_AFTER));
                delayed_index.pending_bucket = Some(pending_bucket);
            }
        }
    }

    /// When to retry a failed bucket write.
    pub(crate) fn bucket_retry_deadline(&self) -> Option<Instant> {
        let delayed_index = self.delayed_index.as_ref()?;
        delayed_index.pending_bucket.as_ref()?.retry_at
    }

    /// Deletes buckets whose entries are acknowledged by all subscriptions.
    pub(crate) fn delete_acked_buckets(&mut self, ctx: &mut Context<'_>) {
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        let mut removed: Vec<BucketId> = Vec::new();
        for (id, bucket) in &delayed_index.buckets {
            // The entry due last is usually acknowledged last, so checking it first avoids most
            // scans.
            let last = bucket.blocks.last().map(|block| block.last.position());
            let mut all = self.by_name.values();
            let is_last_acked = last
                .is_none_or(|last| all.all(|subscription| subscription.cursor().is_acked(last)));
            let mut all = self.by_name.values();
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

    /// Handles the result of a block read for a subscription or a merge.
    pub(crate) fn on_block_read(
        &mut self,
        ledgers: &Ledgers,
        op_id: u64,
        result: Result<Bytes, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = ctx.in_flight.reads.remove(&op_id) else {
            return self.on_merge_block_read(ledgers, op_id, result, ctx);
        };
        let damaged = self.with_subscription(ledgers, &name, ctx, |subscription, _, ctx| {
            subscription
                .dispatcher
                .delayed_mut()
                .on_block_read(op_id, result, ctx.now.instant)
        });
        let has = |bucket: &BucketId| {
            self.delayed_index
                .as_ref()
                .is_some_and(|index| index.has_bucket(*bucket))
        };
        if let Some(bucket) = damaged.flatten().filter(has) {
            self.discard_bucket(ledgers, bucket, ctx);
        }
    }

    /// Discards a bucket with an unreadable block and restarts delivery, so that its entries are
    /// read from the log.
    pub(super) fn discard_bucket(
        &mut self,
        ledgers: &Ledgers,
        bucket: BucketId,
        ctx: &mut Context<'_>,
    ) {
        ctx.report(format!(
            "{}: a delayed message bucket is damaged or cannot be read; disconnecting consumers \
             and re-reading its messages",
            ctx.config.name
        ));
        if let Some(delayed_index) = &mut self.delayed_index {
            delayed_index.buckets.remove(&bucket);
            delayed_index.on_buckets_changed();
        }
        ctx.send_log_request(LogRequest::DeleteBuckets {
            buckets: vec![bucket],
        });
        self.restart_delivery(ledgers, ctx);
    }

    /// Disconnects all consumers. When they reconnect, delayed delivery starts over from the index
    /// and the log.
    fn restart_delivery(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        self.disconnect_consumers(ctx);
        let until = ctx.now.instant.after(ctx.config.settings.idle_timeout);
        for subscription in self.by_name.values_mut() {
            subscription.retain_for_reconnect(until);
        }
        self.drive_subscriptions(ledgers, ctx);
    }
}

impl DelayedIndex {
    /// Removes entries acknowledged by all subscriptions from the mutable bucket.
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
        positions.difference_count(
            self.dispatcher.cursor().mark_delete(),
            self.dispatcher.cursor().individually_acked(),
        ) == 0
    }
}
