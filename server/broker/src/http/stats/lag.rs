//! `GET /hulse/lag/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME]`: how far subscriptions are behind, in messages and in
//! time, and when they will have caught up. A page of our own, beside Pulsar's statistics, which count entries.
//!
//! How fast a subscription is comes of looking twice, a second apart; so long the answer takes, and longer if messages have to
//! be counted first that nobody counted when they came.

use crate::http::Pages;
use crate::http::admin::query_value;
use crate::http::answer::Answer;
use crate::http::metrics::lines::{Kind, Lines};
use crate::http::topics::TopicPath;
use hulse_events::{TaskResult, TopicTask, Which};
use hulse_model::{Moment, Position, TopicName, WallTime};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_topic::{Lag, TopicStats};
use serde_json::{Value, json};
use std::time::Duration;

/// Between the two looks.
const SPAN: Duration = Duration::from_secs(1);

/// So long partitions count, one after the other.
const COUNT_MAX: Duration = Duration::from_secs(5);

/// One look at a topic.
struct Look {
    topic: TopicName,
    at: Moment,
    stats: TopicStats,
}

impl Pages {
    pub(crate) async fn lag(&self, path: &TopicPath<'_>, query: &str) -> Answer {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(answer) => return answer,
        };
        let lags = self.lags(&topic, query_value(query, "subscription")).await;
        lags.map_or_else(|answer| answer, |all| Answer::json(&all))
    }

    async fn lags(
        &self,
        topic: &TopicName,
        subscription: Option<String>,
    ) -> Result<Vec<Value>, Answer> {
        let parts = self.parts_of(topic, false).await?;
        let has_parts = parts.is_some();
        let parts = parts.unwrap_or_else(|| vec![topic.clone()]);
        // Whatever comes of it: what is missing is guessed, and what is wrong is said by the look.
        let _ = tokio::time::timeout(COUNT_MAX, self.count(&parts)).await;
        let before = self.look_at(&parts, has_parts).await?;
        tokio::time::sleep(SPAN).await;
        let parts: Vec<TopicName> = before.iter().map(|look| look.topic.clone()).collect();
        let mut all = Vec::new();
        for (now, before) in self.look_at(&parts, false).await?.iter().zip(&before) {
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
                Err(Answer::refused(404, &text))
            }
            _ => Ok(all),
        }
    }

    /// So that nothing is guessed, as far as there is time.
    async fn count(&self, parts: &[TopicName]) {
        for topic in parts {
            let _ = self.task(topic, TopicTask::Count).await;
        }
    }

    /// `may_miss`: somebody may have deleted some of them alone.
    async fn look_at(&self, parts: &[TopicName], may_miss: bool) -> Result<Vec<Look>, Answer> {
        let mut all = Vec::new();
        for topic in parts {
            let stats = match self.close_figures(topic).await {
                Ok(figures) => figures.stats,
                Err(no) if may_miss && no.is_not_found() => continue,
                Err(no) => return Err(no),
            };
            all.push(Look {
                topic: topic.clone(),
                at: self.house.now().moment,
                stats,
            });
        }
        Ok(all)
    }

    /// When a message was published that was stored before the topic was loaded.
    pub(super) async fn published_ms(
        &self,
        topic: &TopicName,
        position: Position,
    ) -> Result<Option<u64>, Answer> {
        let task = TopicTask::Read(Which::At(position));
        let TaskResult::Entry(Some(entry)) = self.task(topic, task).await? else {
            return Ok(None);
        };
        let headers = EntryHeaders::parse(&entry.body).ok();
        let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
        Ok(metadata.map(|metadata| metadata.publish_time_ms))
    }

    fn lag_json(&self, name: &str, lag: Lag, now: &Look, before: &Look) -> Value {
        let seconds = now.at.since(before.at).as_secs_f64().max(0.001);
        let (came, went) = now.stats.passed_since(&before.stats, name);
        let age = lag.oldest.and_then(|(_, since_ms)| since_ms);
        let age = age.map(|since_ms| self.house.now().wall.0.saturating_sub(since_ms));
        let (came, went) = (came as f64 / seconds, went as f64 / seconds);
        json!({
            "topic": now.topic.to_string(),
            "subscription": name,
            "messages": lag.messages(),
            "deliverable": lag.deliverable,
            "delayed": lag.delayed,
            "resting": lag.resting,
            "inFlight": lag.in_flight,
            "guessed": lag.guessed,
            "oldestMessage": lag.oldest.map(|(position, _)| position.to_string()),
            "oldestAgeMillis": age,
            "publishRate": came,
            "drainRate": went,
            "secondsToDrain": lag.seconds_to_drain(came, went),
        })
    }
}

/// For the metrics page: of a subscription, messages that came since its topic was loaded, and that it has acknowledged,
/// counted from anywhere.
pub(crate) fn totals(stats: &TopicStats, lag: &Lag) -> [u64; 2] {
    const ANYWHERE: u64 = 1 << 60;
    let came = stats.messages_in;
    [came, (ANYWHERE + came).saturating_sub(lag.messages())]
}

/// The same page's lines about it. A time that is not known has no line, nor has one that would never come.
pub(crate) fn lines_of(lag: &Lag, [came, went]: [f64; 2], now: WallTime, lines: &mut Lines) {
    for (state, value) in [
        ("deliverable", lag.deliverable),
        ("delayed", lag.delayed),
        ("resting", lag.resting),
        ("in_flight", lag.in_flight),
    ] {
        let name = "hulse_subscription_lag_messages";
        lines.add_part(name, Some(("state", state)), Kind::Gauge, value);
    }
    let name = "hulse_subscription_lag_guessed_messages";
    lines.add(name, Kind::Gauge, lag.guessed);
    let name = "hulse_subscription_drain_rate";
    lines.add(name, Kind::Gauge, went);
    if let Some(seconds) = lag.seconds_to_drain(came, went) {
        let name = "hulse_subscription_drain_seconds";
        lines.add(name, Kind::Gauge, seconds);
    }
    let age = match lag.oldest {
        None => Some(0),
        Some((_, since_ms)) => since_ms
            .or(lag.oldest_about_ms)
            .map(|since_ms| now.0.saturating_sub(since_ms)),
    };
    if let Some(age_ms) = age {
        let name = "hulse_subscription_lag_seconds";
        lines.add(name, Kind::Gauge, age_ms as f64 / 1000.0);
    }
}
