//! Increases the partition count of a topic.

use super::{LeasedTopic, Workflows};
use crate::http::error::ApiResult;
use hulse_events::transactions::{COORDINATOR_TOPIC, COORDINATORS_MAX};
use hulse_events::{AdminOp, Control, CursorRole, SeekTarget};
use hulse_model::{Domain, Position, TopicName};
use hulse_resources::{topic_state, topics};

impl Workflows {
    /// Adds partitions and copies the first partition's subscriptions to them. The copies start at
    /// the earliest position because consumers may discover new partitions later than producers.
    pub async fn expand_partitions(&self, topic: &TopicName, partitions: u32) -> ApiResult<()> {
        let max = match topic.as_str() {
            COORDINATOR_TOPIC => COORDINATORS_MAX,
            _ => self.broker.current_settings().partitions_per_topic_max,
        };
        let leased = LeasedTopic::acquire(&self.broker, topic).await?;
        let result = leased.expand(partitions, max).await;
        leased.release().await;
        result
    }

    /// Recreates partitions that were deleted individually. The lease keeps a concurrent deletion
    /// of the topic from leaving them behind.
    pub async fn create_missed_partitions(&self, topic: TopicName) -> ApiResult<()> {
        let leased = LeasedTopic::acquire(&self.broker, &topic).await?;
        let create = leased
            .lease
            .change(|view| topics::create_missed_partitions(view, &topic));
        let result = create.await;
        leased.release().await;
        result
    }
}

impl LeasedTopic {
    /// Creates the partitions, then their subscriptions, and only then publishes the new count. The
    /// topic's state lets a retry or the recovery resume after an interruption.
    pub(crate) async fn expand(&self, partitions: u32, max: u32) -> ApiResult<()> {
        let (topic, lease) = (&self.topic, &self.lease);
        lease
            .change(|view| topics::prepare_partitions(view, topic, partitions, max))
            .await?;
        if topic.domain() == Domain::Persistent {
            self.copy_subscriptions(partitions).await?;
        }
        lease
            .change(|view| topics::update_partitions(view, topic, partitions))
            .await?;
        // A leftover state only costs a repetition.
        drop(lease.change(|view| topic_state::clear(view, topic)).await);
        Ok(())
    }

    /// Creates the first partition's durable subscriptions on every partition that lacks them,
    /// including existing partitions, as Pulsar does.
    async fn copy_subscriptions(&self, count: u32) -> ApiResult<()> {
        let partitions: Vec<TopicName> = self.topic.partitions(count).collect();
        let Some((first, others)) = partitions.split_first() else {
            return Ok(());
        };
        let snapshot = self.broker.stats(first).await?;
        let detailed = snapshot.details.subscriptions;
        for (stats, details) in snapshot.stats.subscriptions.iter().zip(detailed) {
            if !stats.is_durable {
                continue;
            }
            let op = match stats.role() {
                // A partition creates these when it needs them.
                CursorRole::Replicator
                | CursorRole::Redrive
                | CursorRole::Deduplication
                | CursorRole::Transactions
                | CursorRole::Chunks => continue,
                // Only a compaction creates it. Without it, a new partition would lose its keys.
                CursorRole::Compaction => AdminOp::Compact,
                CursorRole::User => AdminOp::Subscribe {
                    subscription: stats.name.clone(),
                    start: SeekTarget::Id(Position::EARLIEST, None),
                    properties: details.properties,
                    is_replicated: details.is_replicated,
                },
            };
            let pause = AdminOp::Control {
                subscription: stats.name.clone(),
                control: Control::Pause(true),
            };
            for op in std::iter::once(op).chain(stats.is_paused.then_some(pause)) {
                let execute = |partition| {
                    self.broker
                        .execute_leased(partition, op.clone(), self.lease.path())
                };
                self.broker.try_each(others, execute).await?;
            }
        }
        Ok(())
    }
}
