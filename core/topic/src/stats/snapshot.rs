//! Topic statistics for the admin API and metrics. Taking a snapshot has no side effects.

use super::Inspector;
use super::lag::Lag;
use super::storage::StorageStats;
use super::unloaded::RetainedStats;
use crate::admission_queue::AdmissionQueue;
use crate::compaction::stats::CompactionStats;
use crate::context::SharedState;
use crate::dispatch::filtering::FilterTotals;
use hulse_events::dead_letter::WaitingDeadLetters;
use hulse_events::offload::OffloadStats;
use hulse_events::replication::remote_of_cursor;
use hulse_events::transaction_reports::{BufferStats, CoordinatorStats};
use hulse_events::{AccessMode, CursorRole, SubscriptionType};
use hulse_model::{ConsumerId, Now, Position, ProducerId, SessionId, WallTime};
use hulse_replicated_subscriptions::SnapshotStats;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// A snapshot of a topic. Counters run from broker start or topic creation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicStats {
    /// Whether its log is open.
    pub is_open: bool,
    /// The last entry stored.
    pub last_position: Option<Position>,
    /// Messages stored. As in Pulsar, each chunk is one.
    pub messages_in: u64,
    /// The chunks among them that were not the last of their message.
    pub earlier_chunks_in: u64,
    /// Entries stored (a batch is one).
    pub entries_in: u64,
    /// Bytes of entries stored.
    pub bytes_in: u64,
    /// Whether a chunked message was published.
    pub has_chunks: bool,
    /// Chunked messages whose producers never sent the rest.
    pub messages_abandoned: u64,
    /// Messages delivered, including through deleted subscriptions.
    pub messages_out: u64,
    /// Bytes delivered, including through deleted subscriptions.
    pub bytes_out: u64,
    /// Messages dropped for lack of permits, summed over subscriptions (non-persistent topics).
    pub messages_dropped: u64,
    /// Appends that failed.
    pub publish_failures: u64,
    /// Publishes delayed by the publish rate limit.
    pub publishes_throttled: u64,
    /// Size of all entries in the log, including acknowledged ones.
    pub bytes_stored: u64,
    /// The offloaded size and the latest offloads, if there were any.
    pub offload: Option<Box<OffloadStats>>,
    /// The appends and reads of the last complete minute.
    pub storage: StorageStats,
    /// The backlog and its quota.
    pub backlog: BacklogStats,
    /// On a dead-letter topic, those that wait, by where they came from.
    pub dead_letters: Vec<WaitingDeadLetters>,
    /// Set once the topic is compacted.
    pub compaction: Option<Box<CompactionStats>>,
    /// Set once the topic has replicated subscriptions.
    pub snapshots: Option<Box<SnapshotStats>>,
    /// Set while a topic is loaded that has had a transaction.
    pub transactions: Option<Box<BufferStats>>,
    /// Set while a transaction coordinator lives in the topic.
    pub coordinator: Option<Box<CoordinatorStats>>,
    /// Memory used by the delayed message index that all subscriptions share.
    pub delayed_index_bytes: u64,
    /// `deduplicationStatus`: `Enabled`, `Disabled`, `Recovering` or `Failed`.
    pub deduplication: Cow<'static, str>,
    /// Bytes of appends in flight.
    pub pending_bytes: u64,
    /// Producers and consumers that wait to be admitted.
    pub pending_admissions: usize,
    /// Producers, sorted by session, then id.
    pub producers: Vec<ProducerStats>,
    /// Subscriptions, sorted by name.
    pub subscriptions: Vec<SubscriptionStats>,
}

/// The backlog of the slowest durable subscription, and its quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BacklogStats {
    /// Backlog size, estimated from ledger sizes.
    pub bytes: u64,
    /// The quota in bytes, if any.
    pub bytes_limit: Option<u64>,
    /// The quota in seconds, if any.
    pub age_limit: Option<u64>,
    /// The subscription and the publish time of its oldest unacknowledged message (Unix
    /// milliseconds), if a quota check has read it.
    pub oldest: Option<(String, u64)>,
    /// Number of evictions for the size quota.
    pub evictions_by_size: u64,
    /// Number of evictions for the age quota.
    pub evictions_by_age: u64,
    /// The topic keeps all data until a takeover or a restore is finished.
    pub is_held: bool,
}

/// Statistics of a producer. Counters run from when it connected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct ProducerStats {
    pub session: SessionId,
    pub producer_id: ProducerId,
    pub name: String,
    pub user_provided_name: bool,
    #[serde(default)]
    pub is_aggregated_by_name: bool,
    pub epoch: u64,
    /// Shared or exclusive access.
    pub access_mode: AccessMode,
    pub pending: u64,
    pub messages_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    pub chunks_in: u64,
    /// Messages dropped because the connection had too many in flight (non-persistent topics).
    pub messages_dropped: u64,
    pub encrypted: bool,
    pub metadata: Vec<(String, String)>,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

/// Statistics of a subscription.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubscriptionStats {
    /// The subscription name.
    pub name: String,
    /// Whether the cursor is persisted. A reader's is not.
    pub is_durable: bool,
    /// It was created after stored messages, and has not been moved since.
    #[serde(default)]
    pub has_missed_start: bool,
    /// The subscription type; `None` until the first consumer connects.
    pub kind: Option<SubscriptionType>,
    /// Every entry up to here is acknowledged.
    pub mark_delete: Position,
    /// The mark-delete position on disk.
    pub persisted_mark_delete: Position,
    /// Number of expired entries, and the time of the last expiry.
    pub expired: (u64, WallTime),
    /// Entries expired in the minute of the last expiry.
    pub recently_expired: u64,
    /// How often the subscription's own dispatch rate limit began to block delivery.
    pub throttled_by_subscription: ThrottleEvents,
    /// How often the topic's dispatch rate limit began to block delivery.
    pub throttled_by_topic: ThrottleEvents,
    /// Entries not acknowledged.
    pub backlog_entries: u64,
    /// The backlog in messages and in time.
    pub lag: Lag,
    /// Entries acknowledged after the mark-delete position.
    pub individually_acked_entries: u64,
    /// The ranges that those form.
    #[serde(default)]
    pub acked_ranges: u64,
    /// Messages delivered and not acknowledged (Shared and Key_Shared).
    pub unacked_messages: u64,
    /// The unacked message limit blocks delivery of new entries.
    pub blocked_on_unacked: bool,
    /// An operator has paused it.
    pub is_paused: bool,
    /// Entries waiting for redelivery or for a specific consumer.
    pub replay_entries: usize,
    /// Entries in redelivery backoff or being dead-lettered.
    pub retried_entries: usize,
    /// Entries dead-lettered since the topic was loaded.
    pub dead_letters: u64,
    /// Entries waiting for their delivery time.
    pub delayed_entries: u64,
    /// Memory that the subscription uses to track delayed entries.
    pub delayed_index_bytes: u64,
    /// Messages delivered.
    pub messages_out: u64,
    /// Bytes delivered.
    pub bytes_out: u64,
    /// Time of the last FLOW; 0 means never.
    pub last_flow_at: WallTime,
    /// When an ack or an expiry last advanced the mark-delete position; 0 means never.
    pub mark_delete_advanced_at: WallTime,
    /// Messages dropped for lack of permits (non-persistent topics).
    pub messages_dropped: u64,
    /// Acks that could not be applied.
    pub acks_ignored: u64,
    /// Entries acknowledged by the broker, such as markers and fully acknowledged batches.
    pub acked_by_broker: u64,
    /// Message counts of the entry filters.
    pub filtered: FilterTotals,
    /// Number of times that a read has met a damaged or missing entry.
    pub damaged_entries_seen: u64,
    /// Whether a crash now would undo an ack.
    pub has_unsaved_acks: bool,
    /// Cursor records saved.
    pub cursor_saves: u64,
    /// Failed cursor writes.
    pub cursor_save_failures: u64,
    /// The active consumer (Exclusive and Failover).
    pub active: Option<(SessionId, ConsumerId)>,
    /// The Key_Shared policy, while consumers are connected.
    pub key_shared: Option<KeySharedStats>,
    /// Consumers, in dispatch order.
    pub consumers: Vec<ConsumerStats>,
    /// Set while a replicator runs for this subscription.
    #[serde(default)]
    pub replicator: Option<Box<crate::ReplicatorStats>>,
}

impl TopicStats {
    /// The subscriptions that are not replicators'.
    pub fn client_subscriptions(&self) -> impl Iterator<Item = &SubscriptionStats> {
        self.subscriptions.iter().filter(|it| it.role().is_listed())
    }

    /// The producers that are not replicators of other clusters.
    pub fn client_producers(&self) -> impl Iterator<Item = &ProducerStats> {
        self.producers.iter().filter(|it| it.origin().is_none())
    }
}

impl ProducerStats {
    /// The cluster whose replicator this is.
    #[must_use]
    pub fn origin(&self) -> Option<&str> {
        hulse_pulsar_wire::replication::source_cluster(&self.name)
    }
}

impl SubscriptionStats {
    /// What the subscription is for.
    #[must_use]
    pub fn role(&self) -> CursorRole {
        CursorRole::of(&self.name)
    }

    /// The remote, if this is a replicator's subscription.
    #[must_use]
    pub fn remote(&self) -> Option<&str> {
        remote_of_cursor(&self.name)
    }

    /// Entries expired per second, over a minute, if the last expiry was within the last minute.
    #[must_use]
    pub fn expiry_rate(&self, now: WallTime) -> f64 {
        match now.0.saturating_sub(self.expired.1.0) < 60_000 {
            true => self.recently_expired as f64 / 60.0,
            false => 0.0,
        }
    }
}

/// How often each limit of a rate was reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThrottleEvents {
    /// The limit on messages.
    pub messages: u64,
    /// The limit on bytes.
    pub bytes: u64,
}

/// The policy shared by the consumers of a Key_Shared subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySharedStats {
    /// Consumers declare their own hash ranges.
    pub is_sticky: bool,
    /// Messages of a key may be delivered out of order.
    pub out_of_order: bool,
}

/// A reassigned hash that still has unacknowledged entries at its previous consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainingHash {
    /// The sticky key hash.
    pub hash: u16,
    /// Number of unacknowledged entries.
    pub entries: u32,
    /// How often the draining hash blocked an entry.
    pub blocked_attempts: u32,
}

/// Statistics of a consumer. Counters run from when it connected.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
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
    pub chunks_out: u64,
    pub bytes_out: u64,
    /// `avgMessagesPerEntry`, an exponential moving average.
    pub messages_per_entry: f64,
    pub entries_redelivered: u64,
    pub acked: u64,
    /// Time of the last FLOW; 0 means never.
    pub last_flow_at: WallTime,
    /// Time of the last delivery; 0 means never.
    pub delivered_at: WallTime,
    /// Time of the last ack; 0 means never.
    pub acked_at: WallTime,
    /// The assigned hash ranges, inclusive (Key_Shared).
    pub hash_ranges: Vec<(i32, i32)>,
    /// Hashes that are draining from this consumer.
    pub draining: Vec<DrainingHash>,
    /// Number of hashes that have finished draining.
    pub hashes_drained: u64,
    pub metadata: Vec<(String, String)>,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

impl Inspector<'_> {
    /// The statistics as of `now`, or else of the last input.
    pub(crate) fn stats(
        &self,
        admissions: &AdmissionQueue,
        shared: &SharedState,
        retained: &RetainedStats,
        is_open: bool,
        bytes_stored: u64,
        now: Option<Now>,
    ) -> TopicStats {
        let delivery_cutoff = match now {
            Some(now) => self.config.settings.delivery_cutoff(now.wall),
            None => self.subscriptions.delivery_cutoff(),
        };
        let (mut messages_out, mut bytes_out) = (
            shared.totals.messages_out_before,
            shared.totals.bytes_out_before,
        );
        let subscriptions: Vec<SubscriptionStats> = match retained.subscriptions() {
            Some(unloaded) => unloaded.stats(),
            None => (self.subscriptions.iter())
                .map(|found| {
                    found.stats(
                        self.ledgers.entry_ranges(),
                        self.lag(found, delivery_cutoff),
                    )
                })
                .collect(),
        };
        for subscription in &subscriptions {
            messages_out += subscription.messages_out;
            bytes_out += subscription.bytes_out;
        }
        TopicStats {
            is_open,
            last_position: self.ledgers.entry_ranges().last(),
            messages_in: shared.totals.messages_in,
            earlier_chunks_in: shared.totals.earlier_chunks_in,
            entries_in: shared.totals.entries_in,
            bytes_in: shared.totals.bytes_in,
            has_chunks: shared.totals.has_chunks,
            messages_abandoned: shared.totals.messages_abandoned,
            messages_out,
            bytes_out,
            messages_dropped: shared.totals.messages_dropped,
            publish_failures: shared.totals.publish_failures,
            publishes_throttled: shared.totals.publishes_throttled,
            bytes_stored,
            offload: shared.offload.clone(),
            storage: (shared.storage.as_ref().zip(now))
                .map(|(storage, now)| storage.last_complete(now.instant))
                .unwrap_or_default(),
            backlog: self.backlog_stats(shared, retained),
            dead_letters: match self.backlog.waiting_dead_letters() {
                Some(waiting) => waiting.stats(),
                None => retained.dead_letters().to_vec(),
            },
            compaction: shared.compaction.clone(),
            snapshots: shared.snapshots.as_ref().map(|it| Box::new(it.stats())),
            transactions: self.ledgers.buffer().map(|it| Box::new(it.stats())),
            coordinator: self.coordinator.map(|it| Box::new(it.stats())),
            delayed_index_bytes: self
                .subscriptions
                .delayed_index()
                .map_or(0, |delayed_index| delayed_index.bytes()),
            deduplication: self.publisher.deduplication().status().into(),
            pending_bytes: self.publisher.pending_bytes(),
            pending_admissions: admissions.len(),
            producers: self.publisher.all_producer_stats(),
            subscriptions,
        }
    }

    fn backlog_stats(&self, shared: &SharedState, retained: &RetainedStats) -> BacklogStats {
        let slowest = self
            .backlog
            .slowest_subscription()
            .map(|(name, _)| name.to_string());
        BacklogStats {
            bytes: match retained.subscriptions() {
                Some(unloaded) => unloaded.backlog_bytes(),
                None => self.backlog.backlog_bytes(),
            },
            bytes_limit: self.config.settings.backlog_bytes.limit,
            age_limit: self.config.settings.backlog_age.limit,
            oldest: slowest.zip(self.backlog.oldest_published_ms()),
            evictions_by_size: shared.evictions.0,
            evictions_by_age: shared.evictions.1,
            is_held: self.config.settings.is_held,
        }
    }
}
