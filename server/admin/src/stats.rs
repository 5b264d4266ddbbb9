//! The `stats` and `partitioned-stats` endpoints.

pub(crate) mod broker_stats;
pub(crate) mod internal;
pub(crate) mod lag;
mod partitioned;
pub(crate) mod topic_stats;

use super::HttpApi;
use super::admin::{is_true, query_value};
use super::response::HttpResponse;
use hulse_model::{Domain, TopicName};
use hulse_shard::DetailedTopicStats;
use hulse_topic::SubscriptionStats;
use partitioned::AggregatedStats;
use serde_json::{Map, Value, json};

impl HttpApi {
    pub(super) async fn stats(
        &self,
        topic: &TopicName,
        query: &str,
    ) -> Result<HttpResponse, HttpResponse> {
        Ok(HttpResponse::json(&self.stats_of(topic, query).await?))
    }

    pub(super) async fn partitioned_stats(
        &self,
        topic: &TopicName,
        query: &str,
    ) -> Result<HttpResponse, HttpResponse> {
        let parts = self.require_partitions(topic).await?;
        let mut sum = AggregatedStats::default();
        let mut per_partition = Map::new();
        let count = parts.len();
        let include_partitions =
            query_value(query, "perPartition").is_none() || is_true(query, "perPartition");
        for part in parts {
            let stats = match self.stats_of(&part, query).await {
                Ok(stats) => stats,
                // This partition was deleted individually.
                Err(response) if response.is_not_found() => continue,
                Err(response) => return Err(response),
            };
            sum.add(&stats);
            if include_partitions {
                per_partition.insert(part.to_string(), stats);
            }
        }
        let metadata = self.partitioned_metadata(topic, count).await;
        Ok(HttpResponse::json(&sum.into_json(metadata, per_partition)))
    }

    async fn stats_of(&self, topic: &TopicName, query: &str) -> Result<Value, HttpResponse> {
        let snapshot = self.detailed_stats(topic).await?;
        let now = self.broker.now().wall;
        let mut json = topic_stats::topic_json(&snapshot, now, &self.broker_id());
        match topic.domain() {
            Domain::NonPersistent => topic_stats::add_drop_rates(&mut json, &snapshot.stats, now),
            Domain::Persistent if is_true(query, "getEarliestTimeInBacklog") => {
                self.add_earliest_publish_times(topic, &snapshot, &mut json)
                    .await?;
            }
            Domain::Persistent => {}
        }
        if is_true(query, "excludePublishers") {
            json["publishers"] = json!([]);
        }
        if is_true(query, "excludeConsumers") {
            let all = json["subscriptions"].as_object_mut().into_iter().flatten();
            all.for_each(|(_, subscription)| subscription["consumers"] = json!([]));
        }
        Ok(json)
    }

    /// Adds the publish time of each subscription's oldest unacknowledged message, or -1 if it has
    /// no backlog.
    async fn add_earliest_publish_times(
        &self,
        topic: &TopicName,
        snapshot: &DetailedTopicStats,
        json: &mut Value,
    ) -> Result<(), HttpResponse> {
        let mut first = None;
        for subscription in &snapshot.stats.subscriptions {
            let time = self.earliest_publish_time(topic, subscription).await?;
            let field = "earliestMsgPublishTimeInBacklog";
            json["subscriptions"][&subscription.name][field] = json!(time);
            let times = [first, Some(time).filter(|time| *time > 0)];
            first = times.into_iter().flatten().min();
        }
        json["earliestMsgPublishTimeInBacklogs"] = json!(first.unwrap_or(0));
        Ok(())
    }

    async fn earliest_publish_time(
        &self,
        topic: &TopicName,
        subscription: &SubscriptionStats,
    ) -> Result<i64, HttpResponse> {
        let time = match subscription.lag.oldest {
            None => return Ok(-1),
            Some((_, Some(time))) => Some(time),
            Some((position, None)) => self.published_ms(topic, position).await?,
        };
        // Report 0 if the entry can no longer be read.
        Ok(time.map_or(0, |time| i64::try_from(time).unwrap_or(i64::MAX)))
    }
}
