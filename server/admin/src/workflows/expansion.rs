//! Increases the partition count of a topic.

use super::Workflows;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::{AdminOp, SeekTarget};
use hulse_model::{Domain, Position, TopicName};
use hulse_resources::ResourceRequest;

impl Workflows {
    /// Adds partitions and copies the first partition's subscriptions to them. The copies start at
    /// the earliest position because consumers may discover new partitions later than producers.
    pub async fn expand_partitions(&self, topic: &TopicName, partitions: u32) -> ApiResult<()> {
        let _guard = self.locks.try_acquire(topic)?;
        let max = self.broker.settings().partitions_per_topic_max;
        self.expand_partitions_locked(topic, partitions, max).await
    }

    /// Recreates partitions that were deleted individually. The lock keeps a concurrent deletion of
    /// the topic from leaving them behind.
    pub async fn create_missed_partitions(&self, topic: TopicName) -> ApiResult<()> {
        let _guard = self.locks.try_acquire(&topic)?;
        let request = ResourceRequest::CreateMissedPartitions { topic };
        self.broker.update_metadata(request).await.map(drop)
    }

    /// Creates the partitions, then their subscriptions, and only then publishes the new count. An
    /// intent record lets a retry or the next start resume after an interruption.
    pub(super) async fn expand_partitions_locked(
        &self,
        topic: &TopicName,
        partitions: u32,
        max: u32,
    ) -> ApiResult<()> {
        let prepare = ResourceRequest::PreparePartitions {
            topic: topic.clone(),
            partitions,
            limit: max,
        };
        let update = ResourceRequest::UpdatePartitions {
            topic: topic.clone(),
            partitions,
        };
        self.broker.update_metadata(prepare).await?;
        if topic.domain() == Domain::Persistent {
            self.copy_subscriptions(topic, partitions).await?;
        }
        self.broker.update_metadata(update).await?;
        self.clear_intent(topic).await;
        Ok(())
    }

    /// Creates the first partition's durable subscriptions on every partition that lacks them,
    /// including existing partitions, as Pulsar does.
    async fn copy_subscriptions(&self, topic: &TopicName, partitions: u32) -> ApiResult<()> {
        let partition_name = |index| {
            let name = topic.partition_name(index);
            name.map_err(|error| ApiError::new(412, error.to_string()))
        };
        let snapshot = self.broker.stats(&partition_name(0)?).await?;
        let detailed = snapshot.details.subscriptions;
        let durable = snapshot.stats.subscriptions.into_iter().zip(detailed);
        let durable: Vec<_> = durable.filter(|(stats, _)| stats.is_durable).collect();
        for index in 1..partitions {
            for (stats, details) in &durable {
                let op = AdminOp::Subscribe {
                    subscription: stats.name.clone(),
                    start: SeekTarget::Id(Position::EARLIEST, None),
                    properties: details.properties.clone(),
                    is_replicated: details.is_replicated,
                };
                self.broker.execute(&partition_name(index)?, op).await?;
            }
        }
        Ok(())
    }
}
