//! Enforces `maxUnackedMessagesPerBroker`.
//!
//! At the limit, dispatch stops for subscriptions that hold more than a configured fraction of it.
//! They are unblocked when the total falls below half the limit. Pulsar checks every 30 seconds.

use crate::shard_client::ShardClient;
use crate::threads::shard_inbox::ShardInbox;
use hulse_shard::{ShardInput, ShardRequest, ShardResponse};
use std::sync::Arc;
use std::time::Duration;

/// A check is cheap: a few milliseconds for 100,000 topics.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Monitors unacknowledged messages across all shards.
pub struct UnackedMonitor {
    /// `maxUnackedMessagesPerBroker`, at least 1.
    pub limit: u64,
    /// The per-subscription limit while the broker limit is exceeded.
    pub subscription_limit: u64,
    /// The inboxes of all shards.
    pub inboxes: Vec<Arc<ShardInbox>>,
    /// Requests the counts from the shards.
    pub shard_client: Arc<ShardClient>,
}

impl UnackedMonitor {
    /// Returns `None` if the limit or the fraction is zero, which disables the check as in Pulsar.
    pub fn new(
        (limit, fraction): (u64, f64),
        inboxes: Vec<Arc<ShardInbox>>,
        shard_client: Arc<ShardClient>,
    ) -> Option<UnackedMonitor> {
        (limit > 0 && fraction > 0.0).then(|| UnackedMonitor {
            limit,
            subscription_limit: (limit as f64 * fraction) as u64,
            inboxes,
            shard_client,
        })
    }

    /// Checks periodically for the life of the process.
    pub async fn run(self) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut is_blocked = false;
        loop {
            ticks.tick().await;
            let Some(messages) = self.count().await else {
                continue;
            };
            if self.is_blocked(is_blocked, messages) == is_blocked {
                continue;
            }
            is_blocked = !is_blocked;
            let (limit, subscription_limit) = (self.limit, self.subscription_limit);
            match is_blocked {
                true => tracing::warn!(
                    "{messages} messages are unacknowledged \
                     (maxUnackedMessagesPerBroker={limit}): blocking subscriptions that hold more \
                     than {subscription_limit} until they acknowledge"
                ),
                false => tracing::info!(
                    "{messages} messages are unacknowledged: unblocking all subscriptions"
                ),
            }
            let subscription_limit = is_blocked.then_some(subscription_limit);
            for inbox in &self.inboxes {
                inbox.push([ShardInput::UnackedLimited {
                    share: subscription_limit,
                }]);
            }
        }
    }

    /// Returns `None` if a shard times out.
    async fn count(&self) -> Option<u64> {
        let mut sum = 0;
        for inbox in &self.inboxes {
            match self
                .shard_client
                .request(inbox, |id| ShardRequest::Unacked { id })
                .await
            {
                Some(ShardResponse::Unacked { messages, .. }) => sum += messages,
                _ => return None,
            }
        }
        Some(sum)
    }

    fn is_blocked(&self, was_blocked: bool, messages: u64) -> bool {
        match was_blocked {
            false => messages >= self.limit,
            true => messages >= self.limit / 2,
        }
    }
}

#[cfg(test)]
mod tests;
