//! Tells whether a broker's frames queue up on their way to the client, by how late a PONG is.

use hulse_model::Instant;
use std::time::Duration;

/// A round trip that takes this much longer than the shortest has waited behind other data.
const QUEUE_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Congestion {
    /// When the PING, or the CONNECT, that has no response yet was sent.
    asked_at: Option<Instant>,
    shortest: Option<Duration>,
    latest: Duration,
    /// Without another frame since the latest PING, nothing can have queued up.
    has_traffic: bool,
}

impl Congestion {
    /// The handshake is the first round trip.
    pub fn on_connect(now: Instant) -> Congestion {
        Congestion {
            asked_at: Some(now),
            ..Congestion::default()
        }
    }

    /// Call with PONG or CONNECTED.
    pub fn on_response(&mut self, now: Instant) {
        if let Some(asked_at) = self.asked_at.take() {
            self.latest = now.since(asked_at);
            self.shortest = Some(
                self.shortest
                    .map_or(self.latest, |shortest| shortest.min(self.latest)),
            );
        }
    }

    pub fn on_other_frame(&mut self) {
        self.has_traffic = true;
    }

    pub fn is_congested(&self, now: Instant) -> bool {
        let waited = self
            .asked_at
            .map_or(Duration::ZERO, |asked_at| now.since(asked_at));
        self.latest.max(waited) > self.shortest.unwrap_or_default() + QUEUE_DELAY
    }

    /// Returns true if a PING is to be sent now.
    pub fn start_probe(&mut self, now: Instant) -> bool {
        let is_needed = self.asked_at.is_none() && (self.has_traffic || self.is_congested(now));
        if is_needed {
            (self.asked_at, self.has_traffic) = (Some(now), false);
        }
        is_needed
    }
}
