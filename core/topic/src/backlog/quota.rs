//! Enforces the backlog quota on the slowest durable subscription.
//!
//! New producers are checked at admission. Disconnecting producers and evicting entries happen when
//! the topic is loaded and then every `backlogQuotaCheckIntervalInSeconds`, but only while the
//! result can change, so an idle topic needs no timer.

use super::age_search::AgeLimit;
use super::{BacklogManager, BacklogView};
use crate::context::{Context, PendingOp};
use crate::dispatch::Cut;
use crate::ledgers::time_search::publish_time;
use crate::subscription::Subscriptions;
use crate::subscription::admin::is_replicated;
use hulse_events::{
    BacklogQuota, BacklogQuotaPolicy, ErrorCode, LogError, LogRequest, StoredEntry,
};
use hulse_model::{Instant, Position, WallTime};
use hulse_warnings::Code;
use std::cmp::Reverse;
use std::sync::Arc;

/// The state of the periodic quota check.
#[derive(Debug, Default)]
pub(super) struct BacklogCheck {
    /// When the next check is due.
    pub due: Option<Instant>,
    /// The oldest unacknowledged entry and its publish time, in Unix milliseconds.
    oldest: Option<Box<(Position, u64)>>,
    /// The publish time from the read that is currently being handled.
    just_read: Option<u64>,
    /// The oldest entry is being read.
    is_reading: bool,
    /// The periodic check is waiting for that read.
    is_checking: bool,
}

/// Whether the backlog is within the quota.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum QuotaStatus {
    Within,
    Exceeded(BacklogQuotaPolicy),
    /// An entry has to be read first.
    Unknown,
}

impl BacklogView<'_> {
    /// The first entry that some durable subscription has not acknowledged.
    fn oldest_unacked(&self) -> Option<Position> {
        let mark_delete = self.quota_start()?;
        self.ledgers.entry_ranges().next_valid(mark_delete)
    }

    /// The publish time of the oldest unacknowledged entry, if it has been read.
    pub(crate) fn oldest_published_ms(&self) -> Option<u64> {
        let (position, published_ms) = *self.state.quota.oldest.as_deref()?;
        (self.oldest_unacked() == Some(position)).then_some(published_ms)
    }

    /// Whether the quota allows a new producer.
    pub(crate) fn quota_status(&self, now: WallTime) -> QuotaStatus {
        let exceeded = |quota: &BacklogQuota| match quota.policy {
            BacklogQuotaPolicy::ConsumerBacklogEviction => QuotaStatus::Within,
            policy => QuotaStatus::Exceeded(policy),
        };
        if self.blocking_size_limit().is_some() {
            return exceeded(&self.config.settings.backlog_bytes);
        }
        let age = &self.config.settings.backlog_age;
        if exceeded(age) == QuotaStatus::Within {
            return QuotaStatus::Within;
        }
        match self.exceeds_age_quota(now) {
            Some(true) => exceeded(age),
            Some(false) => QuotaStatus::Within,
            None => QuotaStatus::Unknown,
        }
    }

    /// Like [`Self::quota_status`], for the entries of another site. A backlog that only other sites
    /// may drain does not count, or two of them could refuse each other for good.
    pub(crate) fn quota_status_for_relay(&self, now: WallTime) -> QuotaStatus {
        let local = self.quota_start_of(|subscription| {
            let cursor = subscription.cursor();
            !subscription.is_replicator() && !is_replicated(cursor)
        });
        let quota = &self.config.settings.backlog_bytes;
        let bytes = local.map_or(0, |it| self.bytes_after(it));
        match local == self.quota_start() || quota.limit.is_some_and(|limit| bytes >= limit) {
            true => self.quota_status(now),
            false => QuotaStatus::Within,
        }
    }

    /// The size limit, if it currently blocks producers. With the eviction policy it never does.
    pub(crate) fn blocking_size_limit(&self) -> Option<u64> {
        let quota = &self.config.settings.backlog_bytes;
        let limit = quota.limit?;
        let blocks = quota.policy != BacklogQuotaPolicy::ConsumerBacklogEviction;
        (blocks && self.quota_bytes() >= limit).then_some(limit)
    }

    /// The subscriptions that exceed the quota, with their bytes and the largest first. Retained dead
    /// letters have no name. Only the oldest entry's age is known, so for the age quota these are
    /// the subscriptions that have that entry.
    pub(crate) fn exceeding_quota(&self) -> Vec<(Option<&str>, u64)> {
        let (limit, oldest) = (self.blocking_size_limit(), self.oldest_unacked());
        let mut all = Vec::from_iter(self.quota_starts(|_| true).filter_map(|(name, start)| {
            let bytes = self.bytes_after(start);
            let exceeds = match limit {
                Some(limit) => bytes >= limit,
                None => self.ledgers.entry_ranges().next_valid(start) == oldest,
            };
            exceeds.then_some((name, bytes))
        }));
        all.sort_unstable_by_key(|&(name, bytes)| (Reverse(bytes), name));
        all
    }

    /// `None`: the oldest entry has to be read first.
    fn exceeds_age_quota(&self, now: WallTime) -> Option<bool> {
        let Some(limit) = self.config.settings.backlog_age.limit else {
            return Some(false);
        };
        if self.oldest_unacked().is_none() {
            return Some(false);
        }
        // Use the age just read even if that entry has since been acknowledged. Otherwise a busy
        // consumer could keep a producer waiting forever.
        let published_ms = self.oldest_published_ms().or(self.state.quota.just_read)?;
        let age_ms = now.0.saturating_sub(published_ms);
        Some(age_ms > limit.saturating_mul(1000))
    }
}

impl BacklogManager<'_> {
    /// Reads the oldest unacknowledged entry to learn its age.
    pub(crate) fn read_oldest(&mut self, ctx: &mut Context<'_>) {
        let Some(position) = self
            .view()
            .oldest_unacked()
            .filter(|_| !self.state.quota.is_reading)
        else {
            return;
        };
        self.state.quota.is_reading = true;
        let op_id = ctx.next_op_id();
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::BacklogAge(position));
        let positions = vec![position];
        ctx.send_log_request(LogRequest::ReadAt { op_id, positions });
    }

    /// Records the oldest entry's age. An entry that is unreadable or has no publish time counts as
    /// published now. Continues a check that waited for it, and returns its result as
    /// [`Self::enforce_quota`] does.
    #[must_use]
    pub(crate) fn on_oldest_read(
        &mut self,
        position: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) -> Option<String> {
        let entries = result.unwrap_or_default();
        let time_ms = entries.first().and_then(|entry| publish_time(&entry.body));
        let published_ms = time_ms.unwrap_or(ctx.now.wall.0);
        // If the producer's clock is ahead, its message would otherwise never age.
        let stored_ms = self
            .ledgers
            .store_time_if_skewed(position, published_ms, ctx.now.wall);
        let published_ms = stored_ms.unwrap_or(published_ms);
        self.state.quota.oldest = Some(Box::new((position, published_ms)));
        self.state.quota.just_read = Some(published_ms);
        self.state.quota.is_reading = false;
        let is_checking = std::mem::take(&mut self.state.quota.is_checking);
        is_checking.then(|| self.enforce_age_quota(ctx))?
    }

    /// Call once the waiting producers have been evaluated against the age that was just read.
    pub(crate) fn finish_oldest_read(&mut self) {
        self.state.quota.just_read = None;
    }

    /// Call when an entry is stored or the quota changes.
    pub(crate) fn schedule_backlog_check(&mut self, ctx: &Context<'_>) {
        if self.state.quota.due.is_none() {
            self.state.quota.due = next_quota_check(ctx);
        }
    }

    /// Restarts the check interval after a settings change.
    pub(crate) fn restart_backlog_check(&mut self, ctx: &Context<'_>) {
        self.state.quota.due = next_quota_check(ctx);
    }

    pub(crate) fn cancel_backlog_check(&mut self) {
        self.state.quota.due = None;
    }

    /// Evicts entries if the quota is exceeded. If the policy disconnects producers instead,
    /// returns the reason.
    #[must_use]
    pub(crate) fn enforce_quota(&mut self, ctx: &mut Context<'_>) -> Option<String> {
        let quota = self.config.settings.backlog_bytes;
        let bytes = self.view().quota_bytes();
        let Some(limit) = quota.limit.filter(|limit| bytes >= *limit) else {
            return self.enforce_age_quota(ctx);
        };
        if quota.policy != BacklogQuotaPolicy::ConsumerBacklogEviction {
            return Some(format!(
                "the backlog is {bytes} bytes, the quota is {limit}"
            ));
        }
        self.evict_by_size(limit, ctx);
        None
    }

    fn enforce_age_quota(&mut self, ctx: &mut Context<'_>) -> Option<String> {
        let quota = self.config.settings.backlog_age;
        let Some(is_exceeded) = self.view().exceeds_age_quota(ctx.now.wall) else {
            self.state.quota.is_checking = true;
            self.read_oldest(ctx);
            return None;
        };
        let limit = quota.limit.filter(|_| is_exceeded)?;
        if quota.policy != BacklogQuotaPolicy::ConsumerBacklogEviction {
            return Some(format!(
                "the oldest unacknowledged message is older than {limit} seconds"
            ));
        }
        self.evict_by_age(limit, ctx);
        None
    }

    /// Starts a search for entries older than 90% of the age quota.
    fn evict_by_age(&mut self, limit: u64, ctx: &mut Context<'_>) {
        let age_ms = eviction_target(limit.saturating_mul(1000));
        let time_ms = ctx.now.wall.0.saturating_sub(age_ms);
        self.start_age_search(time_ms, AgeLimit::BacklogQuota, ctx);
    }

    /// Evicts the entries that the search found from the named subscriptions.
    pub(super) fn finish_age_eviction(
        &mut self,
        names: Vec<Arc<str>>,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) {
        ctx.shared.evictions.1 += 1;
        let reason = "their age exceeds the backlog quota";
        self.evict(names, up_to, reason, ctx);
    }

    pub(super) fn evict(
        &mut self,
        names: Vec<Arc<str>>,
        up_to: Position,
        reason: &str,
        ctx: &mut Context<'_>,
    ) {
        let up_to = self.abort_transactions_up_to(up_to, "eviction", ctx);
        self.release_dead_letters(up_to, ctx);
        for name in names {
            let evict = |subscriptions: &mut Subscriptions, ctx: &mut Context<'_>| {
                subscriptions.ack_up_to(self.ledgers, &name, up_to, Cut::Take, ctx)
            };
            let moved = self.subscriptions.warn_if_taken(
                Code::EvictedMessages,
                &name,
                self.ledgers,
                ctx,
                evict,
            );
            match moved {
                Some(Ok(())) => ctx.report(format!(
                    "{}: subscription '{name}': evicted entries up to {up_to}: {reason}",
                    self.config.name
                )),
                Some(Err(error)) => {
                    ctx.report(format!(
                        "{}: subscription '{name}': {error}",
                        self.config.name
                    ));
                }
                None => {}
            }
        }
    }
}

/// One check interval from now, if there is a quota and the periodic check is enabled.
pub(crate) fn next_quota_check(ctx: &Context<'_>) -> Option<Instant> {
    let settings = &ctx.config.settings;
    let interval = settings.backlog_check_interval;
    let is_limited = settings.backlog_bytes.limit.is_some() || settings.backlog_age.limit.is_some();
    (is_limited && !interval.is_zero()).then(|| ctx.now.instant.after(interval))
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
pub(super) fn eviction_target(limit: u64) -> u64 {
    limit / 10 * 9 + limit % 10 * 9 / 10
}
