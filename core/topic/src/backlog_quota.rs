//! Enforces the backlog quota on the slowest durable subscription.
//!
//! New producers are checked at admission. Disconnecting producers and evicting entries happen
//! every `backlogQuotaCheckIntervalInSeconds`, but only while the result can change, so an idle
//! topic needs no timer.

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

/// The state of the periodic quota check.
#[derive(Debug, Default)]
pub(crate) struct BacklogCheck {
    /// When the next check is due.
    pub due: Option<Instant>,
    /// The oldest unacknowledged entry and its publish time, in Unix milliseconds.
    oldest: Option<(Position, u64)>,
    /// The publish time from the read that is currently being handled.
    just_read: Option<u64>,
    /// The oldest entry is being read.
    is_reading: bool,
    /// The periodic check is waiting for that read.
    is_checking: bool,
    /// Number of evictions by size and by age.
    pub evictions: (u64, u64),
}

impl BacklogCheck {
    /// Clears everything except the counters.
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
    /// The name and mark-delete position of the slowest durable subscription.
    pub(crate) fn slowest_subscription(&self) -> Option<(&Arc<str>, Position)> {
        self.subscriptions
            .values()
            .filter(|subscription| subscription.cursor.is_durable() && subscription.is_ready())
            .map(|subscription| (&subscription.name, subscription.cursor.mark_delete()))
            .min_by_key(|(_, mark_delete)| *mark_delete)
    }

    /// The backlog size of the slowest durable subscription.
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

    /// The publish time of the oldest unacknowledged entry, if it has been read.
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

    /// Whether the quota allows a new producer.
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

    /// The size limit, if it currently blocks producers. With the eviction policy it never does.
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
        // Use the age just read even if that entry has since been acknowledged. Otherwise a busy
        // consumer could keep a producer waiting forever.
        let published_ms = self.oldest_published_ms().or(self.backlog.just_read)?;
        let age_ms = now.0.saturating_sub(published_ms);
        Some(age_ms > limit.saturating_mul(1000))
    }

    /// Reads the oldest unacknowledged entry to learn its age.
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

    /// Records the oldest entry's age. An entry that is unreadable or has no publish time counts as
    /// published now.
    pub(crate) fn on_oldest_read(
        &mut self,
        position: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let entries = result.unwrap_or_default();
        let time_ms = entries.first().and_then(|entry| publish_time(&entry.body));
        let published_ms = time_ms.unwrap_or(ctx.now.wall.0);
        // If the producer's clock is ahead, its message would otherwise never age.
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

    /// Call when an entry is stored or the quota changes.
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

    /// Enforces the quota now.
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
                    &format!("the backlog is {bytes} bytes, the quota is {limit}"),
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
                    &format!("the oldest unacknowledged message is older than {limit} seconds"),
                    ctx,
                ),
            },
            _ => {}
        }
    }

    /// Acknowledges the oldest entries until the backlog is at 90% of the quota.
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
            let reason = format!("the backlog was {bytes} bytes, the quota is {limit}");
            self.evict(self.subscriptions_in_range(..up_to), up_to, &reason, ctx);
        }
    }

    /// Starts a search for entries older than 90% of the age quota.
    fn evict_by_age(&mut self, limit: u64, ctx: &mut Context<'_>) {
        let age_ms = eviction_target(limit.saturating_mul(1000));
        let time_ms = ctx.now.wall.0.saturating_sub(age_ms);
        self.start_age_search(time_ms, AgeLimit::BacklogQuota, ctx);
    }

    /// Evicts the entries that the search found from the named subscriptions.
    pub(crate) fn finish_age_eviction(
        &mut self,
        names: Vec<Arc<str>>,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) {
        self.backlog.evictions.1 += 1;
        let reason = "their age exceeds the backlog quota";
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
                    "{}: subscription '{name}': evicted entries up to {up_to}: {reason}",
                    self.name
                )),
                Some(Err(error)) => {
                    ctx.report(format!("{}: subscription '{name}': {error}", self.name));
                }
                None => {}
            }
        }
    }

    /// Closes producers once their pending publishes complete. They are rejected when they
    /// reconnect.
    fn disconnect_producers_for_quota(&mut self, reason: &str, ctx: &mut Context<'_>) {
        if self.producers.is_empty() {
            return;
        }
        let count = self.producers.len();
        ctx.report(format!(
            "{}: {reason}: disconnecting {count} producers",
            self.name
        ));
        // Otherwise a producer waiting for exclusive access would be promoted and publish until the
        // next check.
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Exclusive, ctx);
        self.disconnect_producers_gracefully(ctx);
    }
}

/// The error for a blocked producer. Clients retry after `ProducerBlockedQuotaExceededError` and
/// pass the `Exception` variant to the application.
pub(crate) fn quota_exceeded_error(policy: BacklogQuotaPolicy) -> (ErrorCode, String) {
    let code = match policy {
        BacklogQuotaPolicy::ProducerException => ErrorCode::ProducerBlockedQuotaExceededException,
        _ => ErrorCode::ProducerBlockedQuotaExceededError,
    };
    let text = "Cannot create producer on topic with backlog quota exceeded";
    (code, text.to_owned())
}

/// Pulsar evicts down to 90% of a quota, so that the next entry does not exceed it again.
fn eviction_target(limit: u64) -> u64 {
    limit / 10 * 9 + limit % 10 * 9 / 10
}
