//! Is the peer still there? A PING per interval, and anything it sends counts as an answer.

use hulse_model::Moment;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Keepalive {
    interval: Duration,
    next_tick: Moment,
    /// A PING was sent at the last tick and nothing came since.
    unanswered: bool,
}

/// What a tick asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Tick {
    NotYet,
    Ping,
    Missed,
}

impl Keepalive {
    pub fn new(interval: Duration, now: Moment) -> Keepalive {
        Keepalive {
            interval,
            next_tick: now.after(interval),
            unanswered: false,
        }
    }

    pub fn next_tick(&self) -> Moment {
        self.next_tick
    }

    pub fn heard(&mut self) {
        self.unanswered = false;
    }

    /// `deaf`: reading is paused, so that silence says nothing about the peer.
    pub fn time_came(&mut self, now: Moment, deaf: bool) -> Tick {
        if now < self.next_tick {
            return Tick::NotYet;
        }
        // So late is no timer: the whole process was stopped, and what the peer said may still lie in the socket.
        let was_away = now.since(self.next_tick) >= self.interval;
        self.next_tick = now.after(self.interval);
        if self.unanswered && !deaf && !was_away {
            return Tick::Missed;
        }
        self.unanswered = true;
        Tick::Ping
    }
}

#[cfg(test)]
mod tests {
    use super::{Keepalive, Tick};
    use hulse_model::Moment;
    use std::time::Duration;

    #[test]
    fn a_process_that_was_stopped_asks_again_before_it_gives_a_peer_up() {
        let interval = Duration::from_secs(30);
        let at = |seconds| Moment(0).after(Duration::from_secs(seconds));
        let mut keepalive = Keepalive::new(interval, Moment(0));
        assert_eq!(keepalive.time_came(at(30), false), Tick::Ping);
        assert_eq!(keepalive.time_came(at(3600), false), Tick::Ping);
        assert_eq!(keepalive.time_came(at(3630), false), Tick::Missed);
    }
}
