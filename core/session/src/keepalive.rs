//! Keepalive: one PING per interval. Any data from the peer counts as a response.

use hulse_model::Instant;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Keepalive {
    interval: Duration,
    next_tick: Instant,
    /// Nothing was received since the PING of the last tick.
    ping_outstanding: bool,
}

/// The outcome of a timer tick.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Tick {
    NotYet,
    Ping,
    Missed,
}

impl Keepalive {
    pub fn new(interval: Duration, now: Instant) -> Keepalive {
        Keepalive {
            interval,
            next_tick: now.after(interval),
            ping_outstanding: false,
        }
    }

    pub fn next_tick(&self) -> Instant {
        self.next_tick
    }

    pub fn record_activity(&mut self) {
        self.ping_outstanding = false;
    }

    /// Never times out while `reading_paused`, because the peer's response would not be read.
    pub fn handle_timeout(&mut self, now: Instant, reading_paused: bool) -> Tick {
        if now < self.next_tick {
            return Tick::NotYet;
        }
        // A tick this late means that the process was suspended. The response may still be in the
        // socket buffer.
        let was_suspended = now.since(self.next_tick) >= self.interval;
        self.next_tick = now.after(self.interval);
        if self.ping_outstanding && !reading_paused && !was_suspended {
            return Tick::Missed;
        }
        self.ping_outstanding = true;
        Tick::Ping
    }
}

#[cfg(test)]
mod tests;
