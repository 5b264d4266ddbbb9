//! What a subscription's properties say of messages that are given back again and again.

use crate::consumers::is_reserved;
use hulse_cursor::Cursor;
use hulse_events::DEAD_LETTER_TOPIC as TARGET;
use hulse_model::{Domain, TopicName};
use std::time::Duration;

/// After how many deliveries a message is given up.
const DELIVERIES: &str = "hulse.dead-letter.max-deliveries";
/// `true`: what a consumer had whose connection broke counts as given back.
const COUNT_LOST: &str = "hulse.dead-letter.count-lost-connections";
/// A subscription that is made there before the first one comes.
const INITIAL_SUBSCRIPTION: &str = "hulse.dead-letter.initial-subscription";
/// How long a message rests that was given back for the first time, milliseconds; twice as long each time after.
const BACKOFF: &str = "hulse.redelivery.backoff-ms";
/// And never longer than this.
const BACKOFF_MAX: &str = "hulse.redelivery.backoff-max-ms";

/// All that begin so are ours: one that we do not know is a slip of the pen.
const RESERVED_PREFIXES: [&str; 2] = ["hulse.dead-letter.", "hulse.redelivery."];

const DELIVERIES_MAX: u64 = 1_000_000;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const BACKOFF_MAX_DEFAULT_MS: u64 = 10 * 60 * 1000;

/// What all properties of a subscription may weigh together, bytes: they are written with each snapshot of its cursor.
const BYTES_MAX: usize = 256 * 1024;

/// The policy of one subscription. Only Shared and Key_Shared subscriptions count deliveries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RetryPolicy {
    /// A message that was delivered so often and is given back is not delivered again; `None`: no end.
    deliveries_max: Option<u32>,
    pub counts_lost_connections: bool,
    target: Option<TopicName>,
    pub initial_subscription: Option<String>,
    backoff: Duration,
    backoff_max: Duration,
}

impl RetryPolicy {
    /// Of a subscription whose properties were checked when they were given.
    pub fn from_cursor(cursor: &Cursor) -> RetryPolicy {
        let pairs = cursor.string_properties().iter();
        RetryPolicy::parse(pairs.map(|(key, value)| (key.as_str(), value.as_str())))
            .unwrap_or_default()
    }

    /// The first mistake, in words for who made it.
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
                    policy.counts_lost_connections = counts
                        .map_err(|_| format!("{COUNT_LOST} is true or false, not '{value}'"))?;
                }
                TARGET => policy.target = Some(target(value)?),
                INITIAL_SUBSCRIPTION if value.is_empty() || is_reserved(value) => {
                    return Err(format!("{INITIAL_SUBSCRIPTION} cannot be '{value}'"));
                }
                INITIAL_SUBSCRIPTION => policy.initial_subscription = Some(value.to_owned()),
                BACKOFF => policy.backoff = Duration::from_millis(number(key, value, DAY_MS)?),
                BACKOFF_MAX => backoff_max = Some(number(key, value, DAY_MS)?),
                _ if RESERVED_PREFIXES
                    .iter()
                    .any(|prefix| key.starts_with(prefix)) =>
                {
                    return Err(format!(
                        "There is no property {key}; there are {DELIVERIES}, {COUNT_LOST}, {TARGET}, {INITIAL_SUBSCRIPTION}, \
                         {BACKOFF} and {BACKOFF_MAX}"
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
                "{BACKOFF_MAX} needs {BACKOFF}, and to be no less than that"
            ));
        }
        let max = Duration::from_millis(backoff_max.unwrap_or(BACKOFF_MAX_DEFAULT_MS));
        policy.backoff_max = max.max(min);
        Ok(policy)
    }

    /// Whether it says anything.
    pub fn is_empty(&self) -> bool {
        self.deliveries_max.is_none() && self.backoff.is_zero()
    }

    /// Whether a message that was given back so often is given up.
    pub fn is_exhausted(&self, redelivery_count: u32) -> bool {
        self.deliveries_max
            .is_some_and(|max| redelivery_count >= max)
    }

    /// How long a message rests that was given back so often. One that is given up does not.
    pub fn backoff_for(&self, redelivery_count: u32) -> Duration {
        if self.is_exhausted(redelivery_count) {
            return Duration::ZERO;
        }
        let doubled = 1u32 << redelivery_count.saturating_sub(1).min(31);
        self.backoff.saturating_mul(doubled).min(self.backoff_max)
    }

    /// Where a message goes that is given up: where its subscription says, or else the topic that clients would choose.
    /// The partitions of a topic share one.
    pub fn target(&self, topic: &TopicName, subscription: &str) -> Result<TopicName, String> {
        if let Some(target) = &self.target {
            return Ok(target.clone());
        }
        let name = format!("{}-{subscription}-DLQ", topic.base());
        TopicName::parse(&name).map_err(|error| format!("{error}; name one with {TARGET}"))
    }
}

/// Whether a subscription may have these properties; otherwise why not.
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
            "The properties of a subscription may have {BYTES_MAX} bytes together"
        ));
    }
    let pairs = properties.iter();
    let policy = RetryPolicy::parse(pairs.map(|(key, value)| (key.as_str(), value.as_str())))?;
    if policy.deliveries_max.is_none() {
        return Ok(());
    }
    let target = policy.target(topic, subscription)?;
    match target.base() == topic.base() {
        true => Err(format!("{TARGET} is the topic itself")),
        false => Ok(()),
    }
}

fn number(key: &str, value: &str, max: u64) -> Result<u64, String> {
    let number = value
        .parse()
        .ok()
        .filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| format!("{key} is a number from 1 to {max}, not '{value}'"))
}

fn target(value: &str) -> Result<TopicName, String> {
    let name = TopicName::parse(value).map_err(|error| format!("{TARGET}: {error}"))?;
    match name.domain() {
        Domain::Persistent => Ok(name),
        Domain::NonPersistent => Err(format!(
            "{TARGET} is '{value}', which keeps nothing: a persistent topic is wanted"
        )),
    }
}

#[cfg(test)]
#[path = "policy_tests.rs"]
mod tests;
