//! A simulated connection: two byte streams with delay and fragmentation, which may break at any
//! byte.

use bytes::Bytes;
use hulse_io::Rng;
use hulse_model::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// The direction of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the broker.
    Up,
    /// From the broker to the client.
    Down,
}

/// Network delay and fragmentation.
#[derive(Clone, Copy, Debug)]
pub struct NetworkProfile {
    /// Minimum delay of a fragment.
    pub delay_min: Duration,
    /// Maximum additional delay.
    pub jitter: Duration,
    /// Probability, in eighths, that a send is fragmented.
    pub splits_of_eight: u64,
}

/// An item received from a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Bytes.
    Bytes(Bytes),
    /// End of stream.
    End,
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub struct Stream {
    fragments: VecDeque<Arrival>,
    in_flight_bytes: usize,
    last_arrival: Instant,
    ended: bool,
}

impl Stream {
    /// Sends bytes and returns the arrival time of each fragment.
    pub fn send(
        &mut self,
        now: Instant,
        bytes: Bytes,
        network: &NetworkProfile,
        rng: &mut dyn Rng,
    ) -> Vec<Instant> {
        if self.ended || bytes.is_empty() {
            return Vec::new();
        }
        self.in_flight_bytes += bytes.len();
        let mut rest = bytes;
        let mut instants = Vec::new();
        if rng.chance(network.splits_of_eight, 8) {
            for _ in 0..1 + rng.below(2) {
                let first = rest.split_to(rng.below(rest.len() as u64 + 1) as usize);
                if !first.is_empty() {
                    instants.push(self.enqueue(now, Arrival::Bytes(first), network, rng));
                }
            }
        }
        if !rest.is_empty() {
            instants.push(self.enqueue(now, Arrival::Bytes(rest), network, rng));
        }
        instants
    }

    /// Takes the next item.
    pub fn take(&mut self) -> Option<Arrival> {
        let arrival = self.fragments.pop_front()?;
        if let Arrival::Bytes(bytes) = &arrival {
            self.in_flight_bytes -= bytes.len();
        }
        Some(arrival)
    }

    /// Whether fewer than `max` bytes are in flight.
    #[must_use]
    pub fn has_capacity(&self, max: usize) -> bool {
        self.in_flight_bytes < max
    }

    /// Breaks the stream: a random prefix of the data in flight arrives, then the end. Returns when
    /// the end arrives.
    pub fn abort(
        &mut self,
        now: Instant,
        network: &NetworkProfile,
        rng: &mut dyn Rng,
    ) -> Option<Instant> {
        if self.ended {
            return None;
        }
        let whole = rng.below(self.fragments.len() as u64 + 1) as usize;
        let torn = self.fragments.get(whole).cloned();
        self.fragments.truncate(whole);
        if let Some(Arrival::Bytes(mut bytes)) = torn {
            bytes.truncate(rng.below(bytes.len() as u64) as usize);
            // Its arrival is already scheduled, so an empty fragment is harmless.
            self.fragments.push_back(Arrival::Bytes(bytes));
        }
        let left = self.fragments.iter().map(|fragment| match fragment {
            Arrival::Bytes(bytes) => bytes.len(),
            Arrival::End => 0,
        });
        self.in_flight_bytes = left.sum();
        Some(self.end(now, network, rng))
    }

    /// Closes the stream cleanly: all data in flight arrives, then the end. Returns when the end
    /// arrives.
    pub fn close(
        &mut self,
        now: Instant,
        network: &NetworkProfile,
        rng: &mut dyn Rng,
    ) -> Option<Instant> {
        (!self.ended).then(|| self.end(now, network, rng))
    }

    /// Delays all further sends until the given instant.
    pub fn stall(&mut self, until: Instant) {
        self.last_arrival = self.last_arrival.max(until);
    }

    /// Drops the data in flight, and hides the close from the receiver until the given instant.
    pub fn blackhole(&mut self, until: Instant) {
        for fragment in &mut self.fragments {
            if let Arrival::Bytes(bytes) = fragment {
                // Its arrival is already scheduled, so an empty fragment is harmless.
                bytes.clear();
            }
        }
        self.in_flight_bytes = 0;
        self.stall(until);
    }

    fn end(&mut self, now: Instant, network: &NetworkProfile, rng: &mut dyn Rng) -> Instant {
        self.ended = true;
        self.enqueue(now, Arrival::End, network, rng)
    }

    fn enqueue(
        &mut self,
        now: Instant,
        arrival: Arrival,
        network: &NetworkProfile,
        rng: &mut dyn Rng,
    ) -> Instant {
        let spread = network.jitter.as_nanos() as u64;
        let delay = network.delay_min + Duration::from_nanos(rng.below(spread + 1));
        self.last_arrival = self.last_arrival.max(now.after(delay));
        self.fragments.push_back(arrival);
        self.last_arrival
    }
}

#[cfg(test)]
mod tests;
