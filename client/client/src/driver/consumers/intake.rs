//! Decides which of a partition's entries to keep, and how to get the others again.
//!
//! Permits cannot be taken back, so an entry for which there is no room is dropped. That opens a gap,
//! and no later entry may overtake it unless the subscription is Shared.
//!
//! Apache Pulsar can skip entries of an ordered subscription, which a cumulative ack would then
//! cover: a read that is under way when it goes back moves its position forward again, and a
//! Failover consumer may continue from where the previous one was. An entry from such a read, and
//! every activation, therefore open a gap too.

use super::assignments::Assignments;
use super::dropped::{Dropped, Room};
use super::kept::Kept;
use crate::SubscriptionType;
use crate::consumer::{DRAIN_TIMEOUT, Partition};
use hulse_model::{Instant, Position};
use hulse_pulsar_wire::client::Received;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The least time from an activation or a rewind to the next rewind. Apache Pulsar ignores the
/// request during an activation.
const REWIND_PAUSE: Duration = Duration::from_millis(200);

/// The longest time that a rewind waits for the broker to stop sending.
const REWIND_PATIENCE: Duration = Duration::from_secs(1);

/// The most that those waits are multiplied by while rewinds keep meeting reads under way.
const SLOWDOWN_MAX: u32 = 16;

/// How long a Shared subscription waits for the application's answers in order to subscribe again.
/// The application may be waiting for more messages.
const REOPEN_PATIENCE: Duration = Duration::from_secs(1);

/// A Failover consumer that receives entries counts as active after this time without being told.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(5);

/// After this time without an entry, none is taken to be on its way.
const QUIET_TIME: Duration = Duration::from_millis(200);

/// The same before a close, where a mistake makes Apache Pulsar strand a chunked message.
const CLOSING_QUIET_TIME: Duration = Duration::from_secs(1);

/// How to get dropped entries again.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    /// Go back to the first unacknowledged entry. Those that were kept are then skipped.
    Rewind,
    /// Subscribe again, which keeps the order of keys and raises no redelivery count.
    Reopen,
    /// Ask for these entries. Apache Pulsar would never send the rest of a Shared subscription's
    /// chunked message after its consumer has closed.
    Redeliver(Vec<Position>),
}

#[derive(Clone, Copy, Debug)]
struct Gap {
    since: Instant,
    /// Whether the broker has been asked to go back.
    is_requested: bool,
}

/// The state of one incarnation.
#[derive(Debug)]
pub(super) struct Intake {
    subscription_type: SubscriptionType,
    is_persistent: bool,
    is_hulse: bool,
    is_standby: bool,
    gap: Option<Gap>,
    dropped: Dropped,
    last_arrived: Option<Position>,
    last_arrived_at: Instant,
    kept: Kept,
    first_dropped: Option<Position>,
    /// Whether the broker may have gone back behind entries that were kept.
    skips_repeats: bool,
    next_rewind: Instant,
    slowdown: u32,
    /// Whether the last rewind has waited for the broker, and no read has shown that to be too short.
    has_waited: bool,
    has_chunks: bool,
    assignments: Assignments,
}

impl Intake {
    pub fn new(partition: &Partition) -> Intake {
        let (options, is_hulse) = (&partition.options, partition.is_on_hulse.load(Relaxed));
        Intake {
            skips_repeats: options.is_reader,
            ..Intake::of(options.subscription_type, partition.is_persistent, is_hulse)
        }
    }

    fn of(subscription_type: SubscriptionType, is_persistent: bool, is_hulse: bool) -> Intake {
        Intake {
            subscription_type,
            is_persistent,
            is_hulse,
            is_standby: is_persistent && subscription_type == SubscriptionType::Failover,
            gap: None,
            dropped: Dropped::default(),
            last_arrived: None,
            last_arrived_at: Instant(0),
            kept: Kept::default(),
            first_dropped: None,
            skips_repeats: false,
            next_rewind: Instant(0),
            slowdown: 1,
            has_waited: false,
            has_chunks: false,
            assignments: Assignments::default(),
        }
    }

    /// Forgets the entries so far.
    pub fn reset(&mut self) {
        *self = Intake::of(self.subscription_type, self.is_persistent, self.is_hulse);
    }

    /// Notes an entry that the broker read before the last rewind.
    pub fn observe_outdated(&mut self, now: Instant) {
        self.last_arrived_at = now;
        if !self.is_hulse {
            self.slow_down();
            self.open_gap(now);
        }
    }

    fn slow_down(&mut self) {
        if std::mem::take(&mut self.has_waited) {
            self.slowdown = (self.slowdown * 2).min(SLOWDOWN_MAX);
        }
    }

    fn note_rewind(&mut self, now: Instant, has_waited: bool) {
        if std::mem::replace(&mut self.has_waited, has_waited) {
            self.slowdown = self.slowdown.div_ceil(2);
        }
        self.next_rewind = now.after(REWIND_PAUSE);
    }

    fn open_gap(&mut self, since: Instant) {
        if !self.is_blocked() {
            self.gap = Some(Gap {
                since,
                is_requested: false,
            });
        }
    }

    /// Notes an arrival, whatever becomes of it.
    pub fn observe(&mut self, now: Instant, position: Position, received: Option<&Received>) {
        self.last_arrived_at = now;
        if self.subscription_type == SubscriptionType::Shared
            && let Some(Received { metadata, .. }) = received
        {
            let count = metadata.num_chunks_from_msg();
            self.has_chunks |= count > 1;
            if count > 1 && !self.is_hulse {
                self.assignments.observe(position, metadata);
            }
        }
    }

    /// Whether to keep an entry.
    pub fn admit(
        &mut self,
        now: Instant,
        (position, bytes): (Position, u64),
        received: Option<&Received>,
        room: Room,
    ) -> bool {
        let has_room = room == Room::Free || room == Room::Reserve && self.is_rest(received);
        if !self.is_persistent {
            return has_room;
        }
        if self.subscription_type == SubscriptionType::Shared {
            if self.has_chunks {
                self.gap = None;
            } else if !has_room {
                self.open_gap(now);
            }
            return match received.map(|it| &it.metadata) {
                Some(metadata) if metadata.num_chunks_from_msg() > 1 && !self.is_hulse => {
                    (self.dropped).admit_chunk(now, (position, bytes), metadata, room)
                }
                _ => self.dropped.admit(position, bytes, has_room),
            };
        }
        let previous = self.last_arrived.replace(position);
        // A later entry was sent before the broker went back, or the broker has ignored the request.
        let is_rewound = previous.is_none_or(|previous| position <= previous);
        self.gap.take_if(|gap| gap.is_requested && is_rewound);
        if self.gap.is_some_and(|gap| gap.is_requested) {
            self.slow_down();
        }
        let is_repeat = self.skips_repeats && self.kept.contains(position);
        if self.gap.is_some() || self.is_standby || !has_room && !is_repeat {
            self.first_dropped.get_or_insert(position);
            self.open_gap(now);
            return false;
        }
        if !is_repeat && self.is_ordered() {
            self.kept.insert(position);
        }
        !is_repeat
    }

    /// Whether an entry continues a chunked message of which nothing was dropped. Hulse sends all chunks for one
    /// permit, so a message above the budget would overflow it again at each attempt.
    fn is_rest(&self, received: Option<&Received>) -> bool {
        let is_later_chunk = received.is_some_and(|it| it.metadata.chunk_id() > 0);
        let is_shared = self.subscription_type == SubscriptionType::Shared;
        let has_dropped = is_shared && self.dropped.has_dropped_latest();
        self.is_hulse && is_later_chunk && !has_dropped
    }

    /// Notes that an abort may bring back the entries up to this one.
    pub fn expect_again(&mut self, position: Position) {
        self.kept.remove_up_to(position);
    }

    /// The first entry that a reader has not kept.
    pub fn next_position(&self) -> Option<Position> {
        (self.kept.last().map(Position::after)).or(self.first_dropped)
    }

    /// Whether `recover` has yet to return what to do.
    pub fn needs_recovery(&self) -> bool {
        self.is_blocked() || self.gap.is_none() && !self.dropped.is_empty()
    }

    /// Whether to ask for nothing before the recovery.
    pub fn is_blocked(&self) -> bool {
        self.gap.is_some_and(|gap| !gap.is_requested)
    }

    /// What to do now that the partition's queue is empty and `room` bytes are free. `is_settled`
    /// tells whether the application has answered all its messages.
    pub fn recover(&mut self, now: Instant, room: u64, is_settled: bool) -> Option<Recovery> {
        let is_shared = self.subscription_type == SubscriptionType::Shared;
        (self.gap)
            .take_if(|gap| is_shared && !is_settled && now.since(gap.since) >= REOPEN_PATIENCE);
        let is_ordered = self.is_ordered();
        let Some(gap) = &mut self.gap else {
            let positions = self.dropped.take(now, room);
            return (!positions.is_empty()).then_some(Recovery::Redeliver(positions));
        };
        if !is_ordered {
            // The messages that the application holds would come again.
            gap.is_requested = is_settled || now.since(gap.since) >= DRAIN_TIMEOUT;
            return gap.is_requested.then_some(Recovery::Reopen);
        }
        self.is_standby &= now.since(gap.since) < ACTIVATION_TIMEOUT;
        let may_race = !self.is_hulse
            && now.since(self.last_arrived_at) < QUIET_TIME * self.slowdown
            && now.since(gap.since) < REWIND_PATIENCE * self.slowdown;
        if self.is_standby || may_race || now < self.next_rewind {
            return None;
        }
        (gap.is_requested, self.skips_repeats) = (true, true);
        self.note_rewind(now, true);
        Some(Recovery::Rewind)
    }

    /// Notes that the queued entries were discarded and the broker was asked to go back.
    pub fn rewind(&mut self, now: Instant) {
        self.gap = Some(Gap {
            since: now,
            is_requested: true,
        });
        self.kept = Kept::default();
        self.note_rewind(now, false);
    }

    /// Notes ACTIVE_CONSUMER_CHANGE. The queued entries must be discarded if it is false.
    pub fn set_active(&mut self, now: Instant, is_active: bool) {
        if !is_active {
            return self.reset();
        }
        // Another consumer was chosen for a moment, so the broker has gone back.
        self.skips_repeats |= !std::mem::take(&mut self.is_standby);
        if !self.is_hulse && self.is_persistent {
            self.next_rewind = now.after(REWIND_PAUSE);
            self.open_gap(now);
        }
    }

    /// Whether the broker may have stopped sending.
    pub fn is_quiet(&self, now: Instant) -> bool {
        now.since(self.last_arrived_at) >= QUIET_TIME
    }

    /// The chunks that Apache Pulsar will send only to this Shared consumer.
    pub fn missing_chunks(&self) -> u32 {
        self.assignments.missing_chunks()
    }

    /// Whether a redelivery needs permits of its own. If it uses up those for which Apache Pulsar
    /// before 4.0.9 is reading chunks, a Shared subscription skips these until the topic is unloaded.
    pub fn needs_redelivery_permits(&self) -> bool {
        self.has_chunks && !self.is_hulse
    }

    /// The chunks to ask for before a close. It then expects them.
    pub fn take_assigned(&mut self, now: Instant) -> Vec<Position> {
        let positions = self.assignments.take_assigned();
        if !positions.is_empty() {
            self.last_arrived_at = now;
        }
        positions
    }

    /// Whether closing now could leave a Shared subscription within a chunked message.
    pub fn expects_chunk(&self, now: Instant) -> bool {
        let is_quiet = self.is_hulse || now.since(self.last_arrived_at) >= CLOSING_QUIET_TIME;
        self.missing_chunks() > 0 || self.has_chunks && !is_quiet
    }

    fn is_ordered(&self) -> bool {
        matches!(
            self.subscription_type,
            SubscriptionType::Exclusive | SubscriptionType::Failover
        )
    }
}

#[cfg(test)]
mod tests;
