//! Pages with the figures of a topic: `stats` and `partitioned-stats`.

pub(crate) mod figures;
pub(crate) mod internal;
pub(crate) mod lag;
pub(crate) mod of_all;
mod partitioned;

use super::Pages;
use super::admin::{is_true, query_value};
use super::answer::Answer;
use hulse_model::{Domain, TopicName};
use hulse_shard::CloseFigures;
use hulse_topic::SubscriptionStats;
use partitioned::Sum;
use serde_json::{Map, Value, json};

impl Pages {
    pub(super) async fn stats(&self, topic: &TopicName, query: &str) -> Result<Answer, Answer> {
        Ok(Answer::json(&self.stats_of(topic, query).await?))
    }

    pub(super) async fn partitioned_stats(
        &self,
        topic: &TopicName,
        query: &str,
    ) -> Result<Answer, Answer> {
        let parts = self.expect_parts(topic).await?;
        let mut sum = Sum::default();
        let mut each = Map::new();
        let count = parts.len();
        let are_shown =
            query_value(query, "perPartition").is_none() || is_true(query, "perPartition");
        for part in parts {
            let stats = match self.stats_of(&part, query).await {
                Ok(stats) => stats,
                // Somebody has deleted this partition alone.
                Err(answer) if answer.is_not_found() => continue,
                Err(answer) => return Err(answer),
            };
            sum.add(&stats);
            if are_shown {
                each.insert(part.to_string(), stats);
            }
        }
        let metadata = self.partitioned_metadata(topic, count).await;
        Ok(Answer::json(&sum.into_json(metadata, each)))
    }

    async fn stats_of(&self, topic: &TopicName, query: &str) -> Result<Value, Answer> {
        let figures = self.close_figures(topic).await?;
        let now = self.house.now().wall;
        let mut json = figures::topic_json(&figures, now, &self.broker_id());
        match topic.domain() {
            Domain::NonPersistent => figures::add_drops(&mut json, &figures.stats, now),
            Domain::Persistent if is_true(query, "getEarliestTimeInBacklog") => {
                self.add_earliest(topic, &figures, &mut json).await?;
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

    /// When the first message was published that a subscription has not acknowledged; -1: it has acknowledged all.
    async fn add_earliest(
        &self,
        topic: &TopicName,
        figures: &CloseFigures,
        json: &mut Value,
    ) -> Result<(), Answer> {
        let mut first = None;
        for subscription in &figures.stats.subscriptions {
            let time = self.earliest(topic, subscription).await?;
            let field = "earliestMsgPublishTimeInBacklog";
            json["subscriptions"][&subscription.name][field] = json!(time);
            let times = [first, Some(time).filter(|time| *time > 0)];
            first = times.into_iter().flatten().min();
        }
        json["earliestMsgPublishTimeInBacklogs"] = json!(first.unwrap_or(0));
        Ok(())
    }

    async fn earliest(
        &self,
        topic: &TopicName,
        subscription: &SubscriptionStats,
    ) -> Result<i64, Answer> {
        let time = match subscription.lag.oldest {
            None => return Ok(-1),
            Some((_, Some(time))) => Some(time),
            Some((position, None)) => self.published_ms(topic, position).await?,
        };
        // What cannot be read any more has no time.
        Ok(time.map_or(0, |time| i64::try_from(time).unwrap_or(i64::MAX)))
    }
}
