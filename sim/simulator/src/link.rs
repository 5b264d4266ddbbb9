//! A connection between a client and a session: two streams of bytes that arrive late, in pieces, and may end anywhere.

use bytes::Bytes;
use hulse_io::Rng;
use hulse_model::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// Which way bytes go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the house.
    Up,
    /// From the house to the client.
    Down,
}

/// How slow and how broken up.
#[derive(Clone, Copy, Debug)]
pub struct NetworkProfile {
    /// A piece takes at least so long.
    pub delay_min: Duration,
    /// And at most so much longer.
    pub jitter: Duration,
    /// Out of eight sends, so many arrive in several pieces.
    pub splits_of_eight: u64,
}

/// What arrives at the end of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Bytes.
    Bytes(Bytes),
    /// The connection is gone.
    End,
}

/// One direction.
#[derive(Debug, Default)]
pub struct Stream {
    fragments: VecDeque<Arrival>,
    in_flight_bytes: usize,
    last_arrival: Instant,
    ended: bool,
}

impl Stream {
    /// Sends; answers when each piece will arrive.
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

    /// The next thing to arrive.
    pub fn take(&mut self) -> Option<Arrival> {
        let arrival = self.fragments.pop_front()?;
        if let Arrival::Bytes(bytes) = &arrival {
            self.in_flight_bytes -= bytes.len();
        }
        Some(arrival)
    }

    /// Whether a sender may send more, where only so many bytes may be on their way.
    #[must_use]
    pub fn has_capacity(&self, max: usize) -> bool {
        self.in_flight_bytes < max
    }

    /// The connection breaks: of what is under way some beginning still arrives, cut anywhere, then the end. Answers
    /// when the end is noticed.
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
            // Its arrival was announced already, so an empty piece does no harm.
            self.fragments.push_back(Arrival::Bytes(bytes));
        }
        let left = self.fragments.iter().map(|fragment| match fragment {
            Arrival::Bytes(bytes) => bytes.len(),
            Arrival::End => 0,
        });
        self.in_flight_bytes = left.sum();
        Some(self.end(now, network, rng))
    }

    /// The sender closes in good order: everything under way arrives, then the end. Answers when.
    pub fn close(
        &mut self,
        now: Instant,
        network: &NetworkProfile,
        rng: &mut dyn Rng,
    ) -> Option<Instant> {
        (!self.ended).then(|| self.end(now, network, rng))
    }

    /// Nothing that is sent from now on arrives before that moment.
    pub fn stall(&mut self, until: Instant) {
        self.last_arrival = self.last_arrival.max(until);
    }

    /// Nothing more arrives, and the other side does not learn before that moment that the connection is gone.
    pub fn blackhole(&mut self, until: Instant) {
        for fragment in &mut self.fragments {
            if let Arrival::Bytes(bytes) = fragment {
                // Its arrival was announced already, so an empty piece does no harm.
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
mod tests {
    use super::*;
    use hulse_sim_io::SimDice;

    const NETWORK: NetworkProfile = NetworkProfile {
        delay_min: Duration::from_micros(10),
        jitter: Duration::from_millis(2),
        splits_of_eight: 4,
    };

    #[test]
    fn bytes_arrive_whole_and_in_order() {
        let rng = &mut SimDice::new(1);
        let mut stream = Stream::default();
        let mut instants = Vec::new();
        for number in 0..50_u8 {
            instants.extend(stream.send(Instant(0), Bytes::from(vec![number; 7]), &NETWORK, rng));
        }
        assert!(instants.is_sorted());
        assert!(instants.len() > 50, "some are split");
        let mut arrived = Vec::new();
        for _ in instants {
            let Some(Arrival::Bytes(bytes)) = stream.take() else {
                panic!("a piece for each moment")
            };
            arrived.extend_from_slice(&bytes);
        }
        let sent: Vec<u8> = (0..50_u8).flat_map(|number| [number; 7]).collect();
        assert_eq!(arrived, sent);
    }

    #[test]
    fn aborted_stream_delivers_a_prefix_then_ends() {
        let mut lengths = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let rng = &mut SimDice::new(seed);
            let mut stream = Stream::default();
            for number in 0..4_u8 {
                stream.send(Instant(0), Bytes::from(vec![number; 3]), &NETWORK, rng);
            }
            assert!(stream.abort(Instant(1), &NETWORK, rng).is_some());
            assert!(
                stream
                    .send(Instant(1), Bytes::from_static(b"x"), &NETWORK, rng)
                    .is_empty()
            );
            let mut arrived = Vec::new();
            loop {
                match stream.take() {
                    Some(Arrival::Bytes(bytes)) => arrived.extend_from_slice(&bytes),
                    Some(Arrival::End) => break,
                    None => panic!("the end is always noticed"),
                }
            }
            let sent: Vec<u8> = (0..4_u8).flat_map(|number| [number; 3]).collect();
            assert!(sent.starts_with(&arrived));
            lengths.insert(arrived.len());
        }
        assert!(lengths.len() > 8, "it breaks anywhere: {lengths:?}");
    }
}
