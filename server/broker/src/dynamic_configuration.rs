//! Configuration keys that can change at runtime. Their stored values override the configuration of
//! every broker, and namespace and topic policies override them in turn.

use crate::BrokerSettings;
use crate::components::topic_settings;
use crate::context::BrokerContext;
use crate::metadata::change_feed::Changes;
use hulse_metadata_store::MetadataError;
use hulse_resources::{ResourceRequest, partitions_max};
use hulse_shard::ShardInput;
use hulse_topic::TopicSettings;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// What a key accepts, and where its value goes.
enum Setter {
    Flag(fn(&mut BrokerSettings, bool)),
    /// Zero or less means no limit.
    Limit(fn(&mut BrokerSettings, u64)),
    /// From 1 to the hard limit on partitions.
    Count(fn(&mut BrokerSettings, u32)),
    /// Receives whether the type is `partitioned`.
    TopicType(fn(&mut BrokerSettings, bool)),
}

use Setter::{Count, Flag, Limit, TopicType};

#[rustfmt::skip]
const KEYS: &[(&str, Setter)] = &[
    ("allowAutoSubscriptionCreation", Flag(|s, v| s.topics.auto_create_subscriptions = v)),
    ("allowAutoTopicCreation", Flag(|s, v| s.topics.auto_create_topics = v)),
    ("allowAutoTopicCreationType", TopicType(|s, v| s.auto_topics_are_partitioned = v)),
    ("defaultNumPartitions", Count(|s, v| s.auto_partitions = v)),
    ("dispatchThrottlingRatePerSubscriptionInByte", Limit(|s, v| s.topics.subscription_dispatch_rate.bytes = v)),
    ("dispatchThrottlingRatePerSubscriptionInMsg", Limit(|s, v| s.topics.subscription_dispatch_rate.messages = v)),
    ("dispatchThrottlingRatePerTopicInByte", Limit(|s, v| s.topics.dispatch_rate.bytes = v)),
    ("dispatchThrottlingRatePerTopicInMsg", Limit(|s, v| s.topics.dispatch_rate.messages = v)),
    ("maxPublishRatePerTopicInBytes", Limit(|s, v| s.topics.publish_rate.bytes = v)),
    ("maxPublishRatePerTopicInMessages", Limit(|s, v| s.topics.publish_rate.messages = v)),
    ("maxTopicsPerNamespace", Limit(|s, v| s.topics.topics_per_namespace_max = v as usize)),
    ("subscribeRatePeriodPerConsumerInSecond", Count(|s, v| s.topics.subscribe_rate.period = Duration::from_secs(v.into()))),
    ("subscribeThrottlingRatePerConsumer", Limit(|s, v| s.topics.subscribe_rate.messages = v)),
];

/// The keys that can change at runtime, sorted.
pub fn keys() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|(key, _)| *key)
}

/// Sets a key, or returns the reason why it or its value is not accepted.
pub fn set(settings: &mut BrokerSettings, key: &str, value: &str) -> Result<(), String> {
    let Some((_, setter)) = KEYS.iter().find(|(name, _)| *name == key) else {
        return Err("Can't update non-dynamic configuration".to_owned());
    };
    let invalid =
        |expected: &str| format!("Invalid dynamic-config value: {key} must be {expected}");
    let max = partitions_max(0);
    match (setter, value.to_ascii_lowercase().as_str()) {
        (Flag(set), text) => set(
            settings,
            text.parse().map_err(|_| invalid("true or false"))?,
        ),
        (Limit(set), text) => {
            let limit: i64 = text.parse().map_err(|_| invalid("an integer"))?;
            set(settings, limit.max(0).unsigned_abs());
        }
        (Count(set), text) => match text.parse() {
            Ok(count) if (1..=max).contains(&count) => set(settings, count),
            _ => return Err(invalid(&format!("an integer from 1 to {max}"))),
        },
        (TopicType(set), "partitioned") => set(settings, true),
        (TopicType(set), "non-partitioned") => set(settings, false),
        (TopicType(_), _) => return Err(invalid("partitioned or non-partitioned")),
    }
    settings.configuration.retain(|(name, _)| name != key);
    settings
        .configuration
        .push((key.to_owned(), value.to_owned()));
    Ok(())
}

/// The settings with the stored values applied, and the stored keys that had to be ignored.
pub fn apply<'a>(configured: &BrokerSettings, stored: &'a Value) -> (BrokerSettings, Vec<&'a str>) {
    let (mut settings, mut ignored) = (configured.clone(), Vec::new());
    for (key, value) in stored.as_object().into_iter().flatten() {
        if set(&mut settings, key, value.as_str().unwrap_or_default()).is_err() {
            ignored.push(key.as_str());
        }
    }
    (settings, ignored)
}

/// Applies the stored values, then follows their changes.
pub(crate) async fn start(broker: Arc<BrokerContext>) -> Result<(), MetadataError> {
    let feed = broker.resources.watch_configuration()?;
    let mut current = topic_settings(&broker.settings);
    broker
        .resources
        .set_default_topics_max(current.topics_per_namespace_max);
    let mut failed = reload(&broker, &mut current).await;
    tokio::spawn(async move {
        loop {
            let (_, count) = feed.next(failed).await;
            failed = reload(&broker, &mut current).await;
            feed.mark_handled(count);
        }
    });
    Ok(())
}

/// Keeps the current settings if the stored ones cannot be read, and asks for a retry.
async fn reload(broker: &BrokerContext, current: &mut TopicSettings) -> Changes {
    let stored = match broker
        .resources
        .request(ResourceRequest::DynamicConfiguration)
        .await
    {
        Ok(stored) => stored,
        Err(error) => {
            tracing::warn!("cannot read the dynamic configuration, retrying: {error}");
            return Changes {
                reload: true,
                ..Changes::default()
            };
        }
    };
    let (settings, ignored) = apply(&broker.settings, &stored);
    if !ignored.is_empty() {
        tracing::warn!("ignoring unsupported or invalid dynamic configuration: {ignored:?}");
    }
    let settings = topic_settings(&settings);
    if settings != *current {
        broker
            .resources
            .set_default_topics_max(settings.topics_per_namespace_max);
        for inbox in &broker.inboxes {
            inbox.push([ShardInput::SettingsChanged(Box::new(settings.clone()))]);
        }
        *current = settings;
    }
    Changes::default()
}
