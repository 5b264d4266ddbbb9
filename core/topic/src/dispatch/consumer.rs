//! Per-consumer state: permits, unwritten bytes and counters.

use super::chunk_acks::ChunkAcks;
use super::messages_per_entry::MessagesPerEntry;
use super::permits::PermitCost;
use super::warnings::ConsumerWatch;
use crate::context::ClientKey;
use hulse_events::{AddConsumer, ChunkHabits, Delivery, StoredEntry};
use hulse_model::hash::murmur3_32;
use hulse_model::{Instant, Now, Position, WallTime};

/// Tells one application's consumer from others, also after a reconnect. It is stored.
///
/// Expectation: a library keeps a consumer's name and id for as long as the consumer exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity(pub i64);

impl Identity {
    fn new(name: &str, consumer_id: u64) -> Identity {
        let hash = u64::from(murmur3_32(name.as_bytes()));
        Identity(((hash << 32) ^ consumer_id).cast_signed())
    }
}

/// An admitted consumer. Its permits are discarded when it disconnects.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub client_key: ClientKey,
    pub(super) identity: Identity,
    pub(super) name: String,
    pub(super) priority_level: i32,
    /// Requested hash ranges, if any. On an Exclusive subscription they filter what is delivered.
    pub(super) hash_ranges: Vec<(i32, i32)>,
    /// Consumer epoch (Exclusive and Failover only).
    pub(super) epoch: Option<u64>,
    /// The consumer does not constrain the topic's schema.
    pub accepts_any_schema: bool,
    /// The consumer receives compacted entries where they exist.
    pub read_compacted: bool,
    /// Distance from the topic on the hash ring that selects the active Failover consumer.
    pub(super) ring_distance: u32,
    /// REACHED_END_OF_TOPIC has been sent.
    pub(super) end_of_topic_sent: bool,
    /// ACTIVE_CONSUMER_CHANGE has been sent at least once.
    pub(super) active_state_sent: bool,
    pub(super) drops_early_commands: bool,
    /// A batch costs it all of its messages, also those that are acknowledged.
    returns_permits_for_acked: bool,
    pub(super) chunk_habits: ChunkHabits,
    pub(super) chunk_acks: ChunkAcks,
    pub(super) connected_at: Instant,
    /// The last entry of the log that it has got on this connection (Exclusive and Failover only).
    pub(super) received_to: Position,
    /// Available permits. Can be negative by up to one batch or chunked message.
    pub(super) permits: i64,
    /// When the permits ran out, or the consumer connected. Only meaningful while it has none.
    pub(super) out_of_permits_since: Instant,
    /// Permits granted while blocked; added to `permits` on unblocking.
    pub(super) permits_while_blocked: u64,
    /// Blocked by the limit on unacknowledged messages.
    pub(super) blocked: bool,
    /// It is being sent the chunks of a message, and gets nothing else meanwhile.
    pub(super) is_within_message: bool,
    /// It has a message that may have crashed an earlier consumer, and gets nothing else meanwhile.
    pub(super) has_suspect: bool,
    /// Bytes dispatched but not yet written to the connection.
    pub(super) unwritten_bytes: u64,
    /// Limit for `unwritten_bytes`. A single entry may exceed it.
    unwritten_bytes_max: u64,
    /// Delivered, unacknowledged messages (Shared and Key_Shared).
    pub(super) unacked: u64,
    pub(super) totals: ConsumerTotals,
    pub(super) last: LastActivity,
    pub(super) messages_per_entry: MessagesPerEntry,
    pub(super) info: ConsumerInfo,
    pub(super) watch: ConsumerWatch,
}

/// Wall-clock times of the latest activity; 0 means never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastActivity {
    pub granted: WallTime,
    pub delivered: WallTime,
    pub acked: WallTime,
}

/// Counters over the consumer's lifetime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerTotals {
    pub granted: u64,
    /// Permits that deliveries have cost (PIP-491).
    pub spent: u64,
    /// Messages of the entries delivered, acknowledged or not, as Pulsar counts them.
    pub messages_out: u64,
    pub entries_out: u64,
    pub chunks_out: u64,
    pub bytes_out: u64,
    pub redelivered: u64,
    /// Acknowledged messages, or entries where the batch size is unknown.
    pub acked: u64,
    /// Reassigned hashes that this consumer has finished draining (Key_Shared).
    pub hashes_drained: u64,
}

/// Descriptive data about the client.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerInfo {
    pub metadata: Vec<(String, String)>,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

impl Consumer {
    pub fn new(
        client_key: ClientKey,
        add: AddConsumer,
        unwritten_bytes_max: u64,
        now: Now,
    ) -> Consumer {
        Consumer {
            client_key,
            identity: Identity::new(&add.name, add.consumer_id),
            watch: ConsumerWatch::new(&add),
            name: add.name,
            priority_level: add.priority_level,
            hash_ranges: add.keys.hash_ranges,
            epoch: add.epoch,
            accepts_any_schema: add.uses_auto_consume,
            read_compacted: add.read_compacted,
            ring_distance: 0,
            end_of_topic_sent: false,
            active_state_sent: false,
            drops_early_commands: add.drops_early_commands,
            returns_permits_for_acked: add.returns_permits_for_acked,
            chunk_habits: add.chunk_habits,
            chunk_acks: ChunkAcks::default(),
            connected_at: now.instant,
            received_to: Position::EARLIEST,
            permits: 0,
            out_of_permits_since: now.instant,
            permits_while_blocked: 0,
            blocked: false,
            is_within_message: false,
            has_suspect: false,
            unwritten_bytes: 0,
            unwritten_bytes_max,
            unacked: 0,
            totals: ConsumerTotals::default(),
            last: LastActivity::default(),
            messages_per_entry: MessagesPerEntry::default(),
            info: ConsumerInfo {
                metadata: add.metadata,
                client_version: add.client_version,
                address: add.address,
                connected_since: now.wall,
            },
        }
    }

    /// Handles FLOW. Permits granted while blocked are deferred.
    pub fn add_permits(&mut self, permits: u32, now: WallTime) {
        self.last.granted = now;
        self.totals.granted += u64::from(permits);
        if self.blocked {
            self.permits_while_blocked += u64::from(permits);
        } else {
            self.permits += i64::from(permits);
        }
    }

    /// Unblocks the consumer and applies the deferred permits.
    pub fn unblock(&mut self) {
        self.blocked = false;
        self.permits += std::mem::take(&mut self.permits_while_blocked) as i64;
    }

    /// Records bytes written to the connection.
    pub fn on_written(&mut self, bytes: u64) {
        self.unwritten_bytes = self.unwritten_bytes.saturating_sub(bytes);
    }

    /// Changes the byte credit.
    pub fn set_unwritten_bytes_max(&mut self, bytes: u64) {
        self.unwritten_bytes_max = bytes;
    }

    /// Whether the consumer can receive another message now.
    pub fn is_available(&self) -> bool {
        self.permits > 0
            && !self.blocked
            && !self.is_within_message
            && !self.has_suspect
            && self.unwritten_bytes < self.unwritten_bytes_max
    }

    /// Whether the consumer can receive an entry of this size now: it fits the byte credit, or
    /// nothing else is unwritten.
    pub fn has_capacity_for(&self, bytes: usize) -> bool {
        let within = self.unwritten_bytes.saturating_add(bytes as u64) <= self.unwritten_bytes_max;
        self.is_available() && (self.unwritten_bytes == 0 || within)
    }

    /// Whether the consumer could receive an entry after `messages` earlier messages, for a total
    /// of `bytes`.
    pub fn has_capacity_after(&self, messages: u32, bytes: u32) -> bool {
        let is_first = messages == 0 && self.has_capacity_for(bytes as usize);
        let within = self.unwritten_bytes + u64::from(bytes) <= self.unwritten_bytes_max;
        is_first || (self.is_available() && self.permits > i64::from(messages) && within)
    }

    pub fn has_got_batches(&self) -> bool {
        self.totals.messages_out > self.totals.entries_out
    }

    /// Whether one of its hash ranges has this hash.
    pub fn has_hash(&self, hash: u16) -> bool {
        self.hash_ranges
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&i32::from(hash)))
    }

    /// Bytes that may still be dispatched before the connection must catch up.
    pub fn credit_bytes(&self) -> u64 {
        self.unwritten_bytes_max
            .saturating_sub(self.unwritten_bytes)
    }

    /// Charges for an entry that is certain to be sent.
    pub fn debit(
        &mut self,
        entry: StoredEntry,
        cost: PermitCost,
        redelivery_count: u32,
        now: Now,
    ) -> Delivery {
        let bytes = entry.body.len() as u64;
        let charged = if self.returns_permits_for_acked {
            cost.batch_size
        } else {
            cost.permits
        };
        let had_no_permits = self.permits <= 0;
        self.permits -= i64::from(charged);
        if !had_no_permits && self.permits <= 0 {
            self.out_of_permits_since = now.instant;
        }
        self.last.delivered = now.wall;
        self.messages_per_entry.add(cost.batch_size, now.instant);
        self.totals.spent += u64::from(charged);
        self.unwritten_bytes += bytes;
        self.totals.messages_out += u64::from(cost.batch_size);
        self.totals.entries_out += 1;
        self.totals.chunks_out += u64::from(cost.is_chunk);
        self.totals.bytes_out += bytes;
        self.totals.redelivered += u64::from(redelivery_count > 0);
        Delivery {
            position: entry.position,
            redelivery_count,
            ack_set: cost.ack_set,
            permits: charged,
            epoch: self.epoch,
            entry: entry.body,
        }
    }

    /// Asserts that permits (granted = spent + available) and the unacked count balance.
    pub fn check(&self, held: u64) {
        let accounted = self.permits + self.permits_while_blocked as i64 + self.totals.spent as i64;
        // Invariant: permits are conserved (PIP-491).
        assert!(
            self.totals.granted as i64 == accounted,
            "consumer {:?}: granted {}, accounted for {accounted}",
            self.client_key,
            self.totals.granted
        );
        // Invariant: the unacked count is the sum of what is pending.
        assert!(
            held == self.unacked,
            "consumer {:?}: unacked {}, holds {held}",
            self.client_key,
            self.unacked
        );
        // Invariant: permits are deferred only while blocked.
        assert!(
            self.blocked || self.permits_while_blocked == 0,
            "consumer {:?} has deferred permits but is not blocked",
            self.client_key
        );
    }
}
