//! One consumer: its permits, what is on its way to it, and what it holds unacknowledged.

use crate::dispatch::permits::Price;
use crate::per_entry::PerEntry;
use crate::turn::Seat;
use hulse_collections::SmallMap;
use hulse_events::{AddConsumer, Delivery, StoredEntry};
use hulse_model::{Moment, Now, Position, WallTime};

/// A consumer that was admitted. Lives as long as its seat: what it was granted dies with it.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub seat: Seat,
    pub name: String,
    pub priority_level: i32,
    /// The slots it named, if any: of an Exclusive subscription it gets only those.
    pub slots: Vec<(i32, i32)>,
    /// Only Exclusive and Failover use it.
    pub epoch: Option<u64>,
    /// It does not settle which schema the topic has.
    pub takes_any_schema: bool,
    /// How far behind the topic it is on the ring that chooses among Failover consumers.
    pub ring_distance: u32,
    /// It was told that nothing more will come.
    pub knows_end: bool,
    /// It was told whether it is the active one.
    pub knows_role: bool,
    /// Messages it may still get; negative by up to a batch.
    pub permits: i64,
    /// When they were used up, or it came; of use while there are none.
    pub dry_since: Moment,
    /// Granted while it was blocked; counted into `permits` when it no longer is.
    pub parked_permits: u64,
    /// It holds too many unacknowledged messages.
    pub blocked: bool,
    /// Bytes delivered that its connection has not taken yet.
    pub unwritten_bytes: u64,
    /// No more than that, or one entry.
    unwritten_bytes_max: u64,
    /// What it holds (Shared and Key_Shared).
    pub pending: SmallMap<Position, Pending>,
    /// Messages in `pending`.
    pub unacked: u64,
    pub totals: ConsumerTotals,
    pub last: LastTimes,
    pub per_entry: PerEntry,
    pub facts: ConsumerFacts,
}

/// When something last happened, as people see it; 0: it did not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastTimes {
    pub granted: WallTime,
    pub delivered: WallTime,
    pub acked: WallTime,
}

/// An entry delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    /// Messages of the entry.
    pub batch_size: u32,
    /// Messages of it that this consumer was given and has not acknowledged.
    pub left: u32,
    /// Size of the entry.
    pub bytes: u32,
    /// Where its key belongs (Key_Shared only).
    pub slot: u16,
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
    pub slots_drained: u64,
}

/// What the consumer said of itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerFacts {
    pub metadata: Vec<(String, String)>,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

impl Consumer {
    pub fn new(seat: Seat, add: AddConsumer, unwritten_bytes_max: u64, now: Now) -> Consumer {
        Consumer {
            seat,
            name: add.name,
            priority_level: add.priority_level,
            slots: add.keys.slots,
            epoch: add.epoch,
            takes_any_schema: add.takes_any_schema,
            ring_distance: 0,
            knows_end: false,
            knows_role: false,
            permits: 0,
            dry_since: now.moment,
            parked_permits: 0,
            blocked: false,
            unwritten_bytes: 0,
            unwritten_bytes_max,
            pending: SmallMap::default(),
            unacked: 0,
            totals: ConsumerTotals::default(),
            last: LastTimes::default(),
            per_entry: PerEntry::default(),
            facts: ConsumerFacts {
                metadata: add.metadata,
                client_version: add.client_version,
                address: add.address,
                connected_since: now.wall,
            },
        }
    }

    /// FLOW came. A blocked consumer's grant is put aside.
    pub fn grant(&mut self, permits: u32, now: WallTime) {
        self.last.granted = now;
        self.totals.granted += u64::from(permits);
        if self.blocked {
            self.parked_permits += u64::from(permits);
        } else {
            self.permits += i64::from(permits);
        }
    }

    /// It no longer holds too many: what it was granted meanwhile counts.
    pub fn unblock(&mut self) {
        self.blocked = false;
        self.permits += std::mem::take(&mut self.parked_permits) as i64;
    }

    /// The connection has taken so much.
    pub fn written(&mut self, bytes: u64) {
        self.unwritten_bytes = self.unwritten_bytes.saturating_sub(bytes);
    }

    /// Whether it can get anything now.
    pub fn is_available(&self) -> bool {
        self.permits > 0 && !self.blocked && self.unwritten_bytes < self.unwritten_bytes_max
    }

    /// Whether it can get an entry of this size now: within the byte credit, or alone.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let within = self.unwritten_bytes.saturating_add(bytes as u64) <= self.unwritten_bytes_max;
        self.is_available() && (self.unwritten_bytes == 0 || within)
    }

    /// Whether it could get an entry after so many messages, with so many bytes altogether.
    pub fn has_room_after(&self, messages: u32, bytes: u32) -> bool {
        let is_first = messages == 0 && self.has_room_for(bytes as usize);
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
        price: Price,
        redelivery_count: u32,
        now: Now,
    ) -> Delivery {
        let bytes = entry.body.len() as u64;
        let was_dry = self.permits <= 0;
        self.permits -= i64::from(price.permits);
        if !was_dry && self.permits <= 0 {
            self.dry_since = now.moment;
        }
        self.last.delivered = now.wall;
        self.per_entry.add(price.batch_size, now.moment);
        self.totals.spent += u64::from(price.permits);
        self.unwritten_bytes += bytes;
        self.totals.messages_out += u64::from(price.batch_size);
        self.totals.entries_out += 1;
        self.totals.bytes_out += bytes;
        self.totals.redelivered += u64::from(redelivery_count > 0);
        Delivery {
            position: entry.position,
            redelivery_count,
            ack_set: price.ack_set,
            permits: price.permits,
            epoch: self.epoch,
            entry: entry.body,
        }
    }

    /// Remembers a delivered entry as unacknowledged (Shared and Key_Shared).
    pub fn hold(&mut self, position: Position, pending: Pending) {
        self.unacked += u64::from(pending.left);
        let before = self.pending.insert(position, pending);
        // Invariant: an entry that a consumer holds is not delivered again before it was given back.
        assert!(
            before.is_none(),
            "{position} was delivered twice to the consumer that holds it"
        );
    }

    /// Gives up an entry, acknowledged or to be delivered again.
    pub fn release(&mut self, position: Position) -> Option<Pending> {
        let pending = self.pending.remove(&position)?;
        self.unacked -= u64::from(pending.left);
        Some(pending)
    }

    /// Part of an entry was acknowledged: `left` messages remain. Answers how many went.
    pub fn release_part(&mut self, position: Position, left: u32) -> u32 {
        let Some(pending) = self.pending.get_mut(&position) else {
            return 0;
        };
        let gone = pending.left.saturating_sub(left);
        pending.left -= gone;
        self.unacked -= u64::from(gone);
        gone
    }

    /// Granted = emitted + available, and what is held adds up.
    pub fn check(&self) {
        let accounted = self.permits + self.parked_permits as i64 + self.totals.spent as i64;
        // Invariant: permits are neither lost nor made (PIP-491).
        assert!(
            self.totals.granted as i64 == accounted,
            "consumer {:?}: granted {}, accounted for {accounted}",
            self.seat,
            self.totals.granted
        );
        let held: u64 = self
            .pending
            .values()
            .map(|pending| u64::from(pending.left))
            .sum();
        // Invariant: the unacked count is the sum of what is pending.
        assert!(
            held == self.unacked,
            "consumer {:?}: unacked {}, holds {held}",
            self.seat,
            self.unacked
        );
        // Invariant: permits are parked only while blocked.
        assert!(
            self.blocked || self.parked_permits == 0,
            "consumer {:?} has parked permits",
            self.seat
        );
    }
}
