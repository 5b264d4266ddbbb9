//! The backlog quota: how much the durable subscription that is furthest behind may have before it, and what happens
//! beyond that.
//!
//! Who wants to publish is held to the quota as it is at that moment. Producers that are there, and what waits to be
//! acknowledged, are looked at every `backlogQuotaCheckIntervalInSeconds`, and only while something could have changed:
//! a topic at rest is not woken.

use crate::Topic;
use crate::admission_queue::WaitsFor;
use crate::age_search::AgeLimit;
use crate::context::{Context, PendingOp};
use crate::stats::BacklogStats;
use crate::time_search::publish_time;
use hulse_events::{
    BacklogQuota, BacklogQuotaPolicy, ErrorCode, LogError, LogRequest, StoredEntry,
};
use hulse_model::{Instant, Position, WallTime};
use std::sync::Arc;

/// What is known of the backlog, and when it is looked at.
#[derive(Debug, Default)]
pub(crate) struct BacklogCheck {
    /// When to look next.
    pub due: Option<Instant>,
    /// The first entry that somebody has not acknowledged, and when it was published, milliseconds since 1970.
    oldest: Option<(Position, u64)>,
    /// When the entry was published whose reading is being answered.
    just_read: Option<u64>,
    /// That entry is being read.
    is_reading: bool,
    /// Its age decides what happens to those who are here.
    is_checking: bool,
    /// Times that entries were taken as acknowledged: for too many bytes, for their age.
    pub evictions: (u64, u64),
}

impl BacklogCheck {
    /// Only what was counted remains.
    pub fn reset(&mut self) {
        *self = BacklogCheck {
            evictions: self.evictions,
            ..BacklogCheck::default()
        };
    }
}

/// Whether the backlog is within the quota.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum QuotaStatus {
    Within,
    Exceeded(BacklogQuotaPolicy),
    /// An entry has to be read first.
    Unknown,
}

impl Topic {
    /// The durable subscription that is furthest behind, and its mark.
    pub(crate) fn slowest_subscription(&self) -> Option<(&Arc<str>, Position)> {
        self.subscriptions
            .values()
            .filter(|subscription| subscription.cursor.is_durable() && subscription.is_ready())
            .map(|subscription| (&subscription.name, subscription.cursor.mark_delete()))
            .min_by_key(|(_, mark_delete)| *mark_delete)
    }

    /// Bytes that the durable subscription furthest behind has before it.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.backlog_start().map_or(0, |mark_delete| {
            self.ledger_sizes
                .bytes_after(mark_delete, &self.entry_ranges)
        })
    }

    /// The first entry that some durable subscription has not acknowledged.
    fn oldest_unacked(&self) -> Option<Position> {
        let mark_delete = self.backlog_start()?;
        self.entry_ranges.next_valid(mark_delete)
    }

    /// When that entry was published, if it was looked at.
    pub(crate) fn oldest_published_ms(&self) -> Option<u64> {
        let (position, published_ms) = self.backlog.oldest?;
        (self.oldest_unacked() == Some(position)).then_some(published_ms)
    }

    pub(crate) fn backlog_stats(&self) -> BacklogStats {
        let slowest = self
            .slowest_subscription()
            .map(|(name, _)| name.to_string());
        BacklogStats {
            bytes: match &self.unloaded_subscriptions {
                Some(unloaded) => unloaded.backlog_bytes(),
                None => self.backlog_bytes(),
            },
            bytes_limit: self.settings.backlog_bytes.limit,
            age_limit: self.settings.backlog_age.limit,
            oldest: slowest.zip(self.oldest_published_ms()),
            evictions_by_size: self.backlog.evictions.0,
            evictions_by_age: self.backlog.evictions.1,
        }
    }

    /// Whether somebody who comes to publish may.
    pub(crate) fn quota_status(&self, now: WallTime) -> QuotaStatus {
        let exceeded = |quota: &BacklogQuota| match quota.policy {
            BacklogQuotaPolicy::ConsumerBacklogEviction => QuotaStatus::Within,
            policy => QuotaStatus::Exceeded(policy),
        };
        if self.blocking_size_limit().is_some() {
            return exceeded(&self.settings.backlog_bytes);
        }
        let age = &self.settings.backlog_age;
        if exceeded(age) == QuotaStatus::Within {
            return QuotaStatus::Within;
        }
        match self.exceeds_age_quota(now) {
            Some(true) => exceeded(age),
            Some(false) => QuotaStatus::Within,
            None => QuotaStatus::Unknown,
        }
    }

    /// The limit in bytes, if it is what keeps producers out. Where entries are evicted for it, it never is.
    pub(crate) fn blocking_size_limit(&self) -> Option<u64> {
        let quota = &self.settings.backlog_bytes;
        let limit = quota.limit?;
        let blocks = quota.policy != BacklogQuotaPolicy::ConsumerBacklogEviction;
        (blocks && self.backlog_bytes() >= limit).then_some(limit)
    }

    /// `None`: the oldest entry has to be read first.
    fn exceeds_age_quota(&self, now: WallTime) -> Option<bool> {
        let Some(limit) = self.settings.backlog_age.limit else {
            return Some(false);
        };
        if self.oldest_unacked().is_none() {
            return Some(false);
        }
        // Whoever waits for the age just read is judged by it, though the entry was acknowledged meanwhile: a busy consumer
        // would have him wait for ever.
        let published_ms = self.oldest_published_ms().or(self.backlog.just_read)?;
        let age_ms = now.0.saturating_sub(published_ms);
        Some(age_ms > limit.saturating_mul(1000))
    }

    /// Reads the entry whose age is asked for.
    pub(crate) fn read_oldest(&mut self, ctx: &mut Context<'_>) {
        let Some(position) = self.oldest_unacked().filter(|_| !self.backlog.is_reading) else {
            return;
        };
        self.backlog.is_reading = true;
        let op_id = ctx.next_op_id();
        ctx.shared
            .pending_ops
            .insert(op_id, PendingOp::BacklogAge(position));
        let positions = vec![position];
        ctx.send_log_request(LogRequest::ReadAt { op_id, positions });
    }

    /// It was read. One that cannot be, or does not say when it was published, counts as published now.
    pub(crate) fn on_oldest_read(
        &mut self,
        position: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let entries = result.unwrap_or_default();
        let time_ms = entries.first().and_then(|entry| publish_time(&entry.body));
        let published_ms = time_ms.unwrap_or(ctx.now.wall.0);
        // The producer's clock may be ahead: then its message would be young for ever.
        let stored_ms = self.store_time_if_skewed(position, published_ms, ctx.now.wall);
        let published_ms = stored_ms.unwrap_or(published_ms);
        self.backlog.oldest = Some((position, published_ms));
        self.backlog.just_read = Some(published_ms);
        self.backlog.is_reading = false;
        if std::mem::take(&mut self.backlog.is_checking) {
            self.check_age(ctx);
        }
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::BacklogAge, ctx);
        self.backlog.just_read = None;
    }

    /// Something was stored, or the quota changed: the backlog is looked at in a while.
    pub(crate) fn schedule_backlog_check(&mut self, ctx: &Context<'_>) {
        let interval = self.settings.backlog_check_interval;
        let is_limited = self.settings.backlog_bytes.limit.is_some()
            || self.settings.backlog_age.limit.is_some();
        if is_limited && !interval.is_zero() && self.backlog.due.is_none() {
            self.backlog.due = Some(ctx.now.instant.after(interval));
        }
    }

    pub(crate) fn check_backlog_if_due(&mut self, ctx: &mut Context<'_>) {
        if self.backlog.due.is_some_and(|at| at <= ctx.now.instant) {
            self.check_backlog(ctx);
        }
    }

    /// Looks at the backlog now.
    pub(crate) fn check_backlog(&mut self, ctx: &mut Context<'_>) {
        self.backlog.due = None;
        if !self.is_open() || self.is_non_persistent() {
            return;
        }
        let quota = self.settings.backlog_bytes;
        let bytes = self.backlog_bytes();
        if let Some(limit) = quota.limit.filter(|limit| bytes >= *limit) {
            match quota.policy {
                BacklogQuotaPolicy::ConsumerBacklogEviction => {
                    self.evict_by_size(bytes, limit, ctx)
                }
                _ => self.disconnect_producers_for_quota(
                    &format!("{bytes} bytes wait to be acknowledged, the quota is {limit}"),
                    ctx,
                ),
            }
        } else {
            self.check_age(ctx);
        }
        if self
            .backlog_start()
            .is_some_and(|mark_delete| mark_delete < self.entry_ranges.end())
        {
            self.schedule_backlog_check(ctx);
        }
    }

    fn check_age(&mut self, ctx: &mut Context<'_>) {
        let quota = self.settings.backlog_age;
        match (self.exceeds_age_quota(ctx.now.wall), quota.limit) {
            (None, _) => {
                self.backlog.is_checking = true;
                self.read_oldest(ctx);
            }
            (Some(true), Some(limit)) => match quota.policy {
                BacklogQuotaPolicy::ConsumerBacklogEviction => self.evict_by_age(limit, ctx),
                _ => self.disconnect_producers_for_quota(
                    &format!("a message waits to be acknowledged for more than {limit} seconds"),
                    ctx,
                ),
            },
            _ => {}
        }
    }

    /// Takes the oldest entries as acknowledged until nine tenths of the quota are left.
    fn evict_by_size(&mut self, bytes: u64, limit: u64, ctx: &mut Context<'_>) {
        let Some(mark_delete) = self.backlog_start() else {
            return;
        };
        let surplus = bytes.saturating_sub(eviction_target(limit));
        if let Some(up_to) =
            self.ledger_sizes
                .position_after_bytes(mark_delete, surplus, &self.entry_ranges)
        {
            self.backlog.evictions.0 += 1;
            let reason = format!("{bytes} bytes waited, the backlog quota is {limit}");
            self.evict(self.subscriptions_in_range(..up_to), up_to, &reason, ctx);
        }
    }

    /// Looks for the entries that are older than nine tenths of the quota.
    fn evict_by_age(&mut self, limit: u64, ctx: &mut Context<'_>) {
        let age_ms = eviction_target(limit.saturating_mul(1000));
        let time_ms = ctx.now.wall.0.saturating_sub(age_ms);
        self.start_age_search(time_ms, AgeLimit::BacklogQuota, ctx);
    }

    /// Entries are too old for the quota, for these subscriptions.
    pub(crate) fn finish_age_eviction(
        &mut self,
        names: Vec<Arc<str>>,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) {
        self.backlog.evictions.1 += 1;
        let reason = "their age is beyond the backlog quota";
        self.evict(names, up_to, reason, ctx);
    }

    fn evict(
        &mut self,
        names: Vec<Arc<str>>,
        up_to: Position,
        reason: &str,
        ctx: &mut Context<'_>,
    ) {
        self.release_dead_letters(up_to, ctx);
        for name in names {
            let moved = self.with_subscription(&name, ctx, |subscription, view, _| {
                subscription.ack_to(up_to, view)
            });
            match moved {
                Some(Ok(())) => ctx.report(format!(
                    "{}: subscription '{name}': entries up to {up_to} are taken as acknowledged: {reason}",
                    self.name
                )),
                Some(Err(error)) => {
                    ctx.report(format!("{}: subscription '{name}': {error}", self.name));
                }
                None => {}
            }
        }
    }

    /// Producers are told to go once what they have under way is answered; they are refused when they come back.
    fn disconnect_producers_for_quota(&mut self, reason: &str, ctx: &mut Context<'_>) {
        if self.producers.is_empty() {
            return;
        }
        let count = self.producers.len();
        ctx.report(format!(
            "{}: {reason}: {count} producers are sent away",
            self.name
        ));
        // Or the first of those who wait for them to go would publish until the next look.
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Exclusive, ctx);
        self.disconnect_producers_gracefully(ctx);
    }
}

/// The error of a producer that may not publish now. Clients try again after the first, and tell their user of the second.
pub(crate) fn quota_exceeded_error(policy: BacklogQuotaPolicy) -> (ErrorCode, String) {
    let code = match policy {
        BacklogQuotaPolicy::ProducerException => ErrorCode::ProducerBlockedQuotaExceededException,
        _ => ErrorCode::ProducerBlockedQuotaExceededError,
    };
    let text = "Cannot create producer on topic with backlog quota exceeded";
    (code, text.to_owned())
}

/// Pulsar evicts down to this share of a quota, so that the next entry is not one too many again.
fn eviction_target(limit: u64) -> u64 {
    limit / 10 * 9 + limit % 10 * 9 / 10
}
