//! What people and metrics may see of a topic. A plain copy: looking changes nothing.

use crate::consumer::Consumer;
use crate::dispatch::filtering::FilterTotals;
use crate::producers::Producer;
use crate::subscription::Subscription;
use crate::{Lag, Topic};
use hulse_cursor::EntryRanges;
use hulse_events::{AccessMode, SubscriptionType};
use hulse_model::{ConsumerId, Now, Position, ProducerId, SessionId, WallTime};

/// A topic at one moment. Counts are since the broker started, or the topic was made.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicStats {
    /// Whether its log is open.
    pub is_open: bool,
    /// The last entry stored.
    pub last_position: Option<Position>,
    /// Messages stored.
    pub messages_in: u64,
    /// Entries stored (a batch is one).
    pub entries_in: u64,
    /// Bytes of entries stored.
    pub bytes_in: u64,
    /// Messages delivered, through subscriptions that are gone too.
    pub messages_out: u64,
    /// Their bytes.
    pub bytes_out: u64,
    /// Messages that came to a non-persistent topic and that nobody had permits for, summed over its subscriptions.
    pub messages_dropped: u64,
    /// Appends that failed.
    pub publish_failures: u64,
    /// Publishes that had to wait because they came faster than the topic's rate.
    pub publishes_throttled: u64,
    /// Bytes of the entries that its log holds, acknowledged ones too.
    pub bytes_stored: u64,
    /// What waits to be acknowledged, and what may.
    pub backlog: BacklogStats,
    /// Memory that the index of delayed messages takes for all subscriptions together.
    pub delayed_index_bytes: u64,
    /// `deduplicationStatus`: `Enabled`, `Disabled`, `Recovering` or `Failed`.
    pub deduplication: &'static str,
    /// Bytes of entries on their way to the log.
    pub pending_bytes: u64,
    /// Producers and consumers that wait to be admitted.
    pub pending_admissions: usize,
    /// By session, then id.
    pub producers: Vec<ProducerStats>,
    /// By name.
    pub subscriptions: Vec<SubscriptionStats>,
}

/// The backlog of the durable subscription that is furthest behind, and its quota.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BacklogStats {
    /// Its bytes, as far as they can be told from the sizes of ledgers.
    pub bytes: u64,
    /// The quota in bytes; `None`: there is none.
    pub bytes_limit: Option<u64>,
    /// The quota in seconds; `None`: there is none.
    pub age_limit: Option<u64>,
    /// The subscription, and when the first message was published that it has not acknowledged, milliseconds since 1970,
    /// if somebody had to know.
    pub oldest: Option<(String, u64)>,
    /// Times that entries were given up because they were too many bytes.
    pub evictions_by_size: u64,
    /// Times that entries were given up because of their age.
    pub evictions_by_age: u64,
}

/// A producer.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    missing_docs,
    reason = "the names say it; counts are since it connected"
)]
pub struct ProducerStats {
    pub session: SessionId,
    pub producer_id: ProducerId,
    pub name: String,
    pub user_provided_name: bool,
    pub epoch: u64,
    /// Who may publish beside it.
    pub access_mode: AccessMode,
    pub pending: u64,
    pub messages_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    /// Dropped on its connection, which had too many under way (non-persistent topics).
    pub messages_dropped: u64,
    pub encrypted: bool,
    pub metadata: Vec<(String, String)>,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

/// A subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct SubscriptionStats {
    /// Its name.
    pub name: String,
    /// Whether it is kept; a reader's is in memory only.
    pub is_durable: bool,
    /// How it is shared; `None` until the first consumer.
    pub kind: Option<SubscriptionType>,
    /// Every entry up to here is acknowledged.
    pub mark_delete: Position,
    /// As `mark`, on disk.
    pub persisted_mark_delete: Position,
    /// Entries that were too old to be kept for it, and when that was last.
    pub expired: (u64, WallTime),
    /// Entries not acknowledged.
    pub backlog_entries: u64,
    /// The same in messages, and in time.
    pub lag: Lag,
    /// Entries acknowledged ahead of the mark.
    pub individually_acked_entries: u64,
    /// Messages delivered and not acknowledged (Shared only).
    pub unacked_messages: u64,
    /// Too many of those: nothing new is delivered.
    pub blocked_on_unacked: bool,
    /// Entries to be delivered again, and those that wait for the one consumer that may get them.
    pub replay_entries: usize,
    /// Entries that rest after they were given back, or are on their way to the dead-letter topic.
    pub retried_entries: usize,
    /// Entries that went there since the topic was loaded.
    pub dead_letters: u64,
    /// Entries that wait for the time they name.
    pub delayed_entries: u64,
    /// Memory that this takes.
    pub delayed_index_bytes: u64,
    /// Messages delivered.
    pub messages_out: u64,
    /// Bytes delivered.
    pub bytes_out: u64,
    /// When a consumer last asked for more; 0: never.
    pub last_flow_at: WallTime,
    /// When an ack last moved the mark; 0: never.
    pub mark_delete_advanced_at: WallTime,
    /// Messages for which nobody had permits (non-persistent topics).
    pub messages_dropped: u64,
    /// Acks that named no entry.
    pub acks_ignored: u64,
    /// Entries acknowledged by the broker: markers, emptied batches.
    pub acked_by_broker: u64,
    /// What came of its entry filters, messages.
    pub filtered: FilterTotals,
    /// Times a damaged entry was met and skipped.
    pub damaged_entries_seen: u64,
    /// Cursor records saved.
    pub cursor_saves: u64,
    /// Cursor records not saved.
    pub cursor_save_failures: u64,
    /// The active consumer (Exclusive and Failover).
    pub active: Option<(SessionId, ConsumerId)>,
    /// How keys are shared out (Key_Shared with consumers).
    pub key_shared: Option<KeySharedStats>,
    /// In the order that decides among them.
    pub consumers: Vec<ConsumerStats>,
}

/// What the consumers of a Key_Shared subscription agree on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeySharedStats {
    /// They say which slots they take.
    pub is_sticky: bool,
    /// Messages of a key may overtake each other.
    pub out_of_order: bool,
}

/// A slot that went to another consumer and is not free yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainingHash {
    /// Which.
    pub hash: u16,
    /// Entries of it that the consumer holds.
    pub entries: u32,
    /// Times that an entry had to wait for that.
    pub blocked_attempts: u32,
}

/// A consumer.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    missing_docs,
    reason = "the names say it; counts are since it connected"
)]
pub struct ConsumerStats {
    pub session: SessionId,
    pub consumer_id: ConsumerId,
    pub name: String,
    pub priority_level: i32,
    pub permits: i64,
    pub permits_while_blocked: u64,
    pub blocked_on_unacked: bool,
    pub unacked_messages: u64,
    pub unwritten_bytes: u64,
    pub messages_out: u64,
    pub entries_out: u64,
    pub bytes_out: u64,
    /// `avgMessagesPerEntry`: the newest count most.
    pub messages_per_entry: f64,
    pub entries_redelivered: u64,
    pub acked: u64,
    /// When it last asked for more; 0: never.
    pub last_flow_at: WallTime,
    /// When it was last given something; 0: never.
    pub delivered_at: WallTime,
    /// When it last acknowledged something; 0: never.
    pub acked_at: WallTime,
    /// First and last slots that it gets (Key_Shared).
    pub hash_ranges: Vec<(i32, i32)>,
    /// Slots that it has to give up.
    pub draining: Vec<DrainingHash>,
    /// Slots that it gave up.
    pub hashes_drained: u64,
    pub metadata: Vec<(String, String)>,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

impl Topic {
    /// The topic as it is now.
    #[must_use]
    pub fn stats_at(&self, now: Now) -> TopicStats {
        self.stats_with_cutoff(self.settings.delivery_cutoff(now.wall))
    }

    /// The topic as it was when it was last told anything: whose time has come since still waits for it.
    #[must_use]
    pub fn stats(&self) -> TopicStats {
        self.stats_with_cutoff(self.delivery_cutoff)
    }

    fn stats_with_cutoff(&self, delivery_cutoff: u64) -> TopicStats {
        let (mut messages_out, mut bytes_out) = (
            self.totals.messages_out_before,
            self.totals.bytes_out_before,
        );
        let subscriptions: Vec<SubscriptionStats> = match &self.unloaded_subscriptions {
            Some(unloaded) => unloaded.stats(),
            None => (self.subscriptions.values())
                .map(|found| {
                    subscription_stats(found, &self.entry_ranges, self.lag(found, delivery_cutoff))
                })
                .collect(),
        };
        for subscription in &subscriptions {
            messages_out += subscription.messages_out;
            bytes_out += subscription.bytes_out;
        }
        TopicStats {
            is_open: self.is_open(),
            last_position: self.entry_ranges.last(),
            messages_in: self.totals.messages_in,
            entries_in: self.totals.entries_in,
            bytes_in: self.totals.bytes_in,
            messages_out,
            bytes_out,
            messages_dropped: self.totals.messages_dropped,
            publish_failures: self.totals.publish_failures,
            publishes_throttled: self.totals.publishes_throttled,
            bytes_stored: self.bytes_stored(),
            backlog: self.backlog_stats(),
            delayed_index_bytes: self
                .delayed_index
                .as_ref()
                .map_or(0, |delayed_index| delayed_index.bytes()),
            deduplication: self.deduplication.status(),
            pending_bytes: self.producers.pending_bytes,
            pending_admissions: self.admission_queue.len(),
            producers: self.producers.iter().map(producer_stats).collect(),
            subscriptions,
        }
    }
}

fn producer_stats(producer: &Producer) -> ProducerStats {
    ProducerStats {
        session: producer.client_key.0,
        producer_id: producer.client_key.1,
        name: producer.name.clone(),
        user_provided_name: producer.user_provided_name,
        epoch: producer.epoch,
        access_mode: producer.access_mode,
        pending: producer.pending,
        messages_in: producer.messages_in,
        entries_in: producer.entries_in,
        bytes_in: producer.bytes_in,
        messages_dropped: producer.messages_dropped,
        encrypted: producer.encrypted,
        metadata: producer.metadata.clone(),
        client_version: producer.client_version.clone(),
        address: producer.address.clone(),
        connected_since: producer.connected_since,
    }
}

fn subscription_stats(
    subscription: &Subscription,
    entry_ranges: &EntryRanges,
    lag: Lag,
) -> SubscriptionStats {
    SubscriptionStats {
        name: subscription.name.to_string(),
        is_durable: subscription.cursor.is_durable(),
        kind: subscription.kind,
        mark_delete: subscription.cursor.mark_delete(),
        persisted_mark_delete: subscription.persistence.persisted_mark_delete,
        backlog_entries: subscription.cursor.backlog(entry_ranges),
        lag,
        individually_acked_entries: subscription.cursor.individually_acked_count(),
        unacked_messages: subscription.unacked,
        blocked_on_unacked: subscription.unacked_limit_reached,
        replay_entries: subscription.replay_entries(),
        retried_entries: subscription.retried_entries(),
        dead_letters: subscription.dead_letters(),
        delayed_entries: lag.delayed,
        delayed_index_bytes: subscription.delayed.bytes(),
        messages_out: subscription.totals.messages_out,
        bytes_out: subscription.totals.bytes_out,
        last_flow_at: subscription.totals.last_flow_at,
        mark_delete_advanced_at: subscription.totals.mark_delete_advanced_at,
        messages_dropped: subscription.totals.messages_dropped,
        expired: (subscription.totals.expired, subscription.totals.expired_at),
        acks_ignored: subscription.totals.acks_ignored,
        acked_by_broker: subscription.totals.acked_by_broker,
        filtered: subscription
            .filtering
            .as_ref()
            .map_or_else(FilterTotals::default, |filtering| filtering.totals),
        damaged_entries_seen: subscription.reader.damaged_seen,
        cursor_saves: subscription.persistence.saved,
        cursor_save_failures: subscription.persistence.failed,
        active: subscription.active.client_key,
        key_shared: subscription.key_shared.as_ref().map(|keys| KeySharedStats {
            is_sticky: keys.sharing.is_sticky,
            out_of_order: keys.sharing.out_of_order,
        }),
        consumers: all_consumer_stats(subscription),
    }
}

fn all_consumer_stats(subscription: &Subscription) -> Vec<ConsumerStats> {
    let consumers = &subscription.consumers;
    let mut stats: Vec<ConsumerStats> = consumers.iter().map(consumer_stats).collect();
    let Some(keys) = &subscription.key_shared else {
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
