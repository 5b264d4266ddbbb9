//! `GET /hulse/lag/DOMAIN/TENANT/NAMESPACE/TOPIC[?subscription=NAME]`: subscription lag in messages
//! and in time, and the estimated time to catch up. This is a Hulse extension; Pulsar's stats count
//! entries.
//!
//! Rates come from two samples one second apart, so a request takes at least that long, and longer
//! if stored messages have to be counted first.

mod dead_letters;

use super::prelude::*;
use crate::overview::{is_stalled, is_users};
use crate::stats::transaction::OldestTransaction;
use dead_letters::DeadLetterLag;
use futures_util::FutureExt;
use hulse_events::AdminOp;
use hulse_model::{Instant, TopicName, WallTime};
use hulse_topic::{SubscriptionStats, TopicStats};
use std::collections::BTreeSet;
use std::time::Duration;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/lag/{topic-domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "", OnTopic(TopicOp::GetStats), TopicOwner, lag);
}

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Total time allowed for counting messages.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// A topic's stats at one instant.
struct LagSample {
    topic: TopicName,
    at: Instant,
    stats: TopicStats,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LagQuery {
    subscription: Option<String>,
    stalled_after: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SubscriptionLag {
    topic: TopicName,
    subscription: String,
    messages: u64,
    deliverable: u64,
    delayed: u64,
    #[serde(rename = "resting")]
    in_backoff: u64,
    in_flight: u64,
    #[serde(rename = "guessed")]
    estimated: u64,
    oldest_message: Option<String>,
    oldest_age_millis: Option<u64>,
    publish_rate: f64,
    drain_rate: f64,
    seconds_to_drain: Option<f64>,
    stalled: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    paused: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_transaction: Option<OldestTransaction>,
    /// Only a subscription's first object has them, so that they add up like the other fields.
    #[serde(flatten)]
    dead_letters: DeadLetterLag,
}

async fn lag(
    broker: BrokerFacade,
    memory: ResponseMemory,
    Topic(topic): Topic,
    Query(query): Query<LagQuery>,
) -> ApiResult<Json<Vec<SubscriptionLag>>> {
    let stalled_after = super::overview::stalled_after(query.stalled_after.as_deref())?;
    let subscription = query.subscription;
    let partitions = broker.partitions(&topic).await?;
    memory
        .reserve_for_partitions(partitions.names.len())
        .await?;
    // Counting makes the lag exact. Missing counts are estimated, and errors surface when sampling.
    let count = |partition| broker.execute(partition, AdminOp::ComputeLag);
    drop(tokio::time::timeout(COUNT_TIMEOUT, broker.each(&partitions.names, count)).await);
    let sample = |partition| sample(&broker, partition).map(|it| partitions.unless_deleted(it));
    let before = broker.try_each(&partitions.names, sample).await?;
    let wanted = |name: &str| subscription.as_deref().is_none_or(|wanted| wanted == name);
    let mut names = durable_subscriptions(before.iter().flatten());
    names.retain(|name| wanted(name));
    let after = async {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        broker.try_each(&partitions.names, sample).await
    };
    let dead_letters = dead_letters::measure(&broker, &topic, names);
    let (after, mut dead_letters) = tokio::join!(after, dead_letters);
    let samples: Vec<(LagSample, LagSample)> = before
        .into_iter()
        .zip(after?)
        .filter_map(|(before, after)| before.zip(after))
        .collect();
    let mut all = Vec::new();
    for (before, after) in &samples {
        let found = after.stats.subscriptions.iter();
        for found in found.filter(|found| wanted(&found.name)) {
            let mut found = found.clone();
            // The entry was stored before the topic was loaded.
            if let Some((position, None)) = found.lag.oldest {
                let since_ms = broker.publish_time(&after.topic, position).await?;
                found.lag.oldest = Some((position, since_ms));
            }
            let now = broker.now().wall;
            let mut summary = summarize(&found, (before, after), now, stalled_after);
            if let Some(figures) = dead_letters.remove(&found.name) {
                summary.dead_letters = figures;
            }
            all.push(summary);
        }
    }
    match (all.is_empty(), subscription) {
        (true, Some(name)) => {
            let text = format!("Subscription {name} not found for topic {topic}");
            Err(ApiError::new(404, text))
        }
        _ => Ok(Json(all)),
    }
}

async fn sample(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<LagSample> {
    let stats = broker.stats(topic).await?.stats;
    Ok(LagSample {
        topic: topic.clone(),
        at: broker.now().instant,
        stats,
    })
}

/// The names of the applications' durable subscriptions in any partition.
fn durable_subscriptions<'a>(samples: impl Iterator<Item = &'a LagSample>) -> Vec<String> {
    let all = samples.flat_map(|sample| &sample.stats.subscriptions);
    let names: BTreeSet<&String> = all.filter(|it| is_users(it)).map(|it| &it.name).collect();
    names.into_iter().cloned().collect()
}

fn summarize(
    subscription: &SubscriptionStats,
    (before, after): (&LagSample, &LagSample),
    now: WallTime,
    stalled_after: u64,
) -> SubscriptionLag {
    let (name, lag) = (&subscription.name, subscription.lag);
    let seconds = after.at.since(before.at).as_secs_f64().max(0.001);
    let (published, acked) = after.stats.progress_since(&before.stats, name);
    let (published, acked) = (published as f64 / seconds, acked as f64 / seconds);
    let oldest_ms = lag.oldest.and_then(|(_, since_ms)| since_ms);
    SubscriptionLag {
        topic: after.topic.clone(),
        subscription: name.to_owned(),
        messages: lag.messages(),
        deliverable: lag.deliverable,
        delayed: lag.delayed,
        in_backoff: lag.in_backoff,
        in_flight: lag.in_flight,
        estimated: lag.estimated,
        oldest_message: lag.oldest.map(|(position, _)| position.to_string()),
        oldest_age_millis: oldest_ms.map(|since_ms| now.0.saturating_sub(since_ms)),
        publish_rate: published,
        drain_rate: acked,
        seconds_to_drain: lag.seconds_to_drain(published, acked),
        stalled: is_stalled(subscription, now, stalled_after),
        paused: subscription.is_paused,
        oldest_transaction: OldestTransaction::of(&after.stats, now),
        dead_letters: DeadLetterLag::NONE,
    }
}
