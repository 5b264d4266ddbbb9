//! How many messages all consumers of the broker hold unacknowledged, and who is told when they are too many
//! (`maxUnackedMessagesPerBroker`).
//!
//! Then subscriptions that hold more than a share of the limit get nothing more; all others go on. It is over when half of
//! the limit is left. Pulsar looks every half minute.

use crate::asks::Asks;
use crate::threads::desk_inbox::DeskInbox;
use hulse_shard::{ShardAnswer, ShardAsk, ShardInput};
use std::sync::Arc;
use std::time::Duration;

/// A topic is looked at in passing; a hundred thousand take some milliseconds.
const LOOK: Duration = Duration::from_secs(1);

/// Looks at all desks.
pub struct UnackedRoom {
    /// `maxUnackedMessagesPerBroker`, at least 1.
    pub limit: u64,
    /// What a subscription may hold when that is reached.
    pub share: u64,
    /// All desks.
    pub desks: Vec<Arc<DeskInbox>>,
    /// Where their answers come.
    pub asks: Arc<Asks>,
}

impl UnackedRoom {
    /// A room for these settings; `None`: there is no limit, as in Pulsar also where the share is none.
    pub fn new(
        (limit, share): (u64, f64),
        desks: Vec<Arc<DeskInbox>>,
        asks: Arc<Asks>,
    ) -> Option<UnackedRoom> {
        (limit > 0 && share > 0.0).then(|| UnackedRoom {
            limit,
            share: (limit as f64 * share) as u64,
            desks,
            asks,
        })
    }

    /// Looks again and again, as long as the process lives.
    pub async fn watch(self) {
        let mut looks = tokio::time::interval(LOOK);
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut is_beyond = false;
        loop {
            looks.tick().await;
            let Some(messages) = self.count().await else {
                continue;
            };
            if self.is_beyond(is_beyond, messages) == is_beyond {
                continue;
            }
            is_beyond = !is_beyond;
            let (limit, share) = (self.limit, self.share);
            match is_beyond {
                true => tracing::warn!(
                    "consumers have not acknowledged {messages} messages (maxUnackedMessagesPerBroker={limit}): \
                     subscriptions with more than {share} of them get nothing more until they have acknowledged"
                ),
                false => tracing::info!(
                    "{messages} messages are not acknowledged: all subscriptions are served again"
                ),
            }
            let share = is_beyond.then_some(share);
            for desk in &self.desks {
                desk.reply([ShardInput::UnackedLimited { share }]);
            }
        }
    }

    /// `None`: a desk did not answer in time.
    async fn count(&self) -> Option<u64> {
        let mut sum = 0;
        for desk in &self.desks {
            match self.asks.ask(desk, |id| ShardAsk::Unacked { id }).await {
                Some(ShardAnswer::Unacked { messages, .. }) => sum += messages,
                _ => return None,
            }
        }
        Some(sum)
    }

    fn is_beyond(&self, was_beyond: bool, messages: u64) -> bool {
        match was_beyond {
            false => messages >= self.limit,
            true => messages >= self.limit / 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::UnackedRoom;
    use std::sync::Arc;

    #[test]
    fn the_limit_is_reached_once_and_left_at_half() {
        let room = |limits| UnackedRoom::new(limits, Vec::new(), Arc::default());
        let of_hundred = room((100, 0.16)).unwrap();
        assert_eq!(of_hundred.share, 16);
        assert!(!of_hundred.is_beyond(false, 99));
        assert!(of_hundred.is_beyond(false, 100));
        assert!(of_hundred.is_beyond(true, 50));
        assert!(!of_hundred.is_beyond(true, 49));
        assert!(room((0, 0.16)).is_none() && room((100, 0.0)).is_none());
    }
}
