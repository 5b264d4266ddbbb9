//! Makes a change to the subscriptions of a topic reach the partitions that are added meanwhile.
//!
//! An expansion copies the first partition's subscriptions, and publishes the new count afterwards.
//! A change between those steps would miss the new partitions, and the copy could undo it on the
//! others. So a change waits for a running expansion, and is repeated if one has overlapped it. It
//! does not take the topic's lease: changes would then exclude each other, and deleting a
//! subscription would need room in the metadata store.

use super::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::{AdminOp, AdminResult, ErrorCode};
use hulse_model::TopicName;
use hulse_resources::topic_state::{self, Partitioning};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest wait for expansions, before a change and again after it.
const WAIT_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A change that has begun. Its caller applies it to the partitions, and then finishes it.
#[must_use]
pub struct SubscriptionChange<'a> {
    broker: &'a BrokerFacade,
    topic: &'a TopicName,
    at_start: Partitioning,
}

impl BrokerFacade {
    /// Must precede the reading of the partition count.
    pub async fn begin_subscription_change<'a>(
        &'a self,
        topic: &'a TopicName,
    ) -> ApiResult<SubscriptionChange<'a>> {
        let deadline = Instant::now() + WAIT_MAX;
        Ok(SubscriptionChange {
            broker: self,
            topic,
            at_start: self.await_expansion(topic, deadline).await?,
        })
    }

    /// Like `execute_on_partitions`, for an operation on something that an expansion copies.
    pub async fn change_subscriptions(
        &self,
        topic: &TopicName,
        op: AdminOp,
    ) -> ApiResult<Vec<(TopicName, AdminResult)>> {
        let change = self.begin_subscription_change(topic).await?;
        let results = self.execute_on_partitions(topic, op.clone()).await?;
        change.finish(op).await?;
        Ok(results)
    }

    /// Waits until no expansion of the topic is running.
    async fn await_expansion(
        &self,
        topic: &TopicName,
        deadline: Instant,
    ) -> ApiResult<Partitioning> {
        while Instant::now() < deadline {
            let read = self.read_metadata(|view| topic_state::settled_partitioning(view, topic));
            if let Some(partitioning) = read.await? {
                return Ok(partitioning);
            }
            sleep(POLL_INTERVAL).await;
        }
        let reason = format!("Partitions are being added to {topic}; try again");
        Err(ApiError::new(503, reason))
    }
}

impl SubscriptionChange<'_> {
    /// Repeats `op` on all partitions until no expansion has overlapped it.
    pub async fn finish(&self, op: AdminOp) -> ApiResult<()> {
        self.finish_on(op, |_| true).await
    }

    /// Like `finish`, for a change to only some partitions.
    pub async fn finish_on(
        &self,
        op: AdminOp,
        applies_to: impl Fn(&TopicName) -> bool,
    ) -> ApiResult<()> {
        let deadline = Instant::now() + WAIT_MAX;
        // The caller knows nothing of the partitions of an interrupted expansion.
        let mut covered = (!self.at_start.has_interrupted_expansion()).then_some(self.at_start);
        loop {
            let current = self.broker.await_expansion(self.topic, deadline).await?;
            if covered == Some(current) {
                return Ok(());
            }
            let partitions = self.topic.partitions(current.all_partitions());
            self.repeat(&op, Vec::from_iter(partitions.filter(&applies_to)))
                .await?;
            covered = Some(current);
        }
    }

    async fn repeat(&self, op: &AdminOp, partitions: Vec<TopicName>) -> ApiResult<()> {
        let execute = |partition| self.broker.execute(partition, op.clone());
        for result in self.broker.each(&partitions, execute).await {
            // The subscription is deleted already, or will be copied with the change in it.
            if let Err(error) = result
                && !error.has_code(ErrorCode::SubscriptionNotFound)
                && !error.is_missing_topic()
            {
                return Err(error);
            }
        }
        Ok(())
    }
}
