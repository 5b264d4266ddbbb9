//! When the backlog of a topic that is being unloaded next needs a check. The checks run on loading.

use super::BacklogView;
use super::quota::next_quota_check;
use crate::context::Context;
use hulse_events::{BacklogQuota, BacklogQuotaPolicy};
use hulse_model::Instant;
use std::time::Duration;

/// An unloaded topic is checked at most this often within its TTL or age quota. The ages of its
/// entries are unknown, and there may be 100,000 such topics.
const CHECKS_PER_LIMIT: u32 = 10;

impl BacklogView<'_> {
    /// When to load the topic so that the TTL or an evicting quota acts. `None` if neither can.
    pub(crate) fn next_check_while_unloaded(&self, ctx: &Context<'_>) -> Option<Instant> {
        if !self.has_backlog() {
            return None;
        }
        let (settings, now) = (&self.config.settings, ctx.now.instant);
        let evicting = |quota: BacklogQuota| {
            let evicts = quota.policy == BacklogQuotaPolicy::ConsumerBacklogEviction;
            quota.limit.filter(|_| evicts).zip(next_quota_check(ctx))
        };
        let by_size = evicting(settings.backlog_bytes)
            .and_then(|(limit, at)| (self.backlog_bytes() >= limit).then_some(at));
        let by_age = evicting(settings.backlog_age)
            .map(|(limit, at)| at.max(now.after(Duration::from_secs(limit) / CHECKS_PER_LIMIT)));
        let ttl = self.effective_ttl();
        let by_ttl = (!ttl.is_zero())
            .then(|| now.after(settings.expiry_check_interval.max(ttl / CHECKS_PER_LIMIT)));
        Instant::earliest(&[by_size, by_age, by_ttl])
    }
}
