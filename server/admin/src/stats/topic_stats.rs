//! Topic stats in Pulsar's format: `/admin/v2/persistent/…/stats`. Untracked fields are 0, as in a
//! Pulsar that does not use the feature. Rates are averaged since the producer or consumer
//! connected, whereas Pulsar's cover the last minute.

use hulse_events::{AccessMode, SubscriptionType};
use hulse_managed_ledger::LogDetails;
use hulse_model::{Position, WallTime};
use hulse_shard::DetailedTopicStats;
use hulse_topic::{
    ConsumerStats, DrainingHash, KeySharedStats, ProducerStats, SubscriptionDetails,
    SubscriptionStats, TopicStats,
};
use serde_json::{Map, Value, json};

/// Builds the stats response.
pub(crate) fn topic_json(snapshot: &DetailedTopicStats, now: WallTime, broker: &str) -> Value {
    let DetailedTopicStats {
        stats,
        details,
        log,
    } = snapshot;
    let detailed = stats.subscriptions.iter().zip(&details.subscriptions);
    let subscriptions: Map<String, Value> = detailed
        .map(|(stats, details)| {
            let json = subscription_json(stats, details, log, now);
            (stats.name.clone(), json)
        })
        .collect();
    let publishers: Vec<Value> = stats
        .producers
        .iter()
        .map(|producer| producer_json(producer, now))
        .collect();
    let sum_publishers = |field: &str| sum_of(&publishers, field);
    let consumers: Vec<Value> = subscriptions.values().cloned().collect();
    let sum_subscriptions = |field: &str| sum_of(&consumers, field);
    let backlog = &stats.backlog;
    let limit = |limit: Option<u64>| limit.map_or(json!(-1), Value::from);
    // The oldest publish time is read from storage only for a time-based quota. Otherwise it is
    // known only for entries stored since startup.
    let known = stats.subscriptions.iter();
    let known = known.filter_map(|one| {
        Some((
            one.name.clone(),
            one.lag.oldest?.1.or(one.lag.oldest_estimated_ms)?,
        ))
    });
    let known = known.min_by_key(|(_, since_ms)| *since_ms);
    let oldest = backlog.oldest.as_ref().or(known.as_ref());
    let age = oldest.map(|(_, published_ms)| now.0.saturating_sub(*published_ms) / 1000);
    let rates = (
        sum_publishers("msgRateIn"),
        sum_publishers("msgThroughputIn"),
    );
    let mut json = json!({
        "msgRateIn": rates.0,
        "msgThroughputIn": rates.1,
        "msgRateOut": sum_subscriptions("msgRateOut"),
        "msgThroughputOut": sum_subscriptions("msgThroughputOut"),
        "bytesInCounter": stats.bytes_in,
        "msgInCounter": stats.messages_in,
        "systemTopicBytesInCounter": 0,
        "bytesOutCounter": stats.bytes_out,
        "msgOutCounter": stats.messages_out,
        "bytesOutInternalCounter": 0,
        "averageMsgSize": if rates.0 == 0.0 { 0.0 } else { rates.1 / rates.0 },
        "msgChunkPublished": false,
        "storageSize": bytes_stored(log),
        "backlogSize": backlog.bytes,
        "backlogQuotaLimitSize": limit(backlog.bytes_limit),
        "backlogQuotaLimitTime": limit(backlog.age_limit),
        "oldestBacklogMessageAgeSeconds": limit(age),
        "publishRateLimitedTimes": stats.publishes_throttled,
        "earliestMsgPublishTimeInBacklogs": 0,
        "offloadedStorageSize": 0,
        "lastOffloadLedgerId": 0,
        "lastOffloadSuccessTimeStamp": 0,
        "lastOffloadFailureTimeStamp": 0,
        "ongoingTxnCount": 0,
        "abortedTxnCount": 0,
        "committedTxnCount": 0,
        "publishers": publishers,
        "waitingPublishers": stats.pending_admissions,
        "subscriptions": subscriptions,
        "replication": {},
        "deduplicationStatus": stats.deduplication,
        "nonContiguousDeletedMessagesRanges": sum_subscriptions("nonContiguousDeletedMessagesRanges") as u64,
        "nonContiguousDeletedMessagesRangesSerializedSize": 0,
        "delayedMessageIndexSizeInBytes": stats.delayed_index_bytes + sum_subscriptions("delayedMessageIndexSizeInBytes") as u64,
        "compaction": {
            "lastCompactionRemovedEventCount": 0,
            "lastCompactionSucceedTimestamp": 0,
            "lastCompactionFailedTimestamp": 0,
            "lastCompactionDurationTimeInMills": 0,
        },
        "ownerBroker": broker,
    });
    if let Some((name, _)) = oldest {
        json["oldestBacklogMessageSubscriptionName"] = json!(name);
    }
    json
}

/// The sum of a field.
pub(super) fn sum_of(all: &[Value], field: &str) -> f64 {
    let values = all.iter().filter_map(|one| one.get(field)?.as_f64());
    // `sum` would return -0.0 for an empty iterator.
    values.fold(0.0, |sum, value| sum + value)
}

/// The total size of a log's ledgers.
pub(super) fn bytes_stored(log: &LogDetails) -> u64 {
    log.ledgers.iter().map(|ledger| ledger.bytes).sum()
}

/// Estimates the bytes after a position, assuming equally sized entries within a ledger.
pub(crate) fn bytes_after(log: &LogDetails, position: Position) -> u64 {
    let of =
        |ledger: &hulse_managed_ledger::LedgerDetails| match ledger.ledger.cmp(&position.ledger) {
            std::cmp::Ordering::Less => 0,
            std::cmp::Ordering::Greater => ledger.bytes,
            std::cmp::Ordering::Equal => {
                let before = position.entry.saturating_add(1).max(0).unsigned_abs();
                let left = ledger.entries.saturating_sub(before);
                let each = ledger.bytes.checked_div(ledger.entries).unwrap_or(0);
                left * each
            }
        };
    log.ledgers.iter().map(of).sum()
}

pub(super) fn producer_json(producer: &ProducerStats, now: WallTime) -> Value {
    let rate = |count| per_second(count, producer.connected_since, now);
    json!({
        "accessMode": access_mode_name(producer.access_mode),
        "msgRateIn": rate(producer.messages_in),
        "msgThroughputIn": rate(producer.bytes_in),
        "averageMsgSize": average(producer.bytes_in, producer.messages_in),
        "chunkedMessageRate": 0.0,
        "producerId": producer.producer_id,
        "supportsPartialProducer": false,
        "producerName": producer.name,
        "address": producer.address,
        "connectedSince": format_timestamp(producer.connected_since),
        "clientVersion": producer.client_version,
        "metadata": pairs(&producer.metadata),
    })
}

fn access_mode_name(mode: AccessMode) -> &'static str {
    match mode {
        AccessMode::Shared => "Shared",
        AccessMode::Exclusive => "Exclusive",
        AccessMode::WaitForExclusive => "WaitForExclusive",
        AccessMode::ExclusiveWithFencing => "ExclusiveWithFencing",
    }
}

fn subscription_json(
    subscription: &SubscriptionStats,
    details: &SubscriptionDetails,
    log: &LogDetails,
    now: WallTime,
) -> Value {
    let active = subscription.active.and_then(|(session, id)| {
        subscription
            .consumers
            .iter()
            .find(|c| c.session == session && c.consumer_id == id)
    });
    let consumers: Vec<Value> = subscription
        .consumers
        .iter()
        .map(|consumer| {
            let mut json = consumer_json(consumer, now);
            if let Some(keys) = subscription.key_shared {
                add_key_shared_stats(&mut json, consumer, keys);
            }
            json
        })
        .collect();
    let draining = |field| {
        let counts = consumers.iter().filter_map(|one| one.get(field)?.as_u64());
        counts.sum::<u64>()
    };
    let sum = |field: &str| sum_of(&consumers, field);
    // The latest time among connected consumers.
    let last = |of: fn(&ConsumerStats) -> WallTime| {
        let times = subscription.consumers.iter().map(|one| of(one).0);
        times.max().unwrap_or(0)
    };
    let mut json = json!({
        "msgRateOut": sum("msgRateOut"),
        "msgThroughputOut": sum("msgThroughputOut"),
        "bytesOutCounter": subscription.bytes_out,
        "msgOutCounter": subscription.messages_out,
        "msgRateRedeliver": sum("msgRateRedeliver"),
        "messageAckRate": sum("messageAckRate"),
        "chunkedMessageRate": 0.0,
        "msgBacklog": subscription.backlog_entries,
        "backlogSize": bytes_after(log, subscription.mark_delete),
        "earliestMsgPublishTimeInBacklog": 0,
        "msgBacklogNoDelayed": subscription.backlog_entries.saturating_sub(subscription.delayed_entries),
        "blockedSubscriptionOnUnackedMsgs": subscription.blocked_on_unacked,
        "msgDelayed": subscription.delayed_entries,
        "msgInReplay": subscription.replay_entries,
        "unackedMessages": subscription.unacked_messages,
        "type": subscription.kind.map_or("None", kind_name),
        "msgRateExpired": 0.0,
        "totalMsgExpired": subscription.expired.0,
        "lastExpireTimestamp": subscription.expired.1.0,
        "lastConsumedFlowTimestamp": subscription.last_flow_at.0,
        "lastConsumedTimestamp": last(|consumer| consumer.delivered_at),
        "lastAckedTimestamp": last(|consumer| consumer.acked_at),
        "lastMarkDeleteAdvancedTimestamp": subscription.mark_delete_advanced_at.0,
        "consumers": consumers,
        "isDurable": subscription.is_durable,
        "isReplicated": details.is_replicated,
        "allowOutOfOrderDelivery": subscription.key_shared.is_some_and(|keys| keys.out_of_order),
        "consumersAfterMarkDeletePosition": {},
        "nonContiguousDeletedMessagesRanges": details.individually_acked.len(),
        "nonContiguousDeletedMessagesRangesSerializedSize": 0,
        "delayedMessageIndexSizeInBytes": subscription.delayed_index_bytes,
        "filterProcessedMsgCount": subscription.filtered.evaluated,
        "filterAcceptedMsgCount": subscription.filtered.evaluated - subscription.filtered.rejected,
        "filterRejectedMsgCount": subscription.filtered.rejected,
        "subscriptionProperties": pairs(&details.properties),
        "durable": subscription.is_durable,
        "replicated": details.is_replicated,
    });
    if let Value::Object(fields) = &mut json {
        fields.extend(UNSUPPORTED_FIELDS.map(|field| (field.to_owned(), json!(0))));
        for field in [
            "drainingHashesCount",
            "drainingHashesClearedTotal",
            "drainingHashesUnackedMessages",
        ] {
            fields.insert(field.to_owned(), json!(draining(field)));
        }
        if let Some(keys) = subscription.key_shared {
            let mode = if keys.is_sticky {
                "STICKY"
            } else {
                "AUTO_SPLIT"
            };
            fields.insert("keySharedMode".to_owned(), json!(mode));
        }
        if let Some(active) = active {
            fields.insert("activeConsumerName".to_owned(), json!(active.name));
        }
    }
    json
}

/// Stats that this version does not track; always 0.
const UNSUPPORTED_FIELDS: [&str; 7] = [
    "filterRescheduledMsgCount",
    "dispatchThrottledMsgEventsBySubscriptionLimit",
    "dispatchThrottledBytesEventsBySubscriptionLimit",
    "dispatchThrottledMsgEventsByTopicLimit",
    "dispatchThrottledBytesEventsByTopicLimit",
    "dispatchThrottledMsgEventsByBrokerLimit",
    "dispatchThrottledBytesEventsByBrokerLimit",
];

pub(super) fn consumer_json(consumer: &ConsumerStats, now: WallTime) -> Value {
    let rate = |count| per_second(count, consumer.connected_since, now);
    let entries = consumer.draining.iter().map(|one| u64::from(one.entries));
    json!({
        "msgRateOut": rate(consumer.messages_out),
        "msgThroughputOut": rate(consumer.bytes_out),
        "bytesOutCounter": consumer.bytes_out,
        "msgOutCounter": consumer.messages_out,
        "msgRateRedeliver": rate(consumer.entries_redelivered),
        "messageAckRate": rate(consumer.acked),
        "chunkedMessageRate": 0.0,
        "consumerName": consumer.name,
        "availablePermits": consumer.permits,
        "unackedMessages": consumer.unacked_messages,
        "avgMessagesPerEntry": consumer.messages_per_entry.round() as u64,
        "blockedConsumerOnUnackedMsgs": consumer.blocked_on_unacked,
        "drainingHashesCount": consumer.draining.len(),
        "drainingHashesClearedTotal": consumer.hashes_drained,
        "drainingHashesUnackedMessages": entries.sum::<u64>(),
        "address": consumer.address,
        "connectedSince": format_timestamp(consumer.connected_since),
        "clientVersion": consumer.client_version,
        "lastAckedTimestamp": consumer.acked_at.0,
        "lastConsumedTimestamp": consumer.delivered_at.0,
        "lastConsumedFlowTimestamp": consumer.last_flow_at.0,
        "metadata": pairs(&consumer.metadata),
    })
}

/// Adds a Key_Shared consumer's hash ranges and draining hashes.
fn add_key_shared_stats(json: &mut Value, consumer: &ConsumerStats, keys: KeySharedStats) {
    let Some(fields) = json.as_object_mut() else {
        return;
    };
    let hash_ranges = consumer
        .hash_ranges
        .iter()
        .map(|(first, last)| json!([first, last]));
    let hash_ranges: Vec<Value> = hash_ranges.collect();
    if !hash_ranges.is_empty() {
        fields.insert("keyHashRangeArrays".to_owned(), hash_ranges.into());
    }
    if !keys.is_sticky && !keys.out_of_order {
        let of = |one: &DrainingHash| json!({"hash": one.hash, "unackMsgs": one.entries, "blockedAttempts": one.blocked_attempts});
        let draining: Vec<Value> = consumer.draining.iter().map(of).collect();
        fields.insert("drainingHashes".to_owned(), draining.into());
    }
}

/// The average rate since `since`, over at least one second.
fn per_second(count: u64, since: WallTime, now: WallTime) -> f64 {
    let millis = now.0.saturating_sub(since.0);
    count as f64 * 1000.0 / millis.max(1000) as f64
}

/// Adds `msgDropRate`, which only non-persistent topics report.
pub(super) fn add_drop_rates(json: &mut Value, stats: &TopicStats, now: WallTime) {
    let producer_rates = stats.producers.iter().map(|producer| {
        let since = producer.connected_since;
        per_second(producer.messages_dropped, since, now)
    });
    if let Some(publishers) = json.get_mut("publishers").and_then(Value::as_array_mut) {
        for (publisher, rate) in publishers.iter_mut().zip(producer_rates) {
            set_drop_rate(publisher, rate);
        }
    }
    let mut sum = 0.0;
    for found in &stats.subscriptions {
        let since = found.consumers.iter().map(|one| one.connected_since).min();
        let rate = per_second(found.messages_dropped, since.unwrap_or(now), now);
        sum += rate;
        let entry = json
            .get_mut("subscriptions")
            .and_then(|all| all.get_mut(&found.name));
        if let Some(subscription) = entry {
            set_drop_rate(subscription, rate);
            if let Some(fields) = subscription.as_object_mut() {
                fields.extend(CONSUMER_ONLY_FIELDS.map(|field| (field.to_owned(), json!(0))));
            }
        }
    }
    set_drop_rate(json, sum);
}

/// On non-persistent topics, Pulsar reports these timestamps for consumers but not for
/// subscriptions.
const CONSUMER_ONLY_FIELDS: [&str; 4] = [
    "lastConsumedFlowTimestamp",
    "lastConsumedTimestamp",
    "lastAckedTimestamp",
    "lastMarkDeleteAdvancedTimestamp",
];

fn set_drop_rate(json: &mut Value, drop_rate: f64) {
    if let Some(fields) = json.as_object_mut() {
        fields.insert("msgDropRate".to_owned(), json!(drop_rate));
    }
}

/// The subscription type as spelled in Pulsar's stats.
pub(super) fn kind_name(kind: SubscriptionType) -> &'static str {
    match kind {
        SubscriptionType::Exclusive => "Exclusive",
        SubscriptionType::Shared => "Shared",
        SubscriptionType::Failover => "Failover",
        SubscriptionType::KeyShared => "Key_Shared",
    }
}

fn pairs(metadata: &[(String, String)]) -> Value {
    metadata
        .iter()
        .map(|(key, value)| (key.clone(), Value::from(value.clone())))
        .collect::<Map<_, _>>()
        .into()
}

fn average(bytes: u64, messages: u64) -> f64 {
    if messages == 0 {
        0.0
    } else {
        bytes as f64 / messages as f64
    }
}

/// ISO 8601 in UTC, as Pulsar writes it.
pub(crate) fn format_timestamp(time: WallTime) -> String {
    let (days, millis) = (time.0 / 86_400_000, time.0 % 86_400_000);
    let (year, month, day) = civil_from_days(days as i64);
    let (hours, minutes) = (millis / 3_600_000, millis / 60_000 % 60);
    let (seconds, rest) = (millis / 1_000 % 60, millis % 1_000);
    format!("{year:04}-{month:02}-{day:02}T{hours:02}:{minutes:02}:{seconds:02}.{rest:03}Z")
}

/// Year, month and day of a day counted from 1970-01-01 (Howard Hinnant's `civil_from_days`).
fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let shifted = days + 719_468;
    let era = shifted.div_euclid(146_097);
    let day_of_era = shifted.rem_euclid(146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 {
        month_from_march + 3
    } else {
        month_from_march - 9
    };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

#[cfg(test)]
mod tests {
    use super::format_timestamp;
    use hulse_model::WallTime;

    #[test]
    fn timestamps_are_iso_8601() {
        assert_eq!(format_timestamp(WallTime(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(
            format_timestamp(WallTime(951_782_399_999)),
            "2000-02-28T23:59:59.999Z"
        );
        assert_eq!(
            format_timestamp(WallTime(951_868_800_000)),
            "2000-03-01T00:00:00.000Z"
        );
        assert_eq!(
            format_timestamp(WallTime(1_709_164_800_000)),
            "2024-02-29T00:00:00.000Z"
        );
    }
}
