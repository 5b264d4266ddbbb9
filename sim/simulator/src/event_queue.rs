//! Virtual time: a priority queue of events in which popping an event advances the clock.

use hulse_model::{Instant, Now, WallTime};
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The wall clock at instant zero, in Unix milliseconds.
const WALL_AT_START_MS: u64 = 1_750_000_000_000;

/// Scheduled events, ordered by time and then by insertion.
#[derive(Debug)]
pub struct EventQueue<Event> {
    events: BinaryHeap<Scheduled<Event>>,
    sequence: u64,
    now: Instant,
    /// Offset of the wall clock from true time.
    wall_offset_ms: i64,
}

/// An event with its time and insertion sequence number.
#[derive(Debug)]
struct Scheduled<Event> {
    at: (Instant, u64),
    event: Event,
}

/// Reversed, so that the max-heap yields the earliest event.
impl<Event> Ord for Scheduled<Event> {
    fn cmp(&self, other: &Scheduled<Event>) -> Ordering {
        other.at.cmp(&self.at)
    }
}

impl<Event> PartialOrd for Scheduled<Event> {
    fn partial_cmp(&self, other: &Scheduled<Event>) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<Event> PartialEq for Scheduled<Event> {
    fn eq(&self, other: &Scheduled<Event>) -> bool {
        self.at == other.at
    }
}

impl<Event> Eq for Scheduled<Event> {}

impl<Event> Default for EventQueue<Event> {
    fn default() -> EventQueue<Event> {
        EventQueue {
            events: BinaryHeap::new(),
            sequence: 0,
            now: Instant(0),
            wall_offset_ms: 0,
        }
    }
}

impl<Event> EventQueue<Event> {
    /// The current monotonic and wall-clock time.
    #[must_use]
    pub fn now(&self) -> Now {
        Now {
            instant: self.now,
            wall: WallTime(
                (WALL_AT_START_MS + self.now.0 / 1_000_000)
                    .saturating_add_signed(self.wall_offset_ms),
            ),
        }
    }

    /// Sets the wall clock's offset from true time. The monotonic clock is unaffected.
    pub fn set_wall_offset(&mut self, wall_offset_ms: i64) {
        self.wall_offset_ms = wall_offset_ms;
    }

    /// Schedules an event after a delay.
    pub fn schedule_after(&mut self, delay: Duration, event: Event) {
        self.schedule_at(self.now.after(delay), event);
    }

    /// Schedules an event at an instant, or now if that has passed.
    pub fn schedule_at(&mut self, instant: Instant, event: Event) {
        self.sequence += 1;
        let at = (instant.max(self.now), self.sequence);
        self.events.push(Scheduled { at, event });
    }

    /// Pops the next event and advances the clock to it, unless it is later than `until`.
    pub fn pop_next(&mut self, until: Instant) -> Option<Event> {
        let instant = self.events.peek()?.at.0;
        if instant > until {
            return None;
        }
        self.now = instant;
        self.events.pop().map(|due| due.event)
    }

    /// Advances the clock without running events.
    pub fn advance_to(&mut self, instant: Instant) {
        self.now = self.now.max(instant);
    }
}

#[cfg(test)]
mod tests;
