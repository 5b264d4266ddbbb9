//! Deletes the partitioned topics whose partitions an inactive topic policy has deleted.

use super::deletion::{DeleteError, Marked};
use super::{LeasedTopic, Workflows};
use crate::http::error::ApiResult;
use crate::policies::applied::applied_field;
use hulse_events::AdminOp;
use hulse_events::transactions::COORDINATOR_TOPIC;
use hulse_model::{NamespaceName, TopicName};
use hulse_resources::ResourceRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::time::timeout;

impl Workflows {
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
        let tenants: Vec<String> = self.broker.metadata(ResourceRequest::Tenants).await?;
        let mut found = BTreeSet::new();
        for tenant in tenants {
            for namespace in self.broker.namespaces(tenant).await? {
                found.extend(self.find_in(&namespace).await?);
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
        let leased = LeasedTopic::acquire(&self.broker, topic).await?;
        let topic = topic.clone();
        if leased
            .lease
            .metadata(ResourceRequest::RecordInactiveIntent { topic })
            .await?
        {
            leased.delete_unless_recreated().await?;
            leased.clear_intent().await;
        }
        leased.release().await;
        Ok(())
    }
}

impl LeasedTopic {
    /// The marker stops new partitions, and opening one waits for a creation that is under way.
    pub(super) async fn delete_unless_recreated(&self) -> ApiResult<()> {
        let mark = |deleted| ResourceRequest::MarkPartitionedDeleted {
            topic: self.topic.clone(),
            deleted,
        };
        let marked: Marked = self.lease.metadata(mark(true)).await?;
        for partition in self.topic.partitions(marked.partitions) {
            let opened = self
                .broker
                .execute_leased(&partition, AdminOp::Open, self.lease.path())
                .await;
            if !opened.is_err_and(|error| error.is_missing_topic()) {
                return self.lease.update_metadata(mark(false)).await;
            }
        }
        self.delete_partitioned(false)
            .await
            .map_err(DeleteError::into_inner)?;
        tracing::info!("{}: deleted by the inactive topic policy", self.topic);
        Ok(())
    }
}
