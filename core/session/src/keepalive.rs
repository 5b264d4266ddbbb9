//! Is the peer still there? A PING per interval, and anything it sends counts as an answer.

use hulse_model::Instant;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Keepalive {
    interval: Duration,
    next_tick: Instant,
    /// A PING was sent at the last tick and nothing came since.
    ping_outstanding: bool,
}

/// What a tick asks for.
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

    /// `deaf`: reading is paused, so that silence says nothing about the peer.
    pub fn handle_timeout(&mut self, now: Instant, reading_paused: bool) -> Tick {
        if now < self.next_tick {
            return Tick::NotYet;
        }
        // So late is no timer: the whole process was stopped, and what the peer said may still lie in the socket.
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
mod tests {
    use super::{Keepalive, Tick};
    use hulse_model::Instant;
    use std::time::Duration;

    #[test]
    fn suspended_process_pings_again_before_timing_out() {
        let interval = Duration::from_secs(30);
        let at = |seconds| Instant(0).after(Duration::from_secs(seconds));
        let mut keepalive = Keepalive::new(interval, Instant(0));
        assert_eq!(keepalive.handle_timeout(at(30), false), Tick::Ping);
        assert_eq!(keepalive.handle_timeout(at(3600), false), Tick::Ping);
        assert_eq!(keepalive.handle_timeout(at(3630), false), Tick::Missed);
    }
}
