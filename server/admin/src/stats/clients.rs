//! Producer and consumer stats. Rates are averaged since the client connected, whereas Pulsar's
//! cover the last minute.

use super::{average, format_timestamp, per_second};
use hulse_events::AccessMode;
use hulse_model::{Domain, WallTime};
use hulse_topic::{ConsumerStats, DrainingHash, KeySharedStats, ProducerStats};
use serde::Serialize;
use std::collections::BTreeMap;

/// Pulsar's `PublisherStats`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PublisherStatsJson {
    access_mode: &'static str,
    pub msg_rate_in: f64,
    pub msg_throughput_in: f64,
    average_msg_size: f64,
    chunked_message_rate: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    msg_drop_rate: Option<f64>,
    producer_id: u64,
    supports_partial_producer: bool,
    producer_name: String,
    address: String,
    connected_since: String,
    client_version: String,
    metadata: BTreeMap<String, String>,
}

impl PublisherStatsJson {
    pub fn new(producer: &ProducerStats, domain: Domain, now: WallTime) -> PublisherStatsJson {
        let rate = |count| per_second(count, producer.connected_since, now);
        PublisherStatsJson {
            access_mode: access_mode_name(producer.access_mode),
            msg_rate_in: rate(producer.messages_in),
            msg_throughput_in: rate(producer.bytes_in),
            average_msg_size: average(producer.bytes_in as f64, producer.messages_in as f64),
            chunked_message_rate: rate(producer.chunks_in),
            msg_drop_rate: (domain == Domain::NonPersistent)
                .then(|| rate(producer.messages_dropped)),
            producer_id: producer.producer_id,
            supports_partial_producer: producer.is_aggregated_by_name,
            producer_name: producer.name.clone(),
            address: producer.address.clone(),
            connected_since: format_timestamp(producer.connected_since),
            client_version: producer.client_version.clone(),
            metadata: producer.metadata.iter().cloned().collect(),
        }
    }
}

fn access_mode_name(mode: AccessMode) -> &'static str {
    match mode {
        AccessMode::Shared => "Shared",
        AccessMode::Exclusive => "Exclusive",
        AccessMode::WaitForExclusive => "WaitForExclusive",
        AccessMode::ExclusiveWithFencing => "ExclusiveWithFencing",
    }
}

/// Pulsar's `ConsumerStats`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ConsumerStatsJson {
    pub msg_rate_out: f64,
    pub msg_throughput_out: f64,
    bytes_out_counter: u64,
    msg_out_counter: u64,
    pub msg_rate_redeliver: f64,
    pub message_ack_rate: f64,
    pub chunked_message_rate: f64,
    consumer_name: String,
    available_permits: i64,
    unacked_messages: u64,
    avg_messages_per_entry: u64,
    blocked_consumer_on_unacked_msgs: bool,
    pub draining_hashes_count: u64,
    pub draining_hashes_cleared_total: u64,
    pub draining_hashes_unacked_messages: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    draining_hashes: Option<Vec<DrainingHashJson>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hash_range_arrays: Option<Vec<(i32, i32)>>,
    address: String,
    connected_since: String,
    client_version: String,
    last_acked_timestamp: u64,
    last_consumed_timestamp: u64,
    last_consumed_flow_timestamp: u64,
    metadata: BTreeMap<String, String>,
}

impl ConsumerStatsJson {
    /// With `keys`, adds a Key_Shared consumer's hash ranges and draining hashes.
    pub fn new(
        consumer: &ConsumerStats,
        keys: Option<KeySharedStats>,
        now: WallTime,
    ) -> ConsumerStatsJson {
        let rate = |count| per_second(count, consumer.connected_since, now);
        let draining = consumer.draining.iter();
        let is_draining = keys.is_some_and(|keys| !keys.is_sticky && !keys.out_of_order);
        let has_ranges = keys.is_some() && !consumer.hash_ranges.is_empty();
        ConsumerStatsJson {
            msg_rate_out: rate(consumer.messages_out),
            msg_throughput_out: rate(consumer.bytes_out),
            bytes_out_counter: consumer.bytes_out,
            msg_out_counter: consumer.messages_out,
            msg_rate_redeliver: rate(consumer.entries_redelivered),
            message_ack_rate: rate(consumer.acked),
            chunked_message_rate: rate(consumer.chunks_out),
            consumer_name: consumer.name.clone(),
            available_permits: consumer.permits,
            unacked_messages: consumer.unacked_messages,
            avg_messages_per_entry: consumer.messages_per_entry.round() as u64,
            blocked_consumer_on_unacked_msgs: consumer.blocked_on_unacked,
            draining_hashes_count: consumer.draining.len() as u64,
            draining_hashes_cleared_total: consumer.hashes_drained,
            draining_hashes_unacked_messages: draining
                .clone()
                .map(|one| u64::from(one.entries))
                .sum(),
            draining_hashes: is_draining.then(|| draining.map(DrainingHashJson::new).collect()),
            key_hash_range_arrays: has_ranges.then(|| consumer.hash_ranges.clone()),
            address: consumer.address.clone(),
            connected_since: format_timestamp(consumer.connected_since),
            client_version: consumer.client_version.clone(),
            last_acked_timestamp: consumer.acked_at.0,
            last_consumed_timestamp: consumer.delivered_at.0,
            last_consumed_flow_timestamp: consumer.last_flow_at.0,
            metadata: consumer.metadata.iter().cloned().collect(),
        }
    }
}

/// Pulsar's `DrainingHash`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DrainingHashJson {
    hash: u16,
    unack_msgs: u32,
    blocked_attempts: u32,
}

impl DrainingHashJson {
    fn new(draining: &DrainingHash) -> DrainingHashJson {
        DrainingHashJson {
            hash: draining.hash,
            unack_msgs: draining.entries,
            blocked_attempts: draining.blocked_attempts,
        }
    }
}
