//! The dead letters of a topic's subscriptions, for their lag. Their topics may be slow or unavailable, so
//! whatever is not known in time is left open.

use super::{LagSample, SAMPLE_INTERVAL, sample};
use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use crate::rest::dead_letters::{Waiting, waiting};
use hulse_model::{TopicName, WallTime};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The time allowed for counting those of all subscriptions.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// The time allowed for one sample of all dead-letter topics.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A subscription's dead letters from all partitions. The default is that nothing is known.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DeadLetterLag {
    dead_letters: Option<u64>,
    dead_letter_rate: Option<f64>,
    oldest_dead_letter_age_millis: Option<u64>,
}

impl DeadLetterLag {
    pub(super) const NONE: DeadLetterLag = DeadLetterLag {
        dead_letters: Some(0),
        dead_letter_rate: Some(0.0),
        oldest_dead_letter_age_millis: None,
    };
}

/// By dead-letter topic, a sample of each partition.
type Samples = BTreeMap<TopicName, Vec<LagSample>>;

/// Returns the figures of each of `subscriptions`.
pub(super) async fn measure(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscriptions: Vec<String>,
) -> BTreeMap<String, DeadLetterLag> {
    let Ok(topic) = TopicName::parse(topic.base()) else {
        return BTreeMap::new();
    };
    let deadline = Instant::now() + COUNT_TIMEOUT;
    let counts = broker.each(&subscriptions, |name| count(broker, &topic, name, deadline));
    let counts = counts.await;

    let holders = counts.iter().flatten().flat_map(|it| it.topics.clone());
    let holders = Vec::from_iter(BTreeSet::from_iter(holders));
    let before = sample_all(broker, &holders).await;
    if !before.is_empty() {
        sleep(SAMPLE_INTERVAL).await;
    }
    let after = sample_all(broker, &holders).await;

    let now = broker.now().wall;
    let mut all = BTreeMap::new();
    for (name, count) in subscriptions.into_iter().zip(counts) {
        let source = Source {
            topic: &topic,
            subscription: &name,
        };
        let figures = count.map(|count| source.figures(&count, &before, &after, now));
        all.insert(name, figures.unwrap_or_default());
    }
    all
}

async fn count(
    broker: &BrokerFacade,
    topic: &TopicName,
    subscription: &str,
    deadline: Instant,
) -> Option<Waiting> {
    // `timeout_at` would start the requests nevertheless.
    if Instant::now() >= deadline {
        return None;
    }
    let found = timeout_at(deadline, waiting(broker, topic, subscription)).await;
    found.ok()?.ok()
}

/// Leaves out the topics that fail.
async fn sample_all(broker: &BrokerFacade, topics: &[TopicName]) -> Samples {
    let deadline = Instant::now() + SAMPLE_TIMEOUT;
    let sample = |topic| timeout_at(deadline, sample_partitions(broker, topic));
    let results = broker.each(topics, sample).await;
    let mut samples = Samples::new();
    for (topic, result) in topics.iter().zip(results) {
        if let Ok(Ok(partitions)) = result {
            samples.insert(topic.clone(), partitions);
        }
    }
    samples
}

async fn sample_partitions(broker: &BrokerFacade, topic: &TopicName) -> ApiResult<Vec<LagSample>> {
    let partitions = broker.partitions(topic).await?;
    let sample = |partition| sample(broker, partition);
    broker.try_each(&partitions.names, sample).await
}

/// Where dead letters came from.
struct Source<'a> {
    topic: &'a TopicName,
    subscription: &'a str,
}

impl Source<'_> {
    fn figures(
        &self,
        count: &Waiting,
        before: &Samples,
        after: &Samples,
        now: WallTime,
    ) -> DeadLetterLag {
        DeadLetterLag {
            dead_letters: Some(count.messages),
            dead_letter_rate: self.rate(&count.topics, before, after),
            oldest_dead_letter_age_millis: count.oldest_ms.map(|ms| now.0.saturating_sub(ms)),
        }
    }

    fn rate(&self, topics: &[TopicName], before: &Samples, after: &Samples) -> Option<f64> {
        let mut rate = 0.0;
        for topic in topics {
            for (before, after) in before.get(topic)?.iter().zip(after.get(topic)?) {
                let seconds = after.at.since(before.at).as_secs_f64().max(0.001);
                let received = self.received(after).saturating_sub(self.received(before));
                rate += received as f64 / seconds;
            }
        }
        Some(rate)
    }

    fn received(&self, sample: &LagSample) -> u64 {
        let mut received = 0;
        for found in &sample.stats.dead_letters {
            // As in the count, those without a name belong to the subscription that uses their topic.
            let name = found.subscription.as_deref();
            let is_of_subscription = name.is_none_or(|name| name == self.subscription);
            if found.topic == *self.topic && is_of_subscription {
                received += found.received;
            }
        }
        received
    }
}
