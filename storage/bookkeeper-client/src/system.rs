//! The clock and the random numbers that the state machine is given.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, SystemTime};

use hulse_io::Rng;
use hulse_model::{Instant, Now, WallTime};

#[derive(Clone, Copy)]
pub(crate) struct Clock {
    origin: tokio::time::Instant,
}

impl Clock {
    pub(crate) fn new() -> Clock {
        let origin = tokio::time::Instant::now();
        Clock { origin }
    }

    pub(crate) fn now(self) -> Now {
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Now {
            instant: Instant::default().after(self.origin.elapsed()),
            wall: WallTime(since_1970.as_millis() as u64),
        }
    }

    pub(crate) fn to_tokio(self, instant: Instant) -> tokio::time::Instant {
        self.origin + Duration::from_nanos(instant.0)
    }
}

/// Hashes a counter with keys that the operating system seeds.
#[derive(Default)]
pub(crate) struct HashRng {
    keys: RandomState,
    counter: u64,
}

impl Rng for HashRng {
    fn next_u64(&mut self) -> u64 {
        self.counter += 1;
        self.keys.hash_one(self.counter)
    }
}
