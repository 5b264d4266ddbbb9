//! The redelivery backoff and dead-letter policy, parsed from subscription properties.

use crate::subscription::admission::is_reserved;
use hulse_cursor::Cursor;
use hulse_events::CursorProperty;
use hulse_events::dead_letter::{
    BACKOFF_MAX_MS as BACKOFF_MAX, BACKOFF_MS as BACKOFF, COUNT_LOST_CONNECTIONS as COUNT_LOST,
    DEAD_LETTER_DELIVERIES as DELIVERIES, DEAD_LETTER_ROLE,
    DEAD_LETTER_SUBSCRIPTION as INITIAL_SUBSCRIPTION, DEAD_LETTER_TOPIC as TARGET,
    default_dead_letter_topic, intended_property,
};
use hulse_model::{Backoff, Domain, TopicName};
use std::time::Duration;

/// An unknown property with one of these prefixes is rejected as a typo.
const RESERVED_PREFIXES: [&str; 2] = [
    CursorProperty::DeadLetterPolicy.key(),
    CursorProperty::Backoff.key(),
];

/// Expectation: libraries send acks up to 100 ms late, so the nack of one message can overtake the acks of
/// the rest of its batch.
const GROUPED_ACKS_DELAY: Duration = Duration::from_millis(250);

const DELIVERIES_MAX: u64 = 1_000_000;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const BACKOFF_MAX_DEFAULT_MS: u64 = 10 * 60 * 1000;

/// Maximum total size of a subscription's properties. They are written with every cursor snapshot.
const BYTES_MAX: usize = 256 * 1024;

/// The policy of one subscription. Only Shared and Key_Shared subscriptions count deliveries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RetryPolicy {
    /// The delivery limit; `None` means unlimited.
    deliveries_max: Option<u32>,
    pub counts_lost_connections: bool,
    target: Option<TopicName>,
    pub initial_subscription: Option<String>,
    /// The role on whose behalf dead letters are published.
    pub role: Option<String>,
    backoff: Duration,
    backoff_max: Duration,
}

impl RetryPolicy {
    /// Reads the policy from properties that were validated when they were set.
    pub fn from_cursor(cursor: &Cursor) -> RetryPolicy {
        let pairs = cursor.string_properties().iter();
        RetryPolicy::parse(pairs.map(|(key, value)| (key.as_str(), value.as_str())))
            .unwrap_or_default()
    }

    /// Returns a user-facing message for the first invalid property.
    fn parse<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Result<RetryPolicy, String> {
        let mut policy = RetryPolicy::default();
        let mut backoff_max = None;
        for (key, value) in pairs {
            match key {
                DELIVERIES => {
                    let max = number(key, value, DELIVERIES_MAX)?;
                    policy.deliveries_max = u32::try_from(max).ok();
                }
                COUNT_LOST => {
                    let counts = value.parse();
                    policy.counts_lost_connections = counts.map_err(|_| {
                        format!("{COUNT_LOST} must be true or false, not '{value}'")
                    })?;
                }
                TARGET => policy.target = Some(target(value)?),
                INITIAL_SUBSCRIPTION if value.is_empty() || is_reserved(value) => {
                    return Err(format!("{INITIAL_SUBSCRIPTION} cannot be '{value}'"));
                }
                INITIAL_SUBSCRIPTION => policy.initial_subscription = Some(value.to_owned()),
                DEAD_LETTER_ROLE => policy.role = Some(value.to_owned()),
                BACKOFF => policy.backoff = Duration::from_millis(number(key, value, DAY_MS)?),
                BACKOFF_MAX => backoff_max = Some(number(key, value, DAY_MS)?),
                _ if RESERVED_PREFIXES
                    .iter()
                    .any(|prefix| key.starts_with(prefix)) =>
                {
                    let guess =
                        intended_property(key).map(|name| format!(". Did you mean {name}?"));
                    return Err(format!(
                        "Unknown property {key}; valid properties are {DELIVERIES}, \
                         {COUNT_LOST}, {TARGET}, {INITIAL_SUBSCRIPTION}, {BACKOFF} and {BACKOFF_MAX}{}",
                        guess.unwrap_or_default()
                    ));
                }
                _ => {}
            }
        }
        let needs_limit = policy.target.is_some()
            || policy.initial_subscription.is_some()
            || policy.counts_lost_connections;
        if needs_limit && policy.deliveries_max.is_none() {
            return Err(format!(
                "{TARGET}, {INITIAL_SUBSCRIPTION} and {COUNT_LOST} need {DELIVERIES}"
            ));
        }
        let min = policy.backoff;
        if backoff_max.is_some_and(|max| min.is_zero() || Duration::from_millis(max) < min) {
            return Err(format!(
                "{BACKOFF_MAX} needs {BACKOFF} and must be no less than that"
            ));
        }
        let max = Duration::from_millis(backoff_max.unwrap_or(BACKOFF_MAX_DEFAULT_MS));
        policy.backoff_max = max.max(min);
        Ok(policy)
    }

    /// Whether neither a delivery limit nor a backoff is set.
    pub fn is_empty(&self) -> bool {
        self.deliveries_max.is_none() && self.backoff.is_zero()
    }

    /// Whether a message with this redelivery count must be dead-lettered.
    pub fn is_exhausted(&self, redelivery_count: u32) -> bool {
        self.deliveries_max
            .is_some_and(|max| redelivery_count >= max)
    }

    /// The backoff for this redelivery count. At the delivery limit, only a batch waits for it.
    pub fn backoff_for(&self, redelivery_count: u32) -> Duration {
        if self.is_exhausted(redelivery_count) {
            return GROUPED_ACKS_DELAY;
        }
        Backoff::new(self.backoff, self.backoff_max).delay(redelivery_count.saturating_sub(1))
    }

    /// The configured dead-letter topic, or the default.
    pub fn target(&self, topic: &TopicName, subscription: &str) -> Result<TopicName, String> {
        if let Some(target) = &self.target {
            return Ok(target.clone());
        }
        default_dead_letter_topic(topic, subscription)
            .map_err(|error| format!("{error}; set a dead-letter topic with {TARGET}"))
    }
}

/// Validates subscription properties.
pub(crate) fn check_properties(
    topic: &TopicName,
    subscription: &str,
    properties: &[(String, String)],
) -> Result<(), String> {
    let bytes: usize = properties
        .iter()
        .map(|(key, value)| key.len() + value.len() + size_of::<(String, String)>())
        .sum();
    if bytes > BYTES_MAX {
        return Err(format!(
            "Subscription properties must not exceed {BYTES_MAX} bytes in total"
        ));
    }
    let pairs = properties.iter();
    let policy = RetryPolicy::parse(pairs.map(|(key, value)| (key.as_str(), value.as_str())))?;
    if policy.deliveries_max.is_none() {
        return Ok(());
    }
    let target = policy.target(topic, subscription)?;
    match target.base() == topic.base() {
        true => Err(format!("{TARGET} must not be the topic itself")),
        false => Ok(()),
    }
}

fn number(key: &str, value: &str, max: u64) -> Result<u64, String> {
    let number = value
        .parse()
        .ok()
        .filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| format!("{key} must be a number from 1 to {max}, not '{value}'"))
}

fn target(value: &str) -> Result<TopicName, String> {
    let name = TopicName::parse(value).map_err(|error| format!("{TARGET}: {error}"))?;
    match name.domain() {
        Domain::Persistent => Ok(name),
        Domain::NonPersistent => Err(format!(
            "{TARGET} must be a persistent topic, not '{value}'"
        )),
    }
}

#[cfg(test)]
mod tests;
