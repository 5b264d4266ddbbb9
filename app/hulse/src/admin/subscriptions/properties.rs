//! The options of `create` and `update` that set a subscription's properties.

use crate::admin::{AdminError, Result};
use crate::units::{parse_duration, parse_property};
use clap::{Args, ValueEnum, value_parser};
use hulse_events::dead_letter::{
    BACKOFF_MAX_MS, BACKOFF_MS, COUNT_LOST_CONNECTIONS, DEAD_LETTER_DELIVERIES,
    DEAD_LETTER_SUBSCRIPTION, DEAD_LETTER_TOPIC, intended_property,
};
use hulse_model::TopicName;
use std::time::Duration;

const POLICY: &str = "Dead letters and backoff (Hulse only)";

#[derive(Args)]
pub struct NewProperties {
    /// Set a property, such as hulse.filter; may be repeated
    #[arg(long = "property", value_name = "KEY=VALUE", value_parser = parse_property)]
    properties: Vec<(String, String)>,
    /// Move a message to the dead-letter topic once so many deliveries have failed
    #[arg(long, value_name = "N", help_heading = POLICY, value_parser = value_parser!(u32).range(1..))]
    max_deliveries: Option<u32>,
    /// The dead-letter topic, instead of TOPIC-SUBSCRIPTION-DLQ
    #[arg(long, value_name = "TOPIC", help_heading = POLICY, value_parser = TopicName::parse)]
    dead_letter_topic: Option<TopicName>,
    /// A subscription to create on the dead-letter topic before its first message
    #[arg(long, value_name = "NAME", help_heading = POLICY)]
    initial_subscription: Option<String>,
    /// Count a lost connection as a failed delivery
    #[arg(long, help_heading = POLICY)]
    count_lost_connections: bool,
    /// The delay before the first redelivery, such as 500ms or 10s; it doubles each time
    #[arg(long, value_name = "DURATION", help_heading = POLICY, value_parser = parse_duration)]
    backoff: Option<Duration>,
    /// The longest delay, instead of 10m
    #[arg(long, value_name = "DURATION", help_heading = POLICY, value_parser = parse_duration)]
    backoff_max: Option<Duration>,
}

/// A part of the policy, by the name of its option.
#[derive(Clone, Copy, ValueEnum)]
pub enum Setting {
    MaxDeliveries,
    DeadLetterTopic,
    InitialSubscription,
    CountLostConnections,
    Backoff,
    BackoffMax,
}

impl Setting {
    /// The property that stores it.
    pub fn key(self) -> &'static str {
        match self {
            Setting::MaxDeliveries => DEAD_LETTER_DELIVERIES,
            Setting::DeadLetterTopic => DEAD_LETTER_TOPIC,
            Setting::InitialSubscription => DEAD_LETTER_SUBSCRIPTION,
            Setting::CountLostConnections => COUNT_LOST_CONNECTIONS,
            Setting::Backoff => BACKOFF_MS,
            Setting::BackoffMax => BACKOFF_MAX_MS,
        }
    }
}

impl NewProperties {
    /// All properties to set. Warns about those that look misspelt.
    pub fn into_pairs(self) -> Result<Vec<(String, String)>> {
        let mut pairs = self.properties.clone();
        for (key, _) in &pairs {
            if let Some(intended) = intended_property(key) {
                tracing::warn!("Hulse has no property '{key}'; did you mean {intended}?");
            }
        }
        for &setting in Setting::value_variants() {
            let Some(value) = self.value_of(setting) else {
                continue;
            };
            let key = setting.key();
            if pairs.iter().any(|(given, _)| given == key) {
                let text = format!("{key} is set both by its own option and by --property");
                return Err(AdminError::usage(text));
            }
            pairs.push((key.to_owned(), value));
        }
        Ok(pairs)
    }

    fn value_of(&self, setting: Setting) -> Option<String> {
        let millis = |duration: Duration| duration.as_millis().to_string();
        match setting {
            Setting::MaxDeliveries => self.max_deliveries.map(|count| count.to_string()),
            Setting::DeadLetterTopic => self.dead_letter_topic.as_ref().map(TopicName::to_string),
            Setting::InitialSubscription => self.initial_subscription.clone(),
            Setting::CountLostConnections => self.count_lost_connections.then(|| "true".to_owned()),
            Setting::Backoff => self.backoff.map(millis),
            Setting::BackoffMax => self.backoff_max.map(millis),
        }
    }
}
