//! Time values, which state machines receive as arguments. The wall clock can jump, so it has its
//! own type and all durations are measured with [`Instant`].

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Nanoseconds on a monotonic clock with an arbitrary origin.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Instant(pub u64);

/// Milliseconds since 1970, as Pulsar writes publish times. May jump in either direction.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct WallTime(pub u64);

/// Both clocks, read once per event-loop iteration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// For durations and deadlines.
    pub instant: Instant,
    /// For timestamps visible to users and clients.
    pub wall: WallTime,
}

impl Instant {
    /// The earliest of the instants that are set.
    ///
    /// Every state machine calls this after every input. The equivalent `flatten().min()` compiles
    /// to several kilobytes of vector code per call site.
    #[must_use]
    #[inline]
    pub fn earliest(instants: &[Option<Instant>]) -> Option<Instant> {
        let mut earliest = None;
        for instant in instants.iter().flatten() {
            if earliest.is_none_or(|earliest| *instant < earliest) {
                earliest = Some(*instant);
            }
        }
        earliest
    }

    /// Adds a duration, saturating on overflow.
    #[must_use]
    pub fn after(self, duration: Duration) -> Instant {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Instant(self.0.saturating_add(nanos))
    }

    /// The time elapsed since `earlier`, saturating at zero.
    #[must_use]
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Now {
    /// Both clocks at `millis`, for tests and simulations.
    #[must_use]
    pub fn at_millis(millis: u64) -> Now {
        Now {
            instant: Instant(millis.saturating_mul(1_000_000)),
            wall: WallTime(millis),
        }
    }
}
