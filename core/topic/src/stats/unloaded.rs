//! Statistics retained while a topic is unloaded: its counters, which resume on reload, and the
//! backlog of its durable subscriptions. Monitoring must not show a backlog as gone just because
//! the topic is idle.

use super::Inspector;
use super::lag::Lag;
use super::snapshot::{BacklogStats, SubscriptionStats, TopicStats};
use crate::TopicSettings;
use crate::compaction::stats::CompactionStats;
use crate::config::TopicConfig;
use crate::context::SharedState;
use crate::dispatch::filtering::FilterTotals;
use crate::dispatch::stats::SubscriptionTotals;
use crate::subscription::Subscriptions;
use crate::subscription::state::Subscription;
use hulse_events::dead_letter::WaitingDeadLetters;
use hulse_events::offload::OffloadStats;
use hulse_model::{Instant, Position};
use hulse_replicated_subscriptions::{SnapshotController, SnapshotStats};
use serde::{Deserialize, Serialize};

/// The statistics of an unloaded topic. Most values are small, so the postcard encoding takes about
/// fifty bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnloadedStats {
    totals: TopicTotals,
    evictions: (u64, u64),
    offload: Option<Box<OffloadStats>>,
    compaction: Option<Box<CompactionStats>>,
    snapshots: Option<Box<SnapshotStats>>,
    bytes_stored: u64,
    inactivity: Option<Inactivity>,
    subscriptions: Option<Box<UnloadedSubscriptions>>,
    dead_letters: Box<[WaitingDeadLetters]>,
}

/// A period in which the inactive topic policy has applied.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Inactivity {
    pub since: Instant,
    /// When the topic last asked for its deletion.
    pub reported_at: Option<Instant>,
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
pub(crate) struct SubscriptionCounters {
    pub backlog_entries: u64,
    pub lag: Lag,
    pub totals: SubscriptionTotals,
    pub filtered: FilterTotals,
    pub is_paused: bool,
    pub cursor_saves: u64,
    pub cursor_save_failures: u64,
    /// Since when this broker has seen the subscription without consumers, if it may expire.
    pub unused_since: Option<Instant>,
}

/// Counters since broker start or topic creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicTotals {
    pub messages_in: u64,
    pub earlier_chunks_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    pub has_chunks: bool,
    pub messages_abandoned: u64,
    /// Delivered through subscriptions that no longer exist.
    pub messages_out_before: u64,
    pub bytes_out_before: u64,
    /// Dropped for lack of permits (non-persistent topics).
    pub messages_dropped: u64,
    pub publish_failures: u64,
    /// Publishes delayed by the rate limit.
    pub publishes_throttled: u64,
}

/// The values that were derived from the log when it was last open.
#[derive(Debug, Default)]
pub(crate) struct RetainedStats {
    bytes_stored: u64,
    inactivity: Option<Inactivity>,
    /// `None` once the subscriptions are restored.
    subscriptions: Option<Box<UnloadedSubscriptions>>,
    /// They stand in until the topic has read its dead letters again.
    dead_letters: Box<[WaitingDeadLetters]>,
}

impl RetainedStats {
    pub(crate) fn dead_letters(&self) -> &[WaitingDeadLetters] {
        &self.dead_letters
    }

    /// Call before the index of dead letters is dropped.
    pub(crate) fn save_dead_letters(&mut self, topic: &Inspector<'_>) {
        if let Some(waiting) = topic.backlog.waiting_dead_letters() {
            self.dead_letters = waiting.stats().into();
        }
    }

    pub(crate) fn subscriptions(&self) -> Option<&UnloadedSubscriptions> {
        self.subscriptions.as_deref()
    }

    /// The size of the log when it was last open.
    pub(crate) fn bytes_stored(&self) -> u64 {
        self.bytes_stored
    }

    pub(crate) fn set_bytes_stored(&mut self, bytes: u64) {
        self.bytes_stored = bytes;
    }

    pub(crate) fn inactivity(&self) -> Option<Inactivity> {
        self.inactivity
    }

    pub(crate) fn set_inactivity(&mut self, inactivity: Option<Inactivity>) {
        self.inactivity = inactivity;
    }

    /// Call when the topic is unloaded. Returns `None` if all values are zero or the topic is
    /// non-persistent.
    pub(crate) fn take_unloaded_stats(
        &mut self,
        config: &TopicConfig,
        shared: &SharedState,
    ) -> Option<UnloadedStats> {
        let unloaded_stats = UnloadedStats {
            totals: shared.totals,
            evictions: shared.evictions,
            offload: shared.offload.clone(),
            compaction: shared.compaction.clone(),
            snapshots: (shared.snapshots.as_ref()).map(|it| {
                Box::new(SnapshotStats {
                    pending: 0,
                    ..it.stats()
                })
            }),
            bytes_stored: self.bytes_stored,
            inactivity: self.inactivity,
            subscriptions: self.subscriptions.take(),
            dead_letters: std::mem::take(&mut self.dead_letters),
        };
        let has_data = unloaded_stats.totals != TopicTotals::default()
            || unloaded_stats.evictions != (0, 0)
            || unloaded_stats.offload.is_some()
            || unloaded_stats.compaction.is_some()
            || unloaded_stats.bytes_stored > 0
            || unloaded_stats.inactivity.is_some()
            || unloaded_stats
                .subscriptions
                .as_ref()
                .is_some_and(|unloaded| {
                    let mut all = unloaded.subscriptions.iter();
                    all.any(|subscription| subscription.counters != SubscriptionCounters::default())
                });
        (has_data && !config.is_non_persistent()).then_some(unloaded_stats)
    }

    /// Restores the statistics when the topic is loaded again.
    pub(crate) fn restore_unloaded_stats(
        &mut self,
        unloaded_stats: UnloadedStats,
        shared: &mut SharedState,
    ) {
        shared.totals = unloaded_stats.totals;
        shared.evictions = unloaded_stats.evictions;
        shared.offload = unloaded_stats.offload;
        shared.compaction = unloaded_stats.compaction;
        shared.snapshots =
            (unloaded_stats.snapshots).map(|stats| Box::new(SnapshotController::restored(*stats)));
        self.bytes_stored = unloaded_stats.bytes_stored;
        self.inactivity = unloaded_stats.inactivity;
        self.subscriptions = unloaded_stats.subscriptions;
        self.dead_letters = unloaded_stats.dead_letters;
    }

    /// Saves the subscriptions' statistics before they are dropped. If there are none, the earlier
    /// values remain.
    pub(crate) fn save_subscriptions(&mut self, topic: &Inspector<'_>, totals: &mut TopicTotals) {
        if topic.subscriptions.is_empty() {
            return;
        }
        let mut unloaded = UnloadedSubscriptions {
            backlog_bytes: topic.backlog.backlog_bytes(),
            subscriptions: Vec::new(),
        };
        for subscription in topic.subscriptions.iter() {
            if !topic.config.is_non_persistent()
                && subscription.cursor().is_durable()
                && subscription.is_ready()
            {
                unloaded
                    .subscriptions
                    .push(topic.snapshot_subscription(subscription));
            } else {
                totals.messages_out_before += subscription.dispatcher().totals().messages_out;
                totals.bytes_out_before += subscription.dispatcher().totals().bytes_out;
            }
        }
        self.subscriptions = (!unloaded.subscriptions.is_empty()).then(|| Box::new(unloaded));
    }

    /// Restores the subscriptions' counters after the log is opened.
    pub(crate) fn restore_subscription_stats(
        &mut self,
        subscriptions: &mut Subscriptions,
        totals: &mut TopicTotals,
    ) {
        let unloaded = self.subscriptions.take().unwrap_or_default();
        for UnloadedSubscription { name, counters } in unloaded.subscriptions {
            if !subscriptions.restore_counters(&name, &counters) {
                totals.messages_out_before += counters.totals.messages_out;
                totals.bytes_out_before += counters.totals.bytes_out;
            }
        }
    }

    /// Call on deletion, so that a new topic with the same name starts at zero.
    pub(crate) fn reset_stats(&mut self, shared: &mut SharedState) {
        *self = RetainedStats::default();
        shared.totals = TopicTotals::default();
        shared.evictions = (0, 0);
        shared.offload = None;
        shared.compaction = None;
        shared.snapshots = None;
        shared.storage = None;
    }
}

impl Inspector<'_> {
    fn snapshot_subscription(&self, found: &Subscription) -> UnloadedSubscription {
        let lag = self.lag(found, self.subscriptions.delivery_cutoff());
        UnloadedSubscription {
            name: found.name().to_string(),
            counters: found.counters(self.ledgers.entry_ranges(), lag),
        }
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
            earlier_chunks_in: totals.earlier_chunks_in,
            entries_in: totals.entries_in,
            bytes_in: totals.bytes_in,
            has_chunks: totals.has_chunks,
            messages_abandoned: totals.messages_abandoned,
            messages_out: totals.messages_out_before + messages_out.sum::<u64>(),
            bytes_out: totals.bytes_out_before + bytes_out.sum::<u64>(),
            publish_failures: totals.publish_failures,
            publishes_throttled: totals.publishes_throttled,
            bytes_stored: self.bytes_stored,
            offload: self.offload.clone(),
            dead_letters: self.dead_letters.to_vec(),
            compaction: self.compaction.clone(),
            snapshots: self.snapshots.clone(),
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
                is_held: settings.is_held,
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
        has_missed_start: counters.totals.has_missed_start,
        kind: None,
        mark_delete: Position::EARLIEST,
        persisted_mark_delete: Position::EARLIEST,
        backlog_entries: counters.backlog_entries,
        lag: counters.lag,
        individually_acked_entries: 0,
        acked_ranges: 0,
        unacked_messages: 0,
        blocked_on_unacked: false,
        replay_entries: 0,
        retried_entries: 0,
        dead_letters: counters.totals.dead_letters,
        delayed_entries: counters.lag.delayed_entries(),
        delayed_index_bytes: 0,
        messages_out: counters.totals.messages_out,
        bytes_out: counters.totals.bytes_out,
        last_flow_at: counters.totals.last_flow_at,
        mark_delete_advanced_at: counters.totals.mark_delete_advanced_at,
        messages_dropped: counters.totals.messages_dropped,
        expired: (counters.totals.expired, counters.totals.expired_at),
        recently_expired: counters.totals.recently_expired,
        throttled_by_subscription: counters.totals.throttled_by_subscription,
        throttled_by_topic: counters.totals.throttled_by_topic,
        acks_ignored: counters.totals.acks_ignored,
        acked_by_broker: counters.totals.acked_by_broker,
        filtered: counters.filtered,
        damaged_entries_seen: counters.totals.damaged_seen,
        is_paused: counters.is_paused,
        has_unsaved_acks: false,
        cursor_saves: counters.cursor_saves,
        cursor_save_failures: counters.cursor_save_failures,
        active: None,
        key_shared: None,
        consumers: Vec::new(),
        replicator: None,
    }
}
