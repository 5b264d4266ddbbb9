//! `GET /hulse/lag/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME]`: subscription lag in messages
//! and in time, and the estimated time to catch up. This is a Hulse extension; Pulsar's stats count
//! entries.
//!
//! Rates come from two samples one second apart, so a request takes at least that long, and longer
//! if stored messages have to be counted first.

use crate::HttpApi;
use crate::admin::query_value;
use crate::metrics::samples::{MetricType, Samples};
use crate::response::HttpResponse;
use crate::topics::TopicPath;
use hulse_events::{AdminOp, AdminResult, EntrySelector};
use hulse_model::{Instant, Position, TopicName, WallTime};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_topic::{Lag, TopicStats};
use serde_json::{Value, json};
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Total time allowed for counting messages, one partition after another.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// A topic's stats at one instant.
struct LagSample {
    topic: TopicName,
    at: Instant,
    stats: TopicStats,
}

impl HttpApi {
    pub(crate) async fn lag(&self, path: &TopicPath<'_>, query: &str) -> HttpResponse {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(response) => return response,
        };
        let lags = self.lags(&topic, query_value(query, "subscription")).await;
        lags.map_or_else(|response| response, |all| HttpResponse::json(&all))
    }

    async fn lags(
        &self,
        topic: &TopicName,
        subscription: Option<String>,
    ) -> Result<Vec<Value>, HttpResponse> {
        let parts = self.partition_names(topic, false).await?;
        let is_partitioned = parts.is_some();
        let parts = parts.unwrap_or_else(|| vec![topic.clone()]);
        // Best effort: missing counts are estimated, and errors surface when sampling.
        let _ = tokio::time::timeout(COUNT_TIMEOUT, self.count_messages(&parts)).await;
        let before = self.sample_stats(&parts, is_partitioned).await?;
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let parts: Vec<TopicName> = before.iter().map(|sample| sample.topic.clone()).collect();
        let mut all = Vec::new();
        for (now, before) in self.sample_stats(&parts, false).await?.iter().zip(&before) {
            let wanted = |name: &str| subscription.as_deref().is_none_or(|wanted| wanted == name);
            let found = now.stats.subscriptions.iter();
            for found in found.filter(|found| wanted(&found.name)) {
                let mut lag = found.lag;
                if let Some((position, None)) = lag.oldest {
                    let since_ms = self.published_ms(&now.topic, position).await?;
                    lag.oldest = Some((position, since_ms));
                }
                all.push(self.lag_json(&found.name, lag, now, before));
            }
        }
        match (all.is_empty(), subscription) {
            (true, Some(name)) => {
                let text = format!("Subscription {name} not found for topic {topic}");
                Err(HttpResponse::error(404, &text))
            }
            _ => Ok(all),
        }
    }

    /// Counts stored messages so that the lag is exact instead of estimated.
    async fn count_messages(&self, parts: &[TopicName]) {
        for topic in parts {
            let _ = self.execute(topic, AdminOp::ComputeLag).await;
        }
    }

    /// `skip_missing` tolerates individually deleted partitions.
    async fn sample_stats(
        &self,
        parts: &[TopicName],
        skip_missing: bool,
    ) -> Result<Vec<LagSample>, HttpResponse> {
        let mut all = Vec::new();
        for topic in parts {
            let stats = match self.detailed_stats(topic).await {
                Ok(snapshot) => snapshot.stats,
                Err(response) if skip_missing && response.is_not_found() => continue,
                Err(response) => return Err(response),
            };
            all.push(LagSample {
                topic: topic.clone(),
                at: self.broker.now().instant,
                stats,
            });
        }
        Ok(all)
    }

    /// Reads the publish time of an entry that was stored before the topic was loaded.
    pub(super) async fn published_ms(
        &self,
        topic: &TopicName,
        position: Position,
    ) -> Result<Option<u64>, HttpResponse> {
        let op = AdminOp::Read(EntrySelector::At(position));
        let AdminResult::Entry(Some(entry)) = self.execute(topic, op).await? else {
            return Ok(None);
        };
        let headers = EntryHeaders::parse(&entry.body).ok();
        let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
        Ok(metadata.map(|metadata| metadata.publish_time_ms))
    }

    fn lag_json(&self, name: &str, lag: Lag, now: &LagSample, before: &LagSample) -> Value {
        let seconds = now.at.since(before.at).as_secs_f64().max(0.001);
        let (published, acked) = now.stats.progress_since(&before.stats, name);
        let age = lag.oldest.and_then(|(_, since_ms)| since_ms);
        let age = age.map(|since_ms| self.broker.now().wall.0.saturating_sub(since_ms));
        let (published, acked) = (published as f64 / seconds, acked as f64 / seconds);
        json!({
            "topic": now.topic.to_string(),
            "subscription": name,
            "messages": lag.messages(),
            "deliverable": lag.deliverable,
            "delayed": lag.delayed,
            "resting": lag.in_backoff,
            "inFlight": lag.in_flight,
            "guessed": lag.estimated,
            "oldestMessage": lag.oldest.map(|(position, _)| position.to_string()),
            "oldestAgeMillis": age,
            "publishRate": published,
            "drainRate": acked,
            "secondsToDrain": lag.seconds_to_drain(published, acked),
        })
    }
}

/// Totals for rate metrics: messages published since the topic was loaded, and messages
/// acknowledged plus an arbitrary offset.
pub(crate) fn totals(stats: &TopicStats, lag: &Lag) -> [u64; 2] {
    const OFFSET: u64 = 1 << 60;
    let published = stats.messages_in;
    [
        published,
        (OFFSET + published).saturating_sub(lag.messages()),
    ]
}

/// Adds a subscription's lag metrics. Unknown and infinite durations are omitted.
pub(crate) fn add_samples(
    lag: &Lag,
    [published, acked]: [f64; 2],
    now: WallTime,
    samples: &mut Samples,
) {
    for (state, value) in [
        ("deliverable", lag.deliverable),
        ("delayed", lag.delayed),
        ("resting", lag.in_backoff),
        ("in_flight", lag.in_flight),
    ] {
        let name = "hulse_subscription_lag_messages";
        samples.add_labeled(name, Some(("state", state)), MetricType::Gauge, value);
    }
    let name = "hulse_subscription_lag_guessed_messages";
    samples.add(name, MetricType::Gauge, lag.estimated);
    let name = "hulse_subscription_drain_rate";
    samples.add(name, MetricType::Gauge, acked);
    if let Some(seconds) = lag.seconds_to_drain(published, acked) {
        let name = "hulse_subscription_drain_seconds";
        samples.add(name, MetricType::Gauge, seconds);
    }
    let age = match lag.oldest {
        None => Some(0),
        Some((_, since_ms)) => since_ms
            .or(lag.oldest_estimated_ms)
            .map(|since_ms| now.0.saturating_sub(since_ms)),
    };
    if let Some(age_ms) = age {
        let name = "hulse_subscription_lag_seconds";
        samples.add(name, MetricType::Gauge, age_ms as f64 / 1000.0);
    }
}
