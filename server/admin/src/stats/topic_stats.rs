//! Topic and subscription stats. The fields of features that Hulse lacks (system topics, a
//! broker-wide dispatch rate) are 0, as in a Pulsar that does not use them.

use super::clients::{ConsumerStatsJson, PublisherStatsJson};
use super::replication::ReplicatorStatsJson;
use super::transaction::OldestTransaction;
use super::{average, bytes_after, bytes_stored, kind_name, per_second, sum_of};
use hulse_managed_ledger::LogDetails;
use hulse_model::{Domain, WallTime};
use hulse_shard::DetailedTopicStats;
use hulse_topic::{
    CompactionStats, ConsumerStats, SubscriptionDetails, SubscriptionStats, TopicStats,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// Pulsar's `TopicStats`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicStatsJson {
    msg_rate_in: f64,
    msg_throughput_in: f64,
    msg_rate_out: f64,
    msg_throughput_out: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    msg_drop_rate: Option<f64>,
    bytes_in_counter: u64,
    msg_in_counter: u64,
    system_topic_bytes_in_counter: u64,
    bytes_out_counter: u64,
    msg_out_counter: u64,
    bytes_out_internal_counter: u64,
    average_msg_size: f64,
    msg_chunk_published: bool,
    storage_size: u64,
    backlog_size: u64,
    backlog_quota_limit_size: i64,
    backlog_quota_limit_time: i64,
    oldest_backlog_message_age_seconds: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_backlog_message_subscription_name: Option<String>,
    publish_rate_limited_times: u64,
    earliest_msg_publish_time_in_backlogs: i64,
    offloaded_storage_size: u64,
    last_offload_ledger_id: u64,
    last_offload_success_time_stamp: u64,
    last_offload_failure_time_stamp: u64,
    ongoing_txn_count: u64,
    aborted_txn_count: u64,
    committed_txn_count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_transaction: Option<OldestTransaction>,
    waiting_publishers: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    deduplication_status: Option<String>,
    non_contiguous_deleted_messages_ranges: usize,
    non_contiguous_deleted_messages_ranges_serialized_size: usize,
    delayed_message_index_size_in_bytes: u64,
    compaction: CompactionStatsJson,
    owner_broker: String,
    topic_creation_time_stamp: u64,
    last_publish_time_stamp: u64,
    publishers: Vec<PublisherStatsJson>,
    subscriptions: BTreeMap<String, SubscriptionStatsJson>,
    replication: BTreeMap<String, ReplicatorStatsJson>,
}

/// Pulsar's `CompactionStats`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct CompactionStatsJson {
    last_compaction_removed_event_count: u64,
    last_compaction_succeed_timestamp: u64,
    last_compaction_failed_timestamp: u64,
    last_compaction_duration_time_in_mills: u64,
}

impl CompactionStatsJson {
    fn new(stats: &CompactionStats) -> CompactionStatsJson {
        CompactionStatsJson {
            last_compaction_removed_event_count: stats.last.removed,
            last_compaction_succeed_timestamp: stats.succeeded_at.0,
            last_compaction_failed_timestamp: stats.failed_at.0,
            last_compaction_duration_time_in_mills: stats.last.millis,
        }
    }
}

impl TopicStatsJson {
    pub fn new(
        snapshot: &DetailedTopicStats,
        domain: Domain,
        now: WallTime,
        broker_id: &str,
    ) -> TopicStatsJson {
        let DetailedTopicStats {
            stats,
            details,
            log,
        } = snapshot;
        let detailed = stats.subscriptions.iter().zip(&details.subscriptions);
        let subscriptions: BTreeMap<String, SubscriptionStatsJson> = detailed
            .filter(|(stats, _)| stats.role().is_listed())
            .map(|(stats, details)| {
                let json = SubscriptionStatsJson::new(stats, details, log, domain, now);
                (stats.name.clone(), json)
            })
            .collect();
        let publishers = stats.client_producers();
        let publishers: Vec<_> = publishers
            .map(|one| PublisherStatsJson::new(one, domain, now))
            .collect();
        let replication = ReplicatorStatsJson::all(stats, now);
        let replicated = ReplicatorStatsJson::rates_in(&replication);
        let msg_rate_in = replicated.0 + sum_of(&publishers, |one| one.msg_rate_in);
        let msg_throughput_in = replicated.1 + sum_of(&publishers, |one| one.msg_throughput_in);
        let delayed_index_bytes = stats
            .subscriptions
            .iter()
            .map(|one| one.delayed_index_bytes);
        let transactions = stats.transactions.as_deref();
        let oldest = oldest_backlog(stats);
        let offload = stats.offload.clone().unwrap_or_default();
        let (offloaded_ledger, offloaded_at) = offload.last_success.unwrap_or_default();
        let is_persistent = domain == Domain::Persistent;
        // Pulsar leaves the backlog fields of a non-persistent topic at 0.
        let or_unset = |value| {
            if is_persistent {
                or_minus_one(value)
            } else {
                0
            }
        };
        TopicStatsJson {
            msg_rate_in,
            msg_throughput_in,
            msg_rate_out: sum_of(subscriptions.values(), |one| one.msg_rate_out),
            msg_throughput_out: sum_of(subscriptions.values(), |one| one.msg_throughput_out),
            msg_drop_rate: (!is_persistent).then(|| {
                sum_of(subscriptions.values(), |one| {
                    one.msg_drop_rate.unwrap_or(0.0)
                })
            }),
            bytes_in_counter: stats.bytes_in,
            msg_in_counter: stats.messages_in,
            system_topic_bytes_in_counter: 0,
            bytes_out_counter: stats.bytes_out,
            msg_out_counter: stats.messages_out,
            bytes_out_internal_counter: 0,
            average_msg_size: average(msg_throughput_in, msg_rate_in),
            msg_chunk_published: stats.has_chunks,
            storage_size: bytes_stored(log),
            backlog_size: stats.backlog.bytes,
            backlog_quota_limit_size: or_unset(stats.backlog.bytes_limit),
            backlog_quota_limit_time: or_unset(stats.backlog.age_limit),
            oldest_backlog_message_age_seconds: or_unset(
                oldest.map(|(_, since_ms)| now.0.saturating_sub(since_ms) / 1000),
            ),
            oldest_backlog_message_subscription_name: oldest.map(|(name, _)| name.to_owned()),
            publish_rate_limited_times: stats.publishes_throttled,
            earliest_msg_publish_time_in_backlogs: 0,
            offloaded_storage_size: offload.bytes,
            last_offload_ledger_id: offloaded_ledger.unsigned_abs(),
            last_offload_success_time_stamp: offloaded_at.0,
            last_offload_failure_time_stamp: offload.last_failure.unwrap_or_default().0,
            ongoing_txn_count: transactions.map_or(0, |it| it.open),
            aborted_txn_count: transactions.map_or(0, |it| it.aborted),
            committed_txn_count: transactions.map_or(0, |it| it.committed),
            oldest_transaction: OldestTransaction::of(stats, now),
            waiting_publishers: stats.pending_admissions,
            deduplication_status: is_persistent.then(|| stats.deduplication.to_string()),
            non_contiguous_deleted_messages_ranges: subscriptions
                .values()
                .map(|one| one.non_contiguous_deleted_messages_ranges)
                .sum(),
            non_contiguous_deleted_messages_ranges_serialized_size: details
                .subscriptions
                .iter()
                .map(|one| one.acked_ranges_bytes)
                .sum(),
            delayed_message_index_size_in_bytes: stats.delayed_index_bytes
                + delayed_index_bytes.sum::<u64>(),
            compaction: (stats.compaction.as_deref())
                .map(CompactionStatsJson::new)
                .unwrap_or_default(),
            owner_broker: broker_id.to_owned(),
            topic_creation_time_stamp: snapshot.log.created_ms,
            last_publish_time_stamp: snapshot.log.last_stored_ms,
            publishers,
            subscriptions,
            replication,
        }
    }

    /// Sets the publish time of a subscription's oldest message. The topic reports the earliest.
    pub fn set_earliest_publish_time(&mut self, subscription: &str, time: i64) {
        if let Some(subscription) = self.subscriptions.get_mut(subscription) {
            subscription.earliest_msg_publish_time_in_backlog = time;
        }
        let earliest = &mut self.earliest_msg_publish_time_in_backlogs;
        if time > 0 && (*earliest == 0 || time < *earliest) {
            *earliest = time;
        }
    }

    /// Reports the subscriptions' backlog sizes as -1, which means not requested.
    pub fn exclude_backlog_sizes(&mut self) {
        for subscription in self.subscriptions.values_mut() {
            subscription.backlog_size = -1;
        }
    }

    pub fn set_last_publish_time(&mut self, time: u64) {
        self.last_publish_time_stamp = time;
    }

    pub fn exclude_publishers(&mut self) {
        self.publishers.clear();
    }

    pub fn exclude_consumers(&mut self) {
        for subscription in self.subscriptions.values_mut() {
            subscription.consumers.clear();
        }
    }
}

/// The subscription with the oldest message, and that message's publish time. The time is read from
/// storage only for a time-based quota. Otherwise it is known only for entries stored since startup.
pub fn oldest_backlog(stats: &TopicStats) -> Option<(&str, u64)> {
    if let Some((name, since_ms)) = &stats.backlog.oldest {
        return Some((name, *since_ms));
    }
    let known = stats.subscriptions.iter().filter_map(|one| {
        let since_ms = one.lag.oldest_entry_millis()?;
        Some((one.name.as_str(), since_ms))
    });
    known.min_by_key(|(_, since_ms)| *since_ms)
}

fn or_minus_one(value: Option<u64>) -> i64 {
    value.map_or(-1, |value| i64::try_from(value).unwrap_or(i64::MAX))
}

/// Pulsar's `SubscriptionStats`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SubscriptionStatsJson {
    msg_rate_out: f64,
    msg_throughput_out: f64,
    bytes_out_counter: u64,
    msg_out_counter: u64,
    msg_rate_redeliver: f64,
    message_ack_rate: f64,
    chunked_message_rate: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    msg_drop_rate: Option<f64>,
    msg_backlog: u64,
    backlog_size: i64,
    earliest_msg_publish_time_in_backlog: i64,
    msg_backlog_no_delayed: u64,
    blocked_subscription_on_unacked_msgs: bool,
    /// Hulse's own, like the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    paused: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    msg_moved_counter: Option<u64>,
    msg_delayed: u64,
    msg_in_replay: usize,
    unacked_messages: u64,
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    active_consumer_name: Option<String>,
    msg_rate_expired: f64,
    total_msg_expired: u64,
    last_expire_timestamp: u64,
    last_consumed_flow_timestamp: u64,
    last_consumed_timestamp: u64,
    last_acked_timestamp: u64,
    last_mark_delete_advanced_timestamp: u64,
    is_durable: bool,
    durable: bool,
    is_replicated: bool,
    replicated: bool,
    allow_out_of_order_delivery: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_shared_mode: Option<&'static str>,
    consumers_after_mark_delete_position: BTreeMap<String, String>,
    draining_hashes_count: u64,
    draining_hashes_cleared_total: u64,
    draining_hashes_unacked_messages: u64,
    non_contiguous_deleted_messages_ranges: usize,
    non_contiguous_deleted_messages_ranges_serialized_size: usize,
    delayed_message_index_size_in_bytes: u64,
    filter_processed_msg_count: u64,
    filter_accepted_msg_count: u64,
    filter_rejected_msg_count: u64,
    filter_rescheduled_msg_count: u64,
    dispatch_throttled_msg_events_by_subscription_limit: u64,
    dispatch_throttled_bytes_events_by_subscription_limit: u64,
    dispatch_throttled_msg_events_by_topic_limit: u64,
    dispatch_throttled_bytes_events_by_topic_limit: u64,
    dispatch_throttled_msg_events_by_broker_limit: u64,
    dispatch_throttled_bytes_events_by_broker_limit: u64,
    subscription_properties: BTreeMap<String, String>,
    consumers: Vec<ConsumerStatsJson>,
}

impl SubscriptionStatsJson {
    fn new(
        stats: &SubscriptionStats,
        details: &SubscriptionDetails,
        log: &LogDetails,
        domain: Domain,
        now: WallTime,
    ) -> SubscriptionStatsJson {
        let (keys, connected) = (stats.key_shared, stats.consumers.iter());
        let consumers: Vec<_> = connected
            .clone()
            .map(|one| ConsumerStatsJson::new(one, keys, now))
            .collect();
        let total = |of: fn(&ConsumerStatsJson) -> u64| consumers.iter().map(of).sum();
        let active = connected
            .clone()
            .find(|one| stats.active == Some((one.session, one.consumer_id)));
        let first_connected = connected.clone().map(|one| one.connected_since).min();
        // On non-persistent topics, Pulsar reports timestamps for consumers only.
        let is_persistent = domain == Domain::Persistent;
        let timestamp = |time: WallTime| if is_persistent { time.0 } else { 0 };
        let latest = |of: fn(&ConsumerStats) -> WallTime| {
            connected.clone().map(of).max().map_or(0, timestamp)
        };
        SubscriptionStatsJson {
            msg_rate_out: sum_of(&consumers, |one| one.msg_rate_out),
            msg_throughput_out: sum_of(&consumers, |one| one.msg_throughput_out),
            bytes_out_counter: stats.bytes_out,
            msg_out_counter: stats.messages_out,
            msg_rate_redeliver: sum_of(&consumers, |one| one.msg_rate_redeliver),
            message_ack_rate: sum_of(&consumers, |one| one.message_ack_rate),
            chunked_message_rate: sum_of(&consumers, |one| one.chunked_message_rate),
            msg_drop_rate: (!is_persistent)
                .then(|| per_second(stats.messages_dropped, first_connected.unwrap_or(now), now)),
            msg_backlog: stats.backlog_entries,
            backlog_size: i64::try_from(bytes_after(log, stats.mark_delete)).unwrap_or(i64::MAX),
            earliest_msg_publish_time_in_backlog: 0,
            msg_backlog_no_delayed: stats.backlog_entries.saturating_sub(stats.delayed_entries),
            blocked_subscription_on_unacked_msgs: stats.blocked_on_unacked,
            paused: stats.is_paused.then_some(true),
            msg_moved_counter: Some(stats.dead_letters).filter(|count| *count > 0),
            msg_delayed: stats.delayed_entries,
            msg_in_replay: stats.replay_entries,
            unacked_messages: stats.unacked_messages,
            r#type: kind_name(stats.kind),
            active_consumer_name: active
                .filter(|_| is_persistent)
                .map(|consumer| consumer.name.clone()),
            msg_rate_expired: stats.expiry_rate(now),
            total_msg_expired: stats.expired.0,
            last_expire_timestamp: stats.expired.1.0,
            last_consumed_flow_timestamp: timestamp(stats.last_flow_at),
            last_consumed_timestamp: latest(|consumer| consumer.delivered_at),
            last_acked_timestamp: latest(|consumer| consumer.acked_at),
            last_mark_delete_advanced_timestamp: timestamp(stats.mark_delete_advanced_at),
            is_durable: stats.is_durable,
            durable: stats.is_durable,
            is_replicated: details.is_replicated,
            replicated: details.is_replicated,
            allow_out_of_order_delivery: keys.is_some_and(|keys| keys.out_of_order),
            key_shared_mode: keys.map(|keys| {
                if keys.is_sticky {
                    "STICKY"
                } else {
                    "AUTO_SPLIT"
                }
            }),
            consumers_after_mark_delete_position: BTreeMap::new(),
            draining_hashes_count: total(|one| one.draining_hashes_count),
            draining_hashes_cleared_total: total(|one| one.draining_hashes_cleared_total),
            draining_hashes_unacked_messages: total(|one| one.draining_hashes_unacked_messages),
            non_contiguous_deleted_messages_ranges: details.acked_ranges,
            non_contiguous_deleted_messages_ranges_serialized_size: details.acked_ranges_bytes,
            delayed_message_index_size_in_bytes: stats.delayed_index_bytes,
            filter_processed_msg_count: stats.filtered.evaluated,
            filter_accepted_msg_count: stats.filtered.evaluated - stats.filtered.rejected,
            filter_rejected_msg_count: stats.filtered.rejected,
            filter_rescheduled_msg_count: 0,
            dispatch_throttled_msg_events_by_subscription_limit: stats
                .throttled_by_subscription
                .messages,
            dispatch_throttled_bytes_events_by_subscription_limit: stats
                .throttled_by_subscription
                .bytes,
            dispatch_throttled_msg_events_by_topic_limit: stats.throttled_by_topic.messages,
            dispatch_throttled_bytes_events_by_topic_limit: stats.throttled_by_topic.bytes,
            dispatch_throttled_msg_events_by_broker_limit: 0,
            dispatch_throttled_bytes_events_by_broker_limit: 0,
            subscription_properties: details.properties.iter().cloned().collect(),
            consumers,
        }
    }
}
