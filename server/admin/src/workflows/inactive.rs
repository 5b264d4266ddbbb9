//! Deletes the topics that report their inactivity, and the partitioned topics whose partitions have
//! deleted themselves.

use super::{Condition, LeasedTopic, Sharing, Workflows};
use crate::http::error::ApiResult;
use crate::policies::applied::applied_field;
use futures_util::StreamExt;
use hulse_events::transactions::COORDINATOR_TOPIC;
use hulse_model::{NamespaceName, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

/// How many reported topics are deleted at a time.
const CONCURRENCY: usize = 16;

impl Workflows {
    /// A topic reports again if its deletion fails.
    pub async fn delete_reported(&self, mut topics: Receiver<TopicName>) {
        let delete = |topic| async move {
            if let Err(error) = self.delete_unless_used(&topic, Condition::Inactive).await {
                tracing::warn!("cannot delete the inactive topic {topic}: {error}");
            }
        };
        let topics = futures_util::stream::poll_fn(|task| topics.poll_recv(task));
        topics.for_each_concurrent(CONCURRENCY, delete).await;
    }

    /// The leader looks for them periodically. A topic must be found twice, because a new one may not
    /// have its partitions yet.
    pub async fn delete_inactive_continuously(&self) {
        let (mut changes, mut earlier) = (
            self.broker.watch_settings(),
            BTreeMap::<TopicName, Instant>::new(),
        );
        loop {
            let settings = changes.borrow_and_update().clone();
            let has_changed = timeout(settings.topics.inactive_duration_min, changes.changed())
                .await
                .is_ok();
            let is_leader = self.broker.cluster().is_none_or(|it| it.is_leader());
            if has_changed || !settings.deletes_inactive_partitioned || !is_leader {
                earlier.clear();
                continue;
            }
            let found = self
                .find_without_partitions()
                .await
                .unwrap_or_else(|error| {
                    tracing::warn!("cannot look for inactive partitioned topics: {error}");
                    BTreeSet::new()
                });
            earlier.retain(|topic, _| found.contains(topic));
            for (topic, since) in &earlier {
                if let Err(error) = self.delete_inactive(topic, since.elapsed()).await {
                    tracing::warn!("cannot delete the inactive topic {topic}: {error}");
                }
            }
            for topic in found {
                earlier.entry(topic).or_insert_with(Instant::now);
            }
        }
    }

    async fn find_without_partitions(&self) -> ApiResult<BTreeSet<TopicName>> {
        let mut found = BTreeSet::new();
        for namespace in self.broker.all_namespaces().await? {
            match self.find_in(&namespace).await {
                // The namespace was deleted meanwhile.
                Err(error) if error.is_not_found() => {}
                topics => found.extend(topics?),
            }
        }
        Ok(found)
    }

    async fn find_in(&self, namespace: &NamespaceName) -> ApiResult<Vec<TopicName>> {
        let mut topics = self.broker.partitioned_topics(namespace, true).await?;
        // Its partitions are created when clients first use them.
        topics.retain(|topic| topic.as_str() != COORDINATOR_TOPIC);
        if !topics.is_empty() {
            let logs = self.broker.persistent_topics(namespace, true).await?;
            let used = BTreeSet::from_iter(
                logs.iter()
                    .filter_map(|it| Some(it.rsplit_once("-partition-")?.0)),
            );
            topics.retain(|topic| !used.contains(topic.as_str()));
        }
        Ok(topics)
    }

    async fn delete_inactive(&self, topic: &TopicName, empty_for: Duration) -> ApiResult<()> {
        let policy = applied_field(&self.broker, topic, "inactive_topic_policies").await?;
        // An admin may have deleted the partitions, so the time counts from when they were gone.
        let seconds = policy["maxInactiveDurationSeconds"].as_u64().unwrap_or(0);
        if policy["deleteWhileInactive"] != true || empty_for.as_secs() < seconds {
            return Ok(());
        }
        // Without its partition count, a client could create it unpartitioned, which stops replication.
        let clusters = applied_field(&self.broker, topic, "replication_clusters").await?;
        if clusters.as_array().is_some_and(|all| all.len() > 1) {
            return Ok(());
        }
        if self.broker.cluster().is_some()
            && self.broker.sharing(topic.namespace()).await? != Sharing::Own
        {
            return Ok(());
        }
        self.delete_unless_used(topic, Condition::Empty).await
    }

    async fn delete_unless_used(&self, topic: &TopicName, condition: Condition) -> ApiResult<()> {
        let leased = LeasedTopic::acquire(&self.broker, topic).await?;
        let is_deleted = leased.delete_if(condition).await;
        leased.release().await;
        if is_deleted? {
            tracing::warn!("{topic}: deleted by the inactive topic policy");
        }
        Ok(())
    }
}
