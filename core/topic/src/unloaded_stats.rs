//! Statistics retained while a topic is unloaded: its counters, which resume on reload, and the
//! backlog of its durable subscriptions. Monitoring must not show a backlog as gone just because
//! the topic is idle.

use crate::dispatch::filtering::FilterTotals;
use crate::phase::Phase;
use crate::stats::{BacklogStats, SubscriptionStats, TopicStats};
use crate::subscription::{Subscription, SubscriptionTotals};
use crate::topic::TopicTotals;
use crate::{Lag, Topic, TopicSettings};
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// The statistics of an unloaded topic. Most values are small, so the postcard encoding takes about
/// fifty bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnloadedStats {
    totals: TopicTotals,
    evictions: (u64, u64),
    bytes_stored: u64,
    subscriptions: Option<Box<UnloadedSubscriptions>>,
}

/// The durable subscriptions as of the last time the log was open.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct UnloadedSubscriptions {
    backlog_bytes: u64,
    subscriptions: Vec<UnloadedSubscription>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct UnloadedSubscription {
    name: String,
    counters: SubscriptionCounters,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct SubscriptionCounters {
    backlog_entries: u64,
    lag: Lag,
    totals: SubscriptionTotals,
    filtered: FilterTotals,
    damaged_entries_seen: u64,
    cursor_saves: u64,
    cursor_save_failures: u64,
}

impl Topic {
    /// Call when the topic is unloaded. Returns `None` if all values are zero or the topic is
    /// non-persistent.
    pub fn take_unloaded_stats(&mut self) -> Option<UnloadedStats> {
        let unloaded_stats = UnloadedStats {
            totals: self.totals,
            evictions: self.backlog.evictions,
            bytes_stored: self.unloaded_bytes,
            subscriptions: self.unloaded_subscriptions.take(),
        };
        let has_data = unloaded_stats.totals != TopicTotals::default()
            || unloaded_stats.evictions != (0, 0)
            || unloaded_stats.bytes_stored > 0
            || unloaded_stats
                .subscriptions
                .as_ref()
                .is_some_and(|unloaded| {
                    let mut all = unloaded.subscriptions.iter();
                    all.any(|subscription| subscription.counters != SubscriptionCounters::default())
                });
        (has_data && !self.is_non_persistent()).then_some(unloaded_stats)
    }

    /// Restores the statistics when the topic is loaded again.
    pub fn restore_unloaded_stats(&mut self, unloaded_stats: UnloadedStats) {
        self.totals = unloaded_stats.totals;
        self.backlog.evictions = unloaded_stats.evictions;
        self.unloaded_bytes = unloaded_stats.bytes_stored;
        self.unloaded_subscriptions = unloaded_stats.subscriptions;
    }

    /// The size of the log, or its last known size if it is not open.
    pub(crate) fn bytes_stored(&self) -> u64 {
        match self.phase {
            Phase::Unloaded | Phase::Opening { .. } => self.unloaded_bytes,
            Phase::Ready | Phase::Draining | Phase::Closing => self.ledger_sizes.bytes(),
        }
    }

    /// Saves statistics before the log state is cleared. If the log was never opened, the earlier
    /// values remain.
    pub(crate) fn save_stats(&mut self) {
        self.unloaded_bytes = self.bytes_stored();
        if self.subscriptions.is_empty() {
            return;
        }
        let mut unloaded = UnloadedSubscriptions {
            backlog_bytes: self.backlog_bytes(),
            subscriptions: Vec::new(),
        };
        for subscription in self.subscriptions.values() {
            if !self.is_non_persistent()
                && subscription.cursor.is_durable()
                && subscription.is_ready()
            {
                unloaded
                    .subscriptions
                    .push(self.snapshot_subscription(subscription));
            } else {
                self.totals.messages_out_before += subscription.totals.messages_out;
                self.totals.bytes_out_before += subscription.totals.bytes_out;
            }
        }
        self.unloaded_subscriptions =
            (!unloaded.subscriptions.is_empty()).then(|| Box::new(unloaded));
    }

    fn snapshot_subscription(&self, found: &Subscription) -> UnloadedSubscription {
        let filtering = found.filtering.as_ref();
        UnloadedSubscription {
            name: found.name.to_string(),
            counters: SubscriptionCounters {
                backlog_entries: found.cursor.backlog(&self.entry_ranges),
                lag: self.lag(found, self.delivery_cutoff),
                totals: found.totals,
                filtered: filtering.map_or_else(FilterTotals::default, |found| found.totals),
                damaged_entries_seen: found.reader.damaged_seen,
                cursor_saves: found.persistence.saved,
                cursor_save_failures: found.persistence.failed,
            },
        }
    }

    /// Restores the subscriptions' counters after the log is opened.
    pub(crate) fn restore_subscription_stats(&mut self) {
        let unloaded = self.unloaded_subscriptions.take().unwrap_or_default();
        for UnloadedSubscription { name, counters } in unloaded.subscriptions {
            let Some(subscription) = self.subscriptions.get_mut(name.as_str()) else {
                self.totals.messages_out_before += counters.totals.messages_out;
                self.totals.bytes_out_before += counters.totals.bytes_out;
                continue;
            };
            subscription.totals = counters.totals;
            subscription.reader.damaged_seen += counters.damaged_entries_seen;
            subscription.persistence.saved += counters.cursor_saves;
            subscription.persistence.failed += counters.cursor_save_failures;
            if counters.filtered != FilterTotals::default() {
                subscription.filtering.get_or_insert_default().totals = counters.filtered;
            }
        }
    }

    /// Call on deletion, so that a new topic with the same name starts at zero.
    pub(crate) fn reset_stats(&mut self) {
        self.totals = TopicTotals::default();
        self.backlog.evictions = (0, 0);
        self.unloaded_bytes = 0;
        self.unloaded_subscriptions = None;
    }
}

impl UnloadedStats {
    /// The statistics at the time of unloading, with the current quota limits.
    #[must_use]
    pub fn stats(&self, settings: &TopicSettings) -> TopicStats {
        let subscriptions = self.subscriptions.as_ref().map(|unloaded| unloaded.stats());
        let subscriptions = subscriptions.unwrap_or_default();
        let totals = &self.totals;
        let messages_out = subscriptions
            .iter()
            .map(|subscription| subscription.messages_out);
        let bytes_out = subscriptions
            .iter()
            .map(|subscription| subscription.bytes_out);
        TopicStats {
            messages_in: totals.messages_in,
            entries_in: totals.entries_in,
            bytes_in: totals.bytes_in,
            messages_out: totals.messages_out_before + messages_out.sum::<u64>(),
            bytes_out: totals.bytes_out_before + bytes_out.sum::<u64>(),
            publish_failures: totals.publish_failures,
            publishes_throttled: totals.publishes_throttled,
            bytes_stored: self.bytes_stored,
            backlog: BacklogStats {
                bytes: self
                    .subscriptions
                    .as_ref()
                    .map_or(0, |unloaded| unloaded.backlog_bytes),
                bytes_limit: settings.backlog_bytes.limit,
                age_limit: settings.backlog_age.limit,
                oldest: None,
                evictions_by_size: self.evictions.0,
                evictions_by_age: self.evictions.1,
            },
            subscriptions,
            ..TopicStats::default()
        }
    }
}

impl UnloadedSubscriptions {
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    pub fn stats(&self) -> Vec<SubscriptionStats> {
        self.subscriptions.iter().map(stats_of).collect()
    }
}

/// No consumer is connected, so all consumer values are zero.
fn stats_of(unloaded: &UnloadedSubscription) -> SubscriptionStats {
    let counters = &unloaded.counters;
    SubscriptionStats {
        name: unloaded.name.clone(),
        is_durable: true,
        kind: None,
        mark_delete: Position::EARLIEST,
        persisted_mark_delete: Position::EARLIEST,
        backlog_entries: counters.backlog_entries,
        lag: counters.lag,
        individually_acked_entries: 0,
        unacked_messages: 0,
        blocked_on_unacked: false,
        replay_entries: 0,
        retried_entries: 0,
        dead_letters: 0,
        delayed_entries: counters.lag.delayed,
        delayed_index_bytes: 0,
        messages_out: counters.totals.messages_out,
        bytes_out: counters.totals.bytes_out,
        last_flow_at: counters.totals.last_flow_at,
        mark_delete_advanced_at: counters.totals.mark_delete_advanced_at,
        messages_dropped: counters.totals.messages_dropped,
        expired: (counters.totals.expired, counters.totals.expired_at),
        acks_ignored: counters.totals.acks_ignored,
        acked_by_broker: counters.totals.acked_by_broker,
        filtered: counters.filtered,
        damaged_entries_seen: counters.damaged_entries_seen,
        cursor_saves: counters.cursor_saves,
        cursor_save_failures: counters.cursor_save_failures,
        active: None,
        key_shared: None,
        consumers: Vec::new(),
    }
}
