//! Increases the partition count of a topic.

use super::{LeasedTopic, Workflows};
use crate::http::error::ApiResult;
use crate::overview::is_users;
use hulse_events::transactions::{COORDINATOR_TOPIC, COORDINATORS_MAX};
use hulse_events::{AdminOp, AdminResult, Control, CursorRole, EntrySelector, SeekTarget};
use hulse_model::{Domain, Position, TopicName};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_resources::{topic_state, topics};
use hulse_warnings::{Code, Warning};
use std::collections::BTreeSet;

/// These bound the reads that look for keys in a backlog.
const SAMPLED_PARTITIONS: usize = 16;
const SAMPLED_SUBSCRIPTIONS: usize = 8;

/// What another partition needs in order to get a subscription of the first.
struct SubscriptionCopy {
    name: String,
    creation: AdminOp,
    is_paused: bool,
}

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
        result?;
        // The expansion has succeeded, whether or not the backlog can be read.
        drop(self.warn_of_moved_keys(topic, partitions).await);
        Ok(())
    }

    /// Looks at the oldest message of each subscription, in the first partitions.
    async fn warn_of_moved_keys(&self, topic: &TopicName, count: u32) -> ApiResult<()> {
        let broker = &self.broker;
        for partition in topic.partitions(count).take(SAMPLED_PARTITIONS) {
            let subscriptions = broker.stats(&partition).await?.stats.subscriptions;
            let of_users = subscriptions.iter().filter(|it| is_users(it));
            for subscription in of_users.take(SAMPLED_SUBSCRIPTIONS) {
                let Some((oldest, _)) = subscription.lag.oldest else {
                    continue;
                };
                let read = AdminOp::Read(EntrySelector::At(oldest));
                if let AdminResult::Entry(Some(entry)) = broker.execute(&partition, read).await?
                    && has_key(&entry.body)
                {
                    let warning = Warning::new(Code::MovedKeys).subscription(&subscription.name);
                    broker
                        .warning_log()
                        .raise(&partition, warning, broker.now());
                }
            }
        }
        Ok(())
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
        let old_count = lease
            .change(|view| topics::prepare_partitions(view, topic, partitions, max))
            .await?;
        let all = Vec::from_iter(topic.partitions(partitions));
        let others = all.get(1..).unwrap_or_default();
        let added = all.get(old_count as usize..).unwrap_or_default();
        let copied = self.copies_of_first_partition(&all).await?;
        for copy in &copied {
            // Existing partitions that lack it get it too, as in Pulsar.
            self.execute_on(others, &copy.creation).await?;
            self.copy_pause(copy, added).await?;
        }
        lease
            .change(|view| topics::update_partitions(view, topic, partitions))
            .await?;
        // A consumer that has subscribed meanwhile knows only the old partitions. It would subscribe
        // to the others when it finds them, and miss their messages until then.
        let copied_names = BTreeSet::from_iter(copied.iter().map(|copy| &copy.name));
        for copy in self.copies_of_first_partition(&all).await? {
            if !copied_names.contains(&copy.name) {
                self.execute_on(added, &copy.creation).await?;
                self.copy_pause(&copy, added).await?;
            }
        }
        // A leftover state only costs a repetition.
        drop(lease.change(|view| topic_state::clear(view, topic)).await);
        Ok(())
    }

    /// Describes the durable subscriptions of the first of `partitions` that the others need too.
    async fn copies_of_first_partition(
        &self,
        partitions: &[TopicName],
    ) -> ApiResult<Vec<SubscriptionCopy>> {
        let mut copies = Vec::new();
        let (Some(first), Domain::Persistent) = (partitions.first(), self.topic.domain()) else {
            return Ok(copies);
        };
        let snapshot = self.broker.stats(first).await?;
        let detailed = snapshot.details.subscriptions;
        for (stats, details) in snapshot.stats.subscriptions.iter().zip(detailed) {
            if !stats.is_durable {
                continue;
            }
            let creation = match stats.role() {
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
            copies.push(SubscriptionCopy {
                name: stats.name.clone(),
                creation,
                is_paused: stats.is_paused,
            });
        }
        Ok(copies)
    }

    /// Only new partitions get a pause, since an operator may have paused or resumed each of the others.
    async fn copy_pause(&self, copy: &SubscriptionCopy, added: &[TopicName]) -> ApiResult<()> {
        if !copy.is_paused {
            return Ok(());
        }
        let pause = AdminOp::Control {
            subscription: copy.name.clone(),
            control: Control::Pause(true),
        };
        self.execute_on(added, &pause).await
    }

    async fn execute_on(&self, partitions: &[TopicName], op: &AdminOp) -> ApiResult<()> {
        let execute = |partition| {
            self.broker
                .execute_leased(partition, op.clone(), self.lease.path())
        };
        self.broker.try_each(partitions, execute).await?;
        Ok(())
    }
}

fn has_key(entry: &[u8]) -> bool {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    metadata.is_some_and(|metadata| metadata.partition_key.is_some())
}
