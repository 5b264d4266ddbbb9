//! Reads the stored value of each policy. `None` is a value that is unset, or not in Pulsar's format.

use super::is_relative;
use hulse_entry_filter::Filter;
use hulse_events::{
    AutoTopics, BacklogQuota, BacklogQuotaPolicy, DelayedDelivery, InactiveTopicMode,
    InactiveTopicPolicy, Rate, Retention, SubscriptionType,
};
use hulse_model::ledger::Quorum;
use serde_json::Value;
use std::time::Duration;

const MIB: u64 = 1024 * 1024;

pub(crate) const KEEP_FOREVER: Retention = Retention {
    age: None,
    bytes: None,
};

/// A negative value means unset; 0 means unlimited.
pub(crate) fn limit<T: TryFrom<i64>>(value: &Value) -> Option<T> {
    T::try_from(value.as_i64().filter(|limit| *limit >= 0)?).ok()
}

/// A count of `seconds`. Anything else is zero, which switches its policy off.
pub(crate) fn duration(value: &Value, seconds: u64) -> Duration {
    Duration::from_secs(value.as_u64().unwrap_or(0).saturating_mul(seconds))
}

pub(crate) fn entry_filter(value: &Value) -> Option<Filter> {
    Filter::from_filter_names(value["entryFilterNames"].as_str()?).ok()
}

pub(crate) fn publish_rate(value: &Value) -> Option<Rate> {
    rate(
        value,
        "publishThrottlingRateInMsg",
        Some("publishThrottlingRateInByte"),
        1,
    )
}

pub(crate) fn subscribe_rate(value: &Value) -> Option<Rate> {
    rate(value, "subscribeThrottlingRatePerConsumer", None, 30)
}

pub(crate) fn size_quota(quotas: &Value) -> Option<BacklogQuota> {
    let value = &quotas["destination_storage"];
    // `limit` is the older name.
    let size = value.get("limitSize").or_else(|| value.get("limit"))?;
    backlog_quota(value, u64::try_from(size.as_i64()?).ok())
}

pub(crate) fn age_quota(quotas: &Value) -> Option<BacklogQuota> {
    let value = &quotas["message_age"];
    let seconds = u64::try_from(value["limitTime"].as_i64()?).ok();
    backlog_quota(value, seconds.filter(|seconds| *seconds > 0))
}

pub(crate) fn auto_topics(value: &Value) -> Option<AutoTopics> {
    let allowed = value.get("allowAutoTopicCreation")?.as_bool()?;
    let is_partitioned = value.get("topicType").and_then(Value::as_str) == Some("partitioned");
    let count = value.get("defaultNumPartitions").and_then(Value::as_u64);
    let count = count.and_then(|count| u32::try_from(count).ok());
    Some(AutoTopics {
        allowed,
        partitions: count.filter(|_| is_partitioned).unwrap_or(0),
    })
}

/// `None`, which allows all types, if no known type is listed.
pub(crate) fn subscription_types(value: &Value) -> Option<Vec<SubscriptionType>> {
    let named = value.as_array()?;
    let known = named
        .iter()
        .filter_map(|name| SubscriptionType::from_name(name.as_str()?));
    let known: Vec<SubscriptionType> = known.collect();
    (!known.is_empty()).then_some(known)
}

pub(crate) fn dispatch_rate(value: &Value) -> Option<Rate> {
    if is_relative(value) {
        return None;
    }
    let (messages, bytes) = (
        "dispatchThrottlingRateInMsg",
        "dispatchThrottlingRateInByte",
    );
    rate(value, messages, Some(bytes), 1)
}

/// Pulsar treats a rate without any limit as unset.
fn rate(value: &Value, messages: &str, bytes: Option<&str>, seconds: u64) -> Option<Rate> {
    let number = |field: &str| value.get(field).and_then(Value::as_u64).unwrap_or(0);
    let period = match number("ratePeriodInSecond") {
        0 => seconds,
        named => named,
    };
    let rate = Rate {
        messages: number(messages),
        bytes: bytes.map_or(0, number),
        period: Duration::from_secs(period),
    };
    (rate.messages > 0 || rate.bytes > 0).then_some(rate)
}

fn backlog_quota(value: &Value, limit: Option<u64>) -> Option<BacklogQuota> {
    let policy = BacklogQuotaPolicy::from_name(value.get("policy")?.as_str()?)?;
    Some(BacklogQuota { limit, policy })
}

pub(crate) fn delayed_delivery(value: &Value) -> Option<DelayedDelivery> {
    let millis = |field: &str| value.get(field).and_then(Value::as_u64).unwrap_or(0);
    Some(DelayedDelivery {
        is_active: value.get("active")?.as_bool()?,
        tick: Duration::from_millis(millis("tickTime")),
        delay_max: Duration::from_millis(millis("maxDeliveryDelayInMillis")),
    })
}

pub(crate) fn inactive_topics(value: &Value) -> Option<InactiveTopicPolicy> {
    Some(InactiveTopicPolicy {
        is_enabled: value.get("deleteWhileInactive")?.as_bool()?,
        mode: InactiveTopicMode::from_name(value.get("inactiveTopicDeleteMode")?.as_str()?)?,
        duration_max: Duration::from_secs(value.get("maxInactiveDurationSeconds")?.as_u64()?),
    })
}

/// Sizes that do not fit together are passed on: the ledger store refuses them, whereas the default
/// could be a weaker quorum.
pub(crate) fn quorum(value: &Value) -> Option<Quorum> {
    let size = |field: &str| u32::try_from(value.get(field)?.as_u64()?).ok();
    Some(Quorum {
        ensemble: size("bookkeeperEnsemble")?,
        write: size("bookkeeperWriteQuorum")?,
        ack: size("bookkeeperAckQuorum")?,
    })
}

/// -1 means unlimited time or size.
pub(crate) fn retention(value: &Value) -> Option<Retention> {
    let number = |field: &str| value.get(field).and_then(Value::as_i64);
    let minutes = number("retentionTimeInMinutes")?;
    let megabytes = number("retentionSizeInMB")?;
    Some(Retention {
        age: u64::try_from(minutes)
            .ok()
            .map(|minutes| Duration::from_secs(minutes.saturating_mul(60))),
        bytes: u64::try_from(megabytes)
            .ok()
            .map(|megabytes| megabytes.saturating_mul(MIB)),
    })
}
