//! The shorter topic stats of `broker-stats/topics`, which also cover unloaded topics.

use super::clients::{ConsumerStatsJson, PublisherStatsJson};
use super::replication::ReplicatorStatsJson;
use super::{average, kind_name, sum_of};
use hulse_model::{Domain, WallTime};
use hulse_topic::{SubscriptionStats, TopicStats};
use serde::Serialize;
use std::collections::BTreeMap;

/// One topic in the broker's stats.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicSummaryJson {
    producer_count: usize,
    average_msg_size: f64,
    msg_rate_in: f64,
    msg_rate_out: f64,
    msg_in_count: u64,
    bytes_in_count: u64,
    msg_out_count: u64,
    bytes_out_count: u64,
    msg_throughput_in: f64,
    msg_throughput_out: f64,
    storage_size: u64,
    backlog_size: u64,
    pending_add_entries_count: u64,
    filtered_entries_count: u64,
    publishers: Vec<PublisherStatsJson>,
    subscriptions: BTreeMap<String, SubscriptionSummaryJson>,
    replication: BTreeMap<String, ReplicatorStatsJson>,
}

impl TopicSummaryJson {
    pub fn new(stats: &TopicStats, now: WallTime) -> TopicSummaryJson {
        // This format has no drop rates.
        let publisher = |one| PublisherStatsJson::new(one, Domain::Persistent, now);
        let publishers: Vec<_> = stats.client_producers().map(publisher).collect();
        let subscriptions = stats.client_subscriptions();
        let subscriptions: BTreeMap<_, _> = subscriptions
            .map(|one| (one.name.clone(), SubscriptionSummaryJson::new(one, now)))
            .collect();
        let replication = ReplicatorStatsJson::all(stats, now);
        let replicated = ReplicatorStatsJson::rates_in(&replication);
        let msg_rate_in = replicated.0 + sum_of(&publishers, |one| one.msg_rate_in);
        let msg_throughput_in = replicated.1 + sum_of(&publishers, |one| one.msg_throughput_in);
        TopicSummaryJson {
            producer_count: publishers.len(),
            average_msg_size: average(msg_throughput_in, msg_rate_in),
            msg_rate_in,
            msg_rate_out: sum_of(subscriptions.values(), |one| one.msg_rate_out),
            msg_in_count: stats.messages_in,
            bytes_in_count: stats.bytes_in,
            msg_out_count: stats.messages_out,
            bytes_out_count: stats.bytes_out,
            msg_throughput_in,
            msg_throughput_out: sum_of(subscriptions.values(), |one| one.msg_throughput_out),
            storage_size: stats.bytes_stored,
            backlog_size: stats.backlog.bytes,
            pending_add_entries_count: stats.producers.iter().map(|one| one.pending).sum(),
            filtered_entries_count: stats
                .subscriptions
                .iter()
                .map(|one| one.filtered.rejected)
                .sum(),
            publishers,
            subscriptions,
            replication,
        }
    }
}

/// One subscription in the broker's stats.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SubscriptionSummaryJson {
    msg_backlog: u64,
    msg_rate_expired: f64,
    msg_rate_out: f64,
    message_ack_rate: f64,
    msg_throughput_out: f64,
    msg_rate_redeliver: f64,
    r#type: &'static str,
    blocked_subscription_on_unacked_msgs: bool,
    unacked_messages: u64,
    consumers: Vec<ConsumerStatsJson>,
}

impl SubscriptionSummaryJson {
    fn new(stats: &SubscriptionStats, now: WallTime) -> SubscriptionSummaryJson {
        let consumer = |one| ConsumerStatsJson::new(one, None, now);
        let consumers: Vec<_> = stats.consumers.iter().map(consumer).collect();
        SubscriptionSummaryJson {
            msg_backlog: stats.backlog_entries,
            msg_rate_expired: stats.expiry_rate(now),
            msg_rate_out: sum_of(&consumers, |one| one.msg_rate_out),
            message_ack_rate: sum_of(&consumers, |one| one.message_ack_rate),
            msg_throughput_out: sum_of(&consumers, |one| one.msg_throughput_out),
            msg_rate_redeliver: sum_of(&consumers, |one| one.msg_rate_redeliver),
            r#type: kind_name(stats.kind),
            blocked_subscription_on_unacked_msgs: stats.blocked_on_unacked,
            unacked_messages: stats.unacked_messages,
            consumers,
        }
    }
}
