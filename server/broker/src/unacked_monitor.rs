//! How many messages all consumers of the broker hold unacknowledged, and who is told when they are too many
//! (`maxUnackedMessagesPerBroker`).
//!
//! Then subscriptions that hold more than a share of the limit get nothing more; all others go on. It is over when half of
//! the limit is left. Pulsar looks every half minute.

use crate::shard_client::ShardClient;
use crate::threads::shard_inbox::ShardInbox;
use hulse_shard::{ShardInput, ShardRequest, ShardResponse};
use std::sync::Arc;
use std::time::Duration;

/// A topic is looked at in passing; a hundred thousand take some milliseconds.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Looks at all desks.
pub struct UnackedMonitor {
    /// `maxUnackedMessagesPerBroker`, at least 1.
    pub limit: u64,
    /// What a subscription may hold when that is reached.
    pub subscription_limit: u64,
    /// All desks.
    pub inboxes: Vec<Arc<ShardInbox>>,
    /// Where their answers come.
    pub shard_client: Arc<ShardClient>,
}

impl UnackedMonitor {
    /// A room for these settings; `None`: there is no limit, as in Pulsar also where the share is none.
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

    /// Looks again and again, as long as the process lives.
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
                    "consumers have not acknowledged {messages} messages (maxUnackedMessagesPerBroker={limit}): \
                     subscriptions with more than {subscription_limit} of them get nothing more until they have acknowledged"
                ),
                false => tracing::info!(
                    "{messages} messages are not acknowledged: all subscriptions are served again"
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

    /// `None`: a desk did not answer in time.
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
mod tests {
    use super::UnackedMonitor;
    use std::sync::Arc;

    #[test]
    fn blocks_at_the_limit_and_unblocks_below_half() {
        let new_monitor = |limits| UnackedMonitor::new(limits, Vec::new(), Arc::default());
        let monitor = new_monitor((100, 0.16)).unwrap();
        assert_eq!(monitor.subscription_limit, 16);
        assert!(!monitor.is_blocked(false, 99));
        assert!(monitor.is_blocked(false, 100));
        assert!(monitor.is_blocked(true, 50));
        assert!(!monitor.is_blocked(true, 49));
        assert!(new_monitor((0, 0.16)).is_none() && new_monitor((100, 0.0)).is_none());
    }
}
