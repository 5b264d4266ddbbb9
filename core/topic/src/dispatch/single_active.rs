//! Exclusive and Failover: which consumer is the active one, and when it may begin.

use crate::consumer::Consumer;
use crate::subscription::{Subscription, View};
use crate::turn::{Seat, Turn};
use hulse_events::{SessionLetter, SubscriptionType};
use hulse_model::hash::murmur3_32;
use hulse_model::{Moment, TopicName};
use std::time::Duration;

/// Points that each candidate has on the ring that chooses among Failover consumers of a topic without partitions.
const RING_POINTS: u32 = 100;

/// The active consumer.
#[derive(Debug, Default)]
pub(crate) struct Active {
    pub seat: Option<Seat>,
    /// It gets nothing before this moment: acks of the one before may still be on their way.
    pub allowed_at: Option<Moment>,
    /// Who does not know by then whether it is the active one is told.
    pub tells_at: Option<Moment>,
}

/// Expectation: Go clients up to 0.19 forget what comes before they have made the consumer, which they do between the answer to SUBSCRIBE
/// and the first FLOW. So that is waited for, though not for long: who takes one message at a time may ask for the first one only when
/// it is active. Pulsar waits as long in any case.
const ROLE_WAIT: Duration = Duration::from_secs(1);

impl Subscription {
    /// The consumer that may get entries now.
    pub(crate) fn takes_now(&self) -> Option<&Consumer> {
        match self.active.allowed_at {
            Some(_) => None,
            None => self
                .consumers
                .iter()
                .find(|consumer| Some(consumer.seat) == self.active.seat),
        }
    }

    /// Somebody came or left: chooses again. `newcomer` is told at once if nothing changed.
    pub(crate) fn choose_active(
        &mut self,
        newcomer: Option<Seat>,
        view: &View<'_>,
        turn: &mut Turn<'_>,
    ) {
        let chosen = self.candidate(view.topic);
        if chosen == self.active.seat {
            if let Some(newcomer) = newcomer {
                self.tell_whether_active(newcomer, turn);
            }
            return;
        }
        let before = std::mem::replace(&mut self.active.seat, chosen);
        self.rewind();
        let delay = view.settings.failover_delay;
        let waits =
            before.is_some() && chosen.is_some() && self.kind == Some(SubscriptionType::Failover);
        if waits && !delay.is_zero() {
            // However often that changes meanwhile, somebody begins then: nobody has been given anything since the first
            // change. So does Pulsar.
            let allowed_at = turn.now.moment.after(delay);
            self.active.allowed_at.get_or_insert(allowed_at);
        } else {
            self.active.allowed_at = None;
            self.tell_who_is_active(turn);
        }
    }

    /// The new active consumer has waited long enough. It begins after the mark, as since the change nothing was read
    /// for it; what was acknowledged meanwhile is skipped.
    pub(crate) fn begin_active_when_due(&mut self, turn: &mut Turn<'_>) {
        if self
            .active
            .allowed_at
            .is_some_and(|at| at <= turn.now.moment)
        {
            self.active.allowed_at = None;
            self.tell_who_is_active(turn);
        }
    }

    /// It asks for messages: now it hears what is said to it.
    pub(crate) fn tell_role_first(&mut self, seat: Seat, turn: &mut Turn<'_>) {
        if self.consumer(seat).is_some_and(|found| !found.knows_role) {
            self.tell_whether_active(seat, turn);
        }
    }

    /// Some have not asked for messages for a while.
    pub(crate) fn tell_roles_when_due(&mut self, turn: &mut Turn<'_>) {
        if self.active.tells_at.is_some_and(|at| at <= turn.now.moment) {
            self.active.tells_at = None;
            let waiting = self.consumers.iter().filter(|found| !found.knows_role);
            let seats: Vec<Seat> = waiting.map(|found| found.seat).collect();
            for seat in seats {
                self.tell_whether_active(seat, turn);
            }
        }
    }

    fn tell_who_is_active(&mut self, turn: &mut Turn<'_>) {
        let seats: Vec<Seat> = self.consumers.iter().map(|found| found.seat).collect();
        for seat in seats {
            self.tell_whether_active(seat, turn);
        }
    }

    /// Who is alone (Exclusive, readers) is told nothing: there is nobody to change with. Who was chosen hears of it when it
    /// may begin, as the one before does: two that believe to be the active one would both act on it.
    fn tell_whether_active(&mut self, seat: Seat, turn: &mut Turn<'_>) {
        let is_active = Some(seat) == self.active.seat;
        let is_early = is_active && self.active.allowed_at.is_some();
        if self.kind != Some(SubscriptionType::Failover) || is_early {
            return;
        }
        let Some(consumer) = self.consumer(seat) else {
            return;
        };
        // As long as nothing was granted it is dry since it came.
        let at = consumer.dry_since.after(ROLE_WAIT);
        consumer.knows_role |= consumer.totals.granted > 0 || at <= turn.now.moment;
        if consumer.knows_role {
            let (session, consumer_id) = seat;
            let letter = SessionLetter::ActiveConsumerChanged {
                consumer_id,
                is_active,
            };
            turn.tell(session, letter);
        } else {
            self.active.tells_at = Moment::earliest(&[self.active.tells_at, Some(at)]);
        }
    }

    /// Who should be active. Consumers are sorted by priority level, then name; only the best level counts.
    fn candidate(&self, topic: &TopicName) -> Option<Seat> {
        let best = self.consumers.first()?.priority_level;
        let count = self
            .consumers
            .partition_point(|consumer| consumer.priority_level == best);
        let candidates = self.consumers.get(..count)?;
        let chosen = match topic.partition() {
            Some(partition) => candidates.get(partition as usize % count),
            // Where two points fall together the later candidate has it.
            None => {
                let last_first = candidates.iter().rev();
                last_first.min_by_key(|consumer| consumer.ring_distance)
            }
        };
        chosen.map(|consumer| consumer.seat)
    }
}

/// As in Pulsar the consumer is active whose point on the hash ring is the first at or after the topic's: how far that is
/// for one of this name.
pub(crate) fn ring_distance(name: &str, topic: &TopicName) -> u32 {
    let target = murmur3_32(topic.as_str().as_bytes());
    let points = (0..RING_POINTS).map(|point| murmur3_32(format!("{name}{point}").as_bytes()));
    let distances = points.map(|point| point.wrapping_sub(target));
    distances.min().unwrap_or(u32::MAX)
}
