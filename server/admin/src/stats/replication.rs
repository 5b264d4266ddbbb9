//! The statistics of replication to and from each remote.

use super::{format_timestamp, per_second, sum_of};
use hulse_model::WallTime;
use hulse_topic::{ProducerStats, ReplicatorStats, SubscriptionStats, TopicStats};
use serde::Serialize;
use std::collections::BTreeMap;

/// Both directions of a topic's replication with one remote.
#[derive(Default)]
pub struct Replication<'a> {
    pub outbound: Option<&'a SubscriptionStats>,
    pub inbound: Option<&'a ProducerStats>,
}

impl<'a> Replication<'a> {
    /// By remote.
    pub fn all(stats: &'a TopicStats) -> BTreeMap<&'a str, Replication<'a>> {
        let mut all = BTreeMap::<_, Replication<'a>>::new();
        for subscription in &stats.subscriptions {
            if let Some(remote) = subscription.remote() {
                all.entry(remote).or_default().outbound = Some(subscription);
            }
        }
        for producer in &stats.producers {
            if let Some(remote) = producer.origin() {
                all.entry(remote).or_default().inbound = Some(producer);
            }
        }
        all
    }

    fn running(&self) -> Option<&ReplicatorStats> {
        self.outbound?.replicator.as_deref()
    }

    pub fn is_connected(&self) -> bool {
        self.running().is_some_and(|it| it.is_connected)
    }

    pub fn backlog(&self) -> u64 {
        self.outbound.map_or(0, |it| it.backlog_entries)
    }

    /// The age of the oldest entry in the backlog, or 0 if it is not known.
    pub fn delay_seconds(&self, now: WallTime) -> u64 {
        let lag = self.outbound.map(|it| it.lag).unwrap_or_default();
        lag.oldest_entry_millis()
            .map_or(0, |ms| now.0.saturating_sub(ms) / 1000)
    }

    /// Messages and bytes in, messages and bytes out, and messages expired.
    pub fn totals(&self) -> [u64; 5] {
        let (inbound, running) = (self.inbound, self.running());
        [
            inbound.map_or(0, |it| it.messages_in),
            inbound.map_or(0, |it| it.bytes_in),
            running.map_or(0, |it| it.messages_out),
            running.map_or(0, |it| it.bytes_out),
            running.map_or(0, |it| it.messages_expired)
                + self.outbound.map_or(0, |it| it.expired.0),
        ]
    }
}

/// Pulsar's `ReplicatorStats`. Rates are averaged since the replicator started.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplicatorStatsJson {
    msg_rate_in: f64,
    msg_in_count: u64,
    msg_throughput_in: f64,
    bytes_in_count: u64,
    msg_rate_out: f64,
    msg_out_count: u64,
    msg_throughput_out: f64,
    bytes_out_count: u64,
    msg_rate_expired: f64,
    msg_expired_count: u64,
    replication_backlog: u64,
    connected: bool,
    replication_delay_in_seconds: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    inbound_connection: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    inbound_connected_since: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outbound_connection: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outbound_connected_since: Option<String>,
}

impl ReplicatorStatsJson {
    /// The `replication` field of a topic's statistics.
    pub fn all(stats: &TopicStats, now: WallTime) -> BTreeMap<String, ReplicatorStatsJson> {
        let all = Replication::all(stats).into_iter();
        all.map(|(remote, it)| (remote.to_owned(), ReplicatorStatsJson::new(&it, now)))
            .collect()
    }

    /// The messages and bytes per second from all remotes.
    pub fn rates_in(all: &BTreeMap<String, ReplicatorStatsJson>) -> (f64, f64) {
        let messages = sum_of(all.values(), |it| it.msg_rate_in);
        (messages, sum_of(all.values(), |it| it.msg_throughput_in))
    }

    fn new(replication: &Replication<'_>, now: WallTime) -> ReplicatorStatsJson {
        let [messages_in, bytes_in, messages_out, bytes_out, expired] = replication.totals();
        let (inbound, running) = (replication.inbound, replication.running());
        let rate_in = |count| inbound.map_or(0.0, |it| per_second(count, it.connected_since, now));
        let rate_out = |count| running.map_or(0.0, |it| per_second(count, it.started_at, now));
        let connected = running.filter(|it| it.is_connected);
        ReplicatorStatsJson {
            msg_rate_in: rate_in(messages_in),
            msg_in_count: messages_in,
            msg_throughput_in: rate_in(bytes_in),
            bytes_in_count: bytes_in,
            msg_rate_out: rate_out(messages_out),
            msg_out_count: messages_out,
            msg_throughput_out: rate_out(bytes_out),
            bytes_out_count: bytes_out,
            msg_rate_expired: rate_out(expired),
            msg_expired_count: expired,
            replication_backlog: replication.backlog(),
            connected: connected.is_some(),
            replication_delay_in_seconds: replication.delay_seconds(now),
            inbound_connection: inbound.map(|it| it.address.clone()),
            inbound_connected_since: inbound.map(|it| format_timestamp(it.connected_since)),
            outbound_connection: connected.map(|it| it.address.clone()),
            outbound_connected_since: connected.map(|it| format_timestamp(it.connected_since)),
        }
    }
}
