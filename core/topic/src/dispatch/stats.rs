//! The statistics of a dispatcher and its consumers, and its lag.

use super::Dispatcher;
use super::consumer::Consumer;
use super::mode::Mode;
use crate::Lag;
use crate::context::Caller;
use crate::ledgers::Ledgers;
use crate::ledgers::message_counts::{Count, MessageCounts};
use crate::stats::details::SubscriptionDetails;
use crate::stats::snapshot::{ConsumerStats, SubscriptionStats, ThrottleEvents};
use crate::stats::unloaded::SubscriptionCounters;
use crate::subscription::admin::is_replicated;
use crate::subscription::delayed_index::DelayedIndex;
use hulse_cursor::{EntryRanges, Run};
use hulse_events::ConsumerReport;
use hulse_model::{Position, WallTime};
use serde::{Deserialize, Serialize};

/// Maximum number of acknowledged ranges listed. A cursor may have millions.
const RUNS_MAX: usize = 1000;

/// Maximum number of unacknowledged ranges examined per subscription. The rest is extrapolated.
const HOLES_MAX: usize = 10_000;

/// Counters since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubscriptionTotals {
    pub messages_out: u64,
    pub bytes_out: u64,
    pub last_flow_at: WallTime,
    pub mark_delete_advanced_at: WallTime,
    /// It was created after stored messages, and has not been moved since.
    pub has_missed_start: bool,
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
    /// Messages copied to the dead-letter topic, or back from it.
    pub dead_letters: u64,
    pub damaged_seen: u64,
}

impl SubscriptionTotals {
    pub(super) fn count_expired(&mut self, entries: u64, now: WallTime) {
        if entries > 0 {
            self.mark_delete_advanced_at = now;
        }
        if now.0 / 60_000 != self.expired_at.0 / 60_000 {
            self.recently_expired = 0;
        }
        self.expired += entries;
        self.recently_expired += entries;
        self.expired_at = now;
    }
}

impl Dispatcher {
    /// The consumers may still need the tombstones after this position.
    pub fn tombstones_needed_after(&self, ranges: &EntryRanges) -> Position {
        self.cursor.tombstones_needed_after(ranges)
    }

    /// The statistics, without those of cursor persistence.
    pub fn stats(&self, entry_ranges: &EntryRanges, lag: Lag) -> SubscriptionStats {
        let mut consumers = Vec::from_iter(self.consumers.iter().map(consumer_stats));
        let keys = self.keys_in_use();
        let behind = self.behind_backoff().count();
        SubscriptionStats {
            name: self.name.to_string(),
            is_durable: self.cursor().is_durable(),
            has_missed_start: self.totals.has_missed_start,
            kind: self.kind(),
            mark_delete: self.cursor().mark_delete(),
            persisted_mark_delete: Position::EARLIEST,
            backlog_entries: self.backlog(entry_ranges),
            lag,
            individually_acked_entries: self.cursor().individually_acked_count(),
            acked_ranges: self.cursor().acked_runs().count() as u64,
            unacked_messages: self.unacked(),
            blocked_on_unacked: self.consumers.is_limit_reached(),
            replay_entries: self.replay_entries() - behind,
            retried_entries: self.outstanding.retried_count() + behind,
            dead_letters: self.totals.dead_letters,
            delayed_entries: lag.delayed_entries(),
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
            filtered: self.filters.totals(),
            damaged_entries_seen: self.totals.damaged_seen,
            has_unsaved_acks: false,
            cursor_saves: 0,
            cursor_save_failures: 0,
            active: self.mode.active_key(),
            key_shared: keys.map(|keys| keys.stats(&self.consumers, &mut consumers)),
            consumers,
            is_paused: self.is_paused,
            replicator: None,
        }
    }

    /// The unacknowledged entries. A redrive counts those that it still has to look at.
    pub fn backlog(&self, ranges: &EntryRanges) -> u64 {
        match &self.mode {
            Mode::Redrive(redrive) => redrive.backlog(self.cursor(), ranges),
            _ => self.cursor().backlog(ranges),
        }
    }

    pub fn details(&self, entry_ranges: &EntryRanges) -> SubscriptionDetails {
        let cursor = self.cursor();
        let pairs = cursor.string_properties().iter();
        let read_to = self.reader.read_to().max(cursor.mark_delete());
        let acked_ranges = cursor.acked_runs().count();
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
            is_reading: self.reader.is_reading(),
            is_replaying: self.reader.is_replaying(),
        }
    }

    /// Number of previously read entries that are waiting for a consumer.
    pub(super) fn replay_entries(&self) -> usize {
        let by_key = self
            .mode
            .keys()
            .map_or(0, |keys| keys.queues().ready_count());
        self.outstanding.ready_count() + by_key
    }

    /// The message count of each entry that waits for an earlier one of its key in backoff.
    fn behind_backoff(&self) -> impl Iterator<Item = u32> {
        let hashes = || self.outstanding.retried().map(|row| row.hash).collect();
        let behind = self
            .mode
            .keys()
            .into_iter()
            .flat_map(move |keys| keys.queues().behind_backoff(hashes(), self.cursor()));
        behind.map(|size| size.messages)
    }

    /// The counters to keep while the topic is unloaded, without those of cursor persistence.
    pub fn counters(&self, entry_ranges: &EntryRanges, lag: Lag) -> SubscriptionCounters {
        SubscriptionCounters {
            backlog_entries: self.backlog(entry_ranges),
            lag,
            totals: self.totals,
            is_paused: self.is_paused,
            filtered: self.filters.totals(),
            ..SubscriptionCounters::default()
        }
    }

    /// Continues the counters from before the topic was unloaded.
    pub fn restore_counters(&mut self, counters: &SubscriptionCounters) {
        self.totals = counters.totals;
        self.filters.restore_totals(counters.filtered);
    }

    /// The response to CONSUMER_STATS, if the caller is connected.
    pub fn consumer_report(
        &self,
        caller: Caller,
        entry_ranges: &EntryRanges,
        now: WallTime,
    ) -> Option<ConsumerReport> {
        let consumer = self.consumers.find(caller.client_key)?;
        let (_, consumer_id) = caller.client_key;
        let rate = |count| per_second(count, consumer, now);
        Some(ConsumerReport {
            request_id: caller.request_id,
            consumer_id,
            name: consumer.name.clone(),
            subscription_type: self.kind()?,
            messages_out_rate: rate(consumer.totals.messages_out),
            bytes_out_rate: rate(consumer.totals.bytes_out),
            redelivered_rate: rate(consumer.totals.redelivered),
            acks_rate: rate(consumer.totals.acked),
            permits: consumer.permits,
            unacked_messages: consumer.unacked,
            blocked_on_unacked: consumer.blocked,
            backlog_entries: self.cursor().backlog(entry_ranges),
            address: consumer.info.address.clone(),
            connected_since: consumer.info.connected_since,
        })
    }

    pub fn lag(
        &self,
        ledgers: &Ledgers,
        delayed_index: Option<&DelayedIndex>,
        delivery_cutoff: u64,
    ) -> Lag {
        let (entry_ranges, message_counts) = (ledgers.entry_ranges(), ledgers.message_counts());
        if let Mode::Redrive(redrive) = &self.mode {
            let all = self.messages_after(redrive.start(), entry_ranges, message_counts);
            let later = self.messages_after(redrive.until, entry_ranges, message_counts);
            let deliverable = all.messages.saturating_sub(later.messages);
            return Lag {
                deliverable,
                estimated: all.estimated.max(later.estimated).min(deliverable),
                ..Lag::default()
            };
        }
        let mut all =
            self.messages_after(self.cursor().mark_delete(), entry_ranges, message_counts);
        let first_entry = self
            .cursor()
            .next_unacked(entry_ranges, self.cursor().mark_delete());
        let oldest = ledgers.first_unacked_message(self.cursor());
        if oldest.is_none() {
            // An estimate would count the chunks of incomplete messages.
            all = Count::default();
        }
        let in_flight = match self.mode.is_shared() {
            true => self.unacked(),
            false => {
                let undelivered =
                    self.messages_after(self.delivered_to(), entry_ranges, message_counts);
                all.estimated = all.estimated.max(undelivered.estimated);
                let given_back = self
                    .outstanding
                    .ready()
                    .map(|(_, row)| u64::from(row.messages));
                all.messages
                    .saturating_sub(undelivered.messages + given_back.sum::<u64>())
            }
        };
        // If no consumer has connected since the topic was loaded, assume a shared type.
        let index = if self.is_single_active() {
            None
        } else {
            delayed_index
        };
        let delayed_entries = self
            .delayed
            .count_after(delivery_cutoff, index, self.cursor());
        // Clients do not batch delayed messages, but they do chunk them.
        let delayed = match message_counts.auxiliary_positions() {
            Some(auxiliary) if delayed_entries > 0 && ledgers.chunks().is_some() => {
                let mut only_messages = self.cursor().clone();
                only_messages.ack_unrecorded(entry_ranges, auxiliary);
                self.delayed
                    .count_after(delivery_cutoff, index, &only_messages)
                    .min(all.messages)
            }
            _ => delayed_entries,
        };
        let retried = self.outstanding.retried().map(|row| row.messages);
        let in_backoff = retried.chain(self.behind_backoff()).map(u64::from).sum();
        let since_ms = oldest.and_then(|oldest| message_counts.store_time_ms(oldest));
        let estimated_ms = match since_ms {
            Some(_) => None,
            None => oldest.and_then(|oldest| message_counts.estimated_store_time_ms(oldest)),
        };
        Lag {
            deliverable: all
                .messages
                .saturating_sub(in_flight + delayed + in_backoff),
            delayed,
            in_backoff,
            in_flight,
            estimated: all.estimated,
            oldest: oldest.map(|oldest| (oldest, since_ms)),
            oldest_estimated_ms: estimated_ms,
            oldest_sealed_ms: 0,
            delayed_chunks: delayed_entries.saturating_sub(delayed),
            older_entry: match first_entry {
                Some(first) if first_entry != oldest => {
                    Some((first, message_counts.estimated_store_time_ms(first)))
                }
                _ => None,
            },
        }
    }

    /// The position up to which the active consumer has been sent entries.
    pub(crate) fn delivered_to(&self) -> Position {
        match self.consumers.is_empty() {
            true => self.cursor().mark_delete(),
            false => self.reader.offered_to(),
        }
    }

    /// Counts the unacknowledged messages after a position.
    fn messages_after(
        &self,
        after: Position,
        entry_ranges: &EntryRanges,
        message_counts: &MessageCounts,
    ) -> Count {
        let mut sum = Count::default();
        let (mut holes, mut entries) = (0, 0);
        let after = after.max(self.cursor().mark_delete());
        for hole in self
            .cursor()
            .holes_after(entry_ranges, after)
            .take(HOLES_MAX)
        {
            sum.add(message_counts.count(hole.ledger, hole.first, hole.last));
            entries += (hole.last - hole.first).unsigned_abs() + 1;
            holes += 1;
        }
        if holes == HOLES_MAX && after == self.cursor().mark_delete() {
            let left = self.cursor().backlog(entry_ranges).saturating_sub(entries);
            let estimate = u128::from(left) * u128::from(sum.messages) / u128::from(entries.max(1));
            let estimate = u64::try_from(estimate).unwrap_or(u64::MAX);
            sum.add(Count::estimated(estimate));
        }
        for (position, left) in self.cursor().partially_acked(after).take(HOLES_MAX) {
            let whole = message_counts.count(position.ledger, position.entry, position.entry);
            let size = u32::try_from(whole.messages).unwrap_or(u32::MAX);
            // At least one message remains, even if the estimated batch size is too small.
            let acked = size.saturating_sub(left.count_within(size).max(1));
            sum.messages = sum.messages.saturating_sub(u64::from(acked));
            // The total may be exact while this entry's share is not.
            sum.estimated += whole.estimated;
        }
        sum.estimated = sum.estimated.min(sum.messages);
        sum
    }

    /// The ranges whose message counts are estimated in the lag.
    pub fn estimated_runs<'a>(
        &'a self,
        entry_ranges: &'a EntryRanges,
        message_counts: &'a MessageCounts,
    ) -> impl Iterator<Item = Run> + 'a {
        let holes = |after| {
            self.cursor()
                .holes_after(entry_ranges, after)
                .take(HOLES_MAX)
        };
        let mark_delete = self.cursor().mark_delete();
        // With a single active consumer, lag separates delivered from undelivered entries.
        let held = (!self.mode.is_shared()).then(|| holes(self.delivered_to().max(mark_delete)));
        let partly = self.cursor().partially_acked(mark_delete).take(HOLES_MAX);
        let single = partly.map(|(position, _)| Run {
            ledger: position.ledger,
            first: position.entry,
            last: position.entry,
        });
        let all = holes(mark_delete)
            .chain(held.into_iter().flatten())
            .chain(single);
        all.flat_map(|run| message_counts.estimated_runs(run))
    }
}

fn consumer_stats(consumer: &Consumer) -> ConsumerStats {
    let (session, consumer_id) = consumer.client_key;
    ConsumerStats {
        session,
        consumer_id,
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
