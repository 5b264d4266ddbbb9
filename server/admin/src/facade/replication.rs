//! Gives replicated topics their partitions on the other clusters before they are used. A client
//! there would otherwise create a non-partitioned topic, which no replicator can feed.

use super::BrokerFacade;
use crate::http::error::ApiResult;
use crate::policies::applied::applied_field;
use futures_util::future::join_all;
use hulse_events::AdminOp;
use hulse_model::{NamespaceName, TopicName};
use serde_json::Value;
use std::time::Duration;

/// How long an admin call waits for the other clusters. The work then goes on in the background.
const WAIT_MAX: Duration = Duration::from_secs(20);

impl BrokerFacade {
    /// Call when a namespace's clusters have changed.
    pub async fn replicate_partitions_in(&self, namespace: &NamespaceName) -> ApiResult<()> {
        for persistent in [true, false] {
            self.replicate_partitions(self.partitioned_topics(namespace, persistent).await?)
                .await;
        }
        Ok(())
    }

    /// Call when the partitions or the clusters of topics have changed. What fails here, their
    /// replicators do when they run.
    pub async fn replicate_partitions(&self, topics: Vec<TopicName>) {
        if !self.settings().replication.creates_topics {
            return;
        }
        let broker = self.clone();
        let task = tokio::spawn(async move {
            for topic in topics {
                if let Err(error) = broker.replicate_partitions_of(&topic).await {
                    tracing::warn!("cannot replicate the partitions of {topic} now: {error}");
                }
            }
        });
        drop(tokio::time::timeout(WAIT_MAX, task).await);
    }

    async fn replicate_partitions_of(&self, topic: &TopicName) -> ApiResult<()> {
        let clusters = applied_field(self, topic, "replication_clusters").await?;
        let clusters = clusters
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let (own, remotes): (Vec<_>, Vec<_>) =
            clusters.partition(|it| *it == self.settings().cluster);
        if own.is_empty() || remotes.is_empty() {
            return Ok(());
        }
        let count = self.partition_count(topic, false).await?;
        let Some(last) = topic.partitions(count).last() else {
            return Ok(());
        };
        let create = |remote| self.0.context.replicate_partitions(remote, &last);
        let results = join_all(Vec::from_iter(remotes.iter().copied().map(create))).await;
        for (remote, result) in remotes.iter().zip(results) {
            if let Err(reason) = result {
                tracing::warn!("cannot create the partitions of {topic} on {remote} now: {reason}");
            }
        }
        // Its replicators try again, and copy the schemas.
        self.execute(&last, AdminOp::Open).await.map(drop)
    }
}
