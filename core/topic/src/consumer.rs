//! One consumer: its permits, what is on its way to it, and what it holds unacknowledged.

use crate::context::ClientKey;
use crate::dispatch::permits::PermitCost;
use crate::messages_per_entry::MessagesPerEntry;
use hulse_collections::SmallMap;
use hulse_events::{AddConsumer, Delivery, StoredEntry};
use hulse_model::{Instant, Now, Position, WallTime};

/// A consumer that was admitted. Lives as long as its seat: what it was granted dies with it.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub client_key: ClientKey,
    pub name: String,
    pub priority_level: i32,
    /// The slots it named, if any: of an Exclusive subscription it gets only those.
    pub hash_ranges: Vec<(i32, i32)>,
    /// Only Exclusive and Failover use it.
    pub epoch: Option<u64>,
    /// It does not settle which schema the topic has.
    pub accepts_any_schema: bool,
    /// How far behind the topic it is on the ring that chooses among Failover consumers.
    pub ring_distance: u32,
    /// It was told that nothing more will come.
    pub end_of_topic_sent: bool,
    /// It was told whether it is the active one.
    pub active_state_sent: bool,
    /// Messages it may still get; negative by up to a batch.
    pub permits: i64,
    /// When they were used up, or it came; of use while there are none.
    pub out_of_permits_since: Instant,
    /// Granted while it was blocked; counted into `permits` when it no longer is.
    pub permits_while_blocked: u64,
    /// It holds too many unacknowledged messages.
    pub blocked: bool,
    /// Bytes delivered that its connection has not taken yet.
    pub unwritten_bytes: u64,
    /// No more than that, or one entry.
    unwritten_bytes_max: u64,
    /// What it holds (Shared and Key_Shared).
    pub pending_acks: SmallMap<Position, PendingAck>,
    /// Messages in `pending`.
    pub unacked: u64,
    pub totals: ConsumerTotals,
    pub last: LastActivity,
    pub messages_per_entry: MessagesPerEntry,
    pub info: ConsumerInfo,
}

/// When something last happened, as people see it; 0: it did not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastActivity {
    pub granted: WallTime,
    pub delivered: WallTime,
    pub acked: WallTime,
}

/// An entry delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingAck {
    /// Messages of the entry.
    pub batch_size: u32,
    /// Messages of it that this consumer was given and has not acknowledged.
    pub remaining: u32,
    /// Size of the entry.
    pub bytes: u32,
    /// Where its key belongs (Key_Shared only).
    pub hash: u16,
}

/// Sums over the consumer's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerTotals {
    pub granted: u64,
    /// Permits that deliveries have cost (PIP-491).
    pub spent: u64,
    /// Messages of the entries delivered, acknowledged or not, as Pulsar counts them.
    pub messages_out: u64,
    pub entries_out: u64,
    pub bytes_out: u64,
    pub redelivered: u64,
    /// Messages, or entries where that is all that is known.
    pub acked: u64,
    /// Slots that were somebody else's and that it has nothing more of (Key_Shared).
    pub hashes_drained: u64,
}

/// What the consumer said of itself.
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
            name: add.name,
            priority_level: add.priority_level,
            hash_ranges: add.keys.hash_ranges,
            epoch: add.epoch,
            accepts_any_schema: add.uses_auto_consume,
            ring_distance: 0,
            end_of_topic_sent: false,
            active_state_sent: false,
            permits: 0,
            out_of_permits_since: now.instant,
            permits_while_blocked: 0,
            blocked: false,
            unwritten_bytes: 0,
            unwritten_bytes_max,
            pending_acks: SmallMap::default(),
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

    /// FLOW came. A blocked consumer's grant is put aside.
    pub fn add_permits(&mut self, permits: u32, now: WallTime) {
        self.last.granted = now;
        self.totals.granted += u64::from(permits);
        if self.blocked {
            self.permits_while_blocked += u64::from(permits);
        } else {
            self.permits += i64::from(permits);
        }
    }

    /// It no longer holds too many: what it was granted meanwhile counts.
    pub fn unblock(&mut self) {
        self.blocked = false;
        self.permits += std::mem::take(&mut self.permits_while_blocked) as i64;
    }

    /// The connection has taken so much.
    pub fn on_written(&mut self, bytes: u64) {
        self.unwritten_bytes = self.unwritten_bytes.saturating_sub(bytes);
    }

    /// Whether it can get anything now.
    pub fn is_available(&self) -> bool {
        self.permits > 0 && !self.blocked && self.unwritten_bytes < self.unwritten_bytes_max
    }

    /// Whether it can get an entry of this size now: within the byte credit, or alone.
    pub fn has_capacity_for(&self, bytes: usize) -> bool {
        let within = self.unwritten_bytes.saturating_add(bytes as u64) <= self.unwritten_bytes_max;
        self.is_available() && (self.unwritten_bytes == 0 || within)
    }

    /// Whether it could get an entry after so many messages, with so many bytes altogether.
    pub fn has_capacity_after(&self, messages: u32, bytes: u32) -> bool {
        let is_first = messages == 0 && self.has_capacity_for(bytes as usize);
        let within = self.unwritten_bytes + u64::from(bytes) <= self.unwritten_bytes_max;
        is_first || (self.is_available() && self.permits > i64::from(messages) && within)
    }

    /// Bytes that may still be sent on their way.
    pub fn credit_bytes(&self) -> u64 {
        self.unwritten_bytes_max
            .saturating_sub(self.unwritten_bytes)
    }

    /// Debits an entry that will be emitted, and only such: the one price goes into everything.
    pub fn debit(
        &mut self,
        entry: StoredEntry,
        cost: PermitCost,
        redelivery_count: u32,
        now: Now,
    ) -> Delivery {
        let bytes = entry.body.len() as u64;
        let had_no_permits = self.permits <= 0;
        self.permits -= i64::from(cost.permits);
        if !had_no_permits && self.permits <= 0 {
            self.out_of_permits_since = now.instant;
        }
        self.last.delivered = now.wall;
        self.messages_per_entry.add(cost.batch_size, now.instant);
        self.totals.spent += u64::from(cost.permits);
        self.unwritten_bytes += bytes;
        self.totals.messages_out += u64::from(cost.batch_size);
        self.totals.entries_out += 1;
        self.totals.bytes_out += bytes;
        self.totals.redelivered += u64::from(redelivery_count > 0);
        Delivery {
            position: entry.position,
            redelivery_count,
            ack_set: cost.ack_set,
            permits: cost.permits,
            epoch: self.epoch,
            entry: entry.body,
        }
    }

    /// Remembers a delivered entry as unacknowledged (Shared and Key_Shared).
    pub fn add_pending_ack(&mut self, position: Position, pending: PendingAck) {
        self.unacked += u64::from(pending.remaining);
        let before = self.pending_acks.insert(position, pending);
        // Invariant: an entry that a consumer holds is not delivered again before it was given back.
        assert!(
            before.is_none(),
            "{position} was delivered twice to the consumer that holds it"
        );
    }

    /// Gives up an entry, acknowledged or to be delivered again.
    pub fn remove_pending_ack(&mut self, position: Position) -> Option<PendingAck> {
        let pending = self.pending_acks.remove(&position)?;
        self.unacked -= u64::from(pending.remaining);
        Some(pending)
    }

    /// Part of an entry was acknowledged: `left` messages remain. Answers how many went.
    pub fn reduce_pending_ack(&mut self, position: Position, remaining: u32) -> u32 {
        let Some(pending) = self.pending_acks.get_mut(&position) else {
            return 0;
        };
        let removed = pending.remaining.saturating_sub(remaining);
        pending.remaining -= removed;
        self.unacked -= u64::from(removed);
        removed
    }

    /// Granted = emitted + available, and what is held adds up.
    pub fn check(&self) {
        let accounted = self.permits + self.permits_while_blocked as i64 + self.totals.spent as i64;
        // Invariant: permits are neither lost nor made (PIP-491).
        assert!(
            self.totals.granted as i64 == accounted,
            "consumer {:?}: granted {}, accounted for {accounted}",
            self.client_key,
            self.totals.granted
        );
        let held: u64 = self
            .pending_acks
            .values()
            .map(|pending| u64::from(pending.remaining))
            .sum();
        // Invariant: the unacked count is the sum of what is pending.
        assert!(
            held == self.unacked,
            "consumer {:?}: unacked {}, holds {held}",
            self.client_key,
            self.unacked
        );
        // Invariant: permits are parked only while blocked.
        assert!(
            self.blocked || self.permits_while_blocked == 0,
            "consumer {:?} has parked permits",
            self.client_key
        );
    }
}
