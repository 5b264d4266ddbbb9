//! Time as a heap of events: the next one that is due is what happens next, and it sets the clock.

use hulse_model::{Moment, Now, WallTime};
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The wall clock at moment zero, milliseconds since 1970.
const WALL_AT_START_MS: u64 = 1_750_000_000_000;

/// What will happen, in order; events of one moment happen in the order in which they were put in.
#[derive(Debug)]
pub struct EventHeap<Event> {
    events: BinaryHeap<Due<Event>>,
    put_in: u64,
    now: Moment,
    /// The wall clock is so much ahead of the truth.
    ahead_ms: i64,
}

/// When an event happens, and after which others of the same moment.
#[derive(Debug)]
struct Due<Event> {
    at: (Moment, u64),
    event: Event,
}

/// The earliest is the greatest: a heap gives out that one.
impl<Event> Ord for Due<Event> {
    fn cmp(&self, other: &Due<Event>) -> Ordering {
        other.at.cmp(&self.at)
    }
}

impl<Event> PartialOrd for Due<Event> {
    fn partial_cmp(&self, other: &Due<Event>) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<Event> PartialEq for Due<Event> {
    fn eq(&self, other: &Due<Event>) -> bool {
        self.at == other.at
    }
}

impl<Event> Eq for Due<Event> {}

impl<Event> Default for EventHeap<Event> {
    fn default() -> EventHeap<Event> {
        EventHeap {
            events: BinaryHeap::new(),
            put_in: 0,
            now: Moment(0),
            ahead_ms: 0,
        }
    }
}

impl<Event> EventHeap<Event> {
    /// Both clocks.
    #[must_use]
    pub fn now(&self) -> Now {
        Now {
            moment: self.now,
            wall: WallTime(
                (WALL_AT_START_MS + self.now.0 / 1_000_000).saturating_add_signed(self.ahead_ms),
            ),
        }
    }

    /// Somebody sets the wall clock: it is so much ahead of the truth from now on. Moments go on as before.
    pub fn set_wall(&mut self, ahead_ms: i64) {
        self.ahead_ms = ahead_ms;
    }

    /// The event will happen after so long.
    pub fn put_after(&mut self, delay: Duration, event: Event) {
        self.put_at(self.now.after(delay), event);
    }

    /// The event will happen at that moment, or now if that has passed.
    pub fn put_at(&mut self, moment: Moment, event: Event) {
        self.put_in += 1;
        let at = (moment.max(self.now), self.put_in);
        self.events.push(Due { at, event });
    }

    /// The next event, unless it lies after `until`; the clock goes with it.
    pub fn take_next(&mut self, until: Moment) -> Option<Event> {
        let moment = self.events.peek()?.at.0;
        if moment > until {
            return None;
        }
        self.now = moment;
        self.events.pop().map(|due| due.event)
    }

    /// Nothing happens until that moment.
    pub fn pass_until(&mut self, moment: Moment) {
        self.now = self.now.max(moment);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_moment_then_by_order() {
        let mut heap = EventHeap::default();
        heap.put_at(Moment(20), "later");
        heap.put_at(Moment(10), "first");
        heap.put_at(Moment(10), "second");
        assert_eq!(heap.take_next(Moment(15)), Some("first"));
        assert_eq!(heap.take_next(Moment(15)), Some("second"));
        assert_eq!(heap.take_next(Moment(15)), None);
        heap.put_at(Moment(5), "in the past");
        assert_eq!(heap.take_next(Moment(15)), Some("in the past"));
        assert_eq!(heap.now().moment, Moment(10));
    }
}
