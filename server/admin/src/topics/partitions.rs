//! Increases the partition count of a topic.

use super::recovery::topic_busy_error;
use crate::HttpApi;
use crate::admin::resource_error;
use crate::response::HttpResponse;
use hulse_events::{AdminOp, SeekTarget};
use hulse_model::{Domain, Position, TopicName};
use hulse_resources::ResourceRequest;

impl HttpApi {
    /// Adds partitions and copies the first partition's subscriptions to them. The copies start at
    /// the earliest position because consumers may discover new partitions later than producers.
    pub(crate) async fn expand_partitions(
        &self,
        topic: TopicName,
        partitions: u32,
    ) -> HttpResponse {
        let Some(_guard) = self.topic_locks.try_acquire(&topic) else {
            return topic_busy_error(&topic);
        };
        let max = self.broker.settings.partitions_per_topic_max;
        let result = self.expand_partitions_locked(&topic, partitions, max).await;
        result.map_or_else(|response| response, |()| HttpResponse::empty(204))
    }

    /// Creates the partitions, then their subscriptions, and only then publishes the new count. An
    /// intent record lets a retry or the next start resume after an interruption.
    pub(super) async fn expand_partitions_locked(
        &self,
        topic: &TopicName,
        partitions: u32,
        max: u32,
    ) -> Result<(), HttpResponse> {
        let prepare = ResourceRequest::PreparePartitions {
            topic: topic.clone(),
            partitions,
            limit: max,
        };
        let update = ResourceRequest::UpdatePartitions {
            topic: topic.clone(),
            partitions,
        };
        self.broker
            .resources
            .request(prepare)
            .await
            .map_err(|error| resource_error(&error))?;
        if topic.domain() == Domain::Persistent {
            self.copy_subscriptions(topic, partitions).await?;
        }
        self.broker
            .resources
            .request(update)
            .await
            .map_err(|error| resource_error(&error))?;
        self.clear_intent(topic).await;
        Ok(())
    }

    /// Creates the first partition's durable subscriptions on every partition that lacks them,
    /// including existing partitions, as Pulsar does.
    async fn copy_subscriptions(
        &self,
        topic: &TopicName,
        partitions: u32,
    ) -> Result<(), HttpResponse> {
        let partition_name = |index| {
            let name = topic.partition_name(index);
            name.map_err(|error| HttpResponse::error(412, &error.to_string()))
        };
        let snapshot = self.detailed_stats(&partition_name(0)?).await?;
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
                self.execute(&partition_name(index)?, op).await?;
            }
        }
        Ok(())
    }
}
