//! The statistics of a dispatcher and its consumers.

use super::Dispatcher;
use super::consumer::Consumer;
use super::filtering::FilterTotals;
use super::reader::ReadType;
use crate::Lag;
use crate::context::Caller;
use crate::stats::details::SubscriptionDetails;
use crate::stats::snapshot::{ConsumerStats, KeySharedStats, SubscriptionStats, ThrottleEvents};
use crate::stats::unloaded::SubscriptionCounters;
use crate::subscription::admin::is_replicated;
use hulse_cursor::EntryRanges;
use hulse_events::ConsumerReport;
use hulse_model::{Position, WallTime};
use serde::{Deserialize, Serialize};

/// Maximum number of acknowledged ranges listed. A cursor may have millions.
const RUNS_MAX: usize = 1000;

/// Counters since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubscriptionTotals {
    pub messages_out: u64,
    pub bytes_out: u64,
    pub last_flow_at: WallTime,
    pub mark_delete_advanced_at: WallTime,
    /// Messages dropped for lack of permits (non-persistent topics).
    pub messages_dropped: u64,
    /// Number of expired entries. `expired_at` is the time of the last expiry.
    pub expired: u64,
    pub expired_at: WallTime,
    /// Entries expired in the minute of `expired_at`.
    pub recently_expired: u64,
    pub throttled_by_subscription: ThrottleEvents,
    pub throttled_by_topic: ThrottleEvents,
    /// Acks that could not be applied.
    pub acks_ignored: u64,
    /// Entries acknowledged by the broker, such as markers and fully acknowledged batches.
    pub acked_by_broker: u64,
}

impl Dispatcher {
    /// The statistics, without those of cursor persistence.
    pub fn stats(&self, entry_ranges: &EntryRanges, lag: Lag) -> SubscriptionStats {
        SubscriptionStats {
            name: self.name.to_string(),
            is_durable: self.cursor.is_durable(),
            kind: self.kind,
            mark_delete: self.cursor.mark_delete(),
            persisted_mark_delete: Position::EARLIEST,
            backlog_entries: self.cursor.backlog(entry_ranges),
            lag,
            individually_acked_entries: self.cursor.individually_acked_count(),
            unacked_messages: self.unacked,
            blocked_on_unacked: self.unacked_limit_reached,
            replay_entries: self.replay_entries(),
            retried_entries: self.retried_entries(),
            dead_letters: self.dead_letters(),
            delayed_entries: lag.delayed,
            delayed_index_bytes: self.delayed.bytes(),
            messages_out: self.totals.messages_out,
            bytes_out: self.totals.bytes_out,
            last_flow_at: self.totals.last_flow_at,
            mark_delete_advanced_at: self.totals.mark_delete_advanced_at,
            messages_dropped: self.totals.messages_dropped,
            expired: (self.totals.expired, self.totals.expired_at),
            recently_expired: self.totals.recently_expired,
            throttled_by_subscription: self.totals.throttled_by_subscription,
            throttled_by_topic: self.totals.throttled_by_topic,
            acks_ignored: self.totals.acks_ignored,
            acked_by_broker: self.totals.acked_by_broker,
            filtered: self
                .filtering
                .as_ref()
                .map_or_else(FilterTotals::default, |filtering| filtering.totals),
            damaged_entries_seen: self.reader.damaged_seen,
            cursor_saves: 0,
            cursor_save_failures: 0,
            active: self.active.client_key,
            key_shared: self.key_shared.as_ref().map(|keys| KeySharedStats {
                is_sticky: keys.sharing.is_sticky,
                out_of_order: keys.sharing.out_of_order,
            }),
            consumers: self.all_consumer_stats(),
            replicator: None,
        }
    }

    fn all_consumer_stats(&self) -> Vec<ConsumerStats> {
        let consumers = &self.consumers;
        let mut stats: Vec<ConsumerStats> = consumers.iter().map(consumer_stats).collect();
        let Some(keys) = &self.key_shared else {
            return stats;
        };
        for (first, last, at) in keys.owners() {
            if let Some(consumer) = stats.get_mut(at) {
                consumer.hash_ranges.push((first, last));
            }
        }
        for (at, draining) in keys.draining(consumers) {
            if let Some(consumer) = stats.get_mut(at) {
                consumer.draining.push(draining);
            }
        }
        stats
    }

    pub fn details(&self, entry_ranges: &EntryRanges) -> SubscriptionDetails {
        let cursor = &self.cursor;
        let pairs = cursor.string_properties().iter();
        let read_to = self.reader.read_to.max(cursor.mark_delete());
        let (acked_ranges, read) = (cursor.acked_runs().count(), self.reader.in_flight.as_ref());
        SubscriptionDetails {
            name: self.name.to_string(),
            properties: pairs
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
            is_replicated: is_replicated(cursor),
            read_position: entry_ranges
                .next_valid(read_to)
                .unwrap_or_else(|| read_to.after()),
            individually_acked: cursor.acked_runs().take(RUNS_MAX).collect(),
            acked_ranges,
            acked_ranges_bytes: match acked_ranges {
                0 => 0,
                _ => cursor.snapshot_bytes().len(),
            },
            is_reading: read.is_some(),
            is_replaying: read
                .is_some_and(|read| matches!(read.read_type, ReadType::Replay { .. })),
        }
    }

    /// Number of previously read entries that are waiting for a consumer.
    pub fn replay_entries(&self) -> usize {
        let keys = self.key_shared.as_ref();
        let by_key = keys.map_or(0, |keys| keys.waiting.len());
        self.replay.len() + self.chunks.parked_count() + by_key
    }

    /// The counters to keep while the topic is unloaded, without those of cursor persistence.
    pub fn counters(&self, entry_ranges: &EntryRanges, lag: Lag) -> SubscriptionCounters {
        let filtering = self.filtering.as_ref();
        SubscriptionCounters {
            backlog_entries: self.cursor.backlog(entry_ranges),
            lag,
            totals: self.totals,
            filtered: filtering.map_or_else(FilterTotals::default, |found| found.totals),
            damaged_entries_seen: self.reader.damaged_seen,
            ..SubscriptionCounters::default()
        }
    }

    /// Continues the counters from before the topic was unloaded.
    pub fn restore_counters(&mut self, counters: &SubscriptionCounters) {
        self.totals = counters.totals;
        self.reader.damaged_seen += counters.damaged_entries_seen;
        if counters.filtered != FilterTotals::default() {
            self.filtering.get_or_insert_default().totals = counters.filtered;
        }
    }

    /// The response to CONSUMER_STATS, if the caller is connected.
    pub fn consumer_report(
        &self,
        caller: Caller,
        entry_ranges: &EntryRanges,
        now: WallTime,
    ) -> Option<ConsumerReport> {
        let consumer = self.consumers.get(self.index_of(caller.client_key)?)?;
        let rate = |count| per_second(count, consumer, now);
        Some(ConsumerReport {
            request_id: caller.request_id,
            consumer_id: caller.client_key.1,
            name: consumer.name.clone(),
            subscription_type: self.kind?,
            messages_out_rate: rate(consumer.totals.messages_out),
            bytes_out_rate: rate(consumer.totals.bytes_out),
            redelivered_rate: rate(consumer.totals.redelivered),
            acks_rate: rate(consumer.totals.acked),
            permits: consumer.permits,
            unacked_messages: consumer.unacked,
            blocked_on_unacked: consumer.blocked,
            backlog_entries: self.cursor.backlog(entry_ranges),
            address: consumer.info.address.clone(),
            connected_since: consumer.info.connected_since,
        })
    }
}

fn consumer_stats(consumer: &Consumer) -> ConsumerStats {
    ConsumerStats {
        session: consumer.client_key.0,
        consumer_id: consumer.client_key.1,
        name: consumer.name.clone(),
        priority_level: consumer.priority_level,
        permits: consumer.permits,
        permits_while_blocked: consumer.permits_while_blocked,
        blocked_on_unacked: consumer.blocked,
        unacked_messages: consumer.unacked,
        unwritten_bytes: consumer.unwritten_bytes,
        messages_out: consumer.totals.messages_out,
        entries_out: consumer.totals.entries_out,
        chunks_out: consumer.totals.chunks_out,
        bytes_out: consumer.totals.bytes_out,
        entries_redelivered: consumer.totals.redelivered,
        acked: consumer.totals.acked,
        messages_per_entry: consumer.messages_per_entry.average(),
        last_flow_at: consumer.last.granted,
        delivered_at: consumer.last.delivered,
        acked_at: consumer.last.acked,
        hash_ranges: Vec::new(),
        draining: Vec::new(),
        hashes_drained: consumer.totals.hashes_drained,
        metadata: consumer.info.metadata.clone(),
        client_version: consumer.info.client_version.clone(),
        address: consumer.info.address.clone(),
        connected_since: consumer.info.connected_since,
    }
}

/// The average rate since the consumer connected, over at least one second.
fn per_second(count: u64, consumer: &Consumer, now: WallTime) -> f64 {
    let millis = now.0.saturating_sub(consumer.info.connected_since.0);
    count as f64 * 1000.0 / millis.max(1000) as f64
}
