//! The delays between the attempts of something that fails.

use std::time::Duration;

/// A delay that doubles from `first` to `max`. It has no jitter: to stagger many callers, give them
/// different first delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// `max` also limits the first delay.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max }
    }

    /// The same in milliseconds.
    #[must_use]
    pub const fn from_millis(first: u64, max: u64) -> Backoff {
        Backoff::new(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// The delay after a failure that `earlier` others have preceded.
    #[must_use]
    pub fn delay(self, earlier: u32) -> Duration {
        (self.first.saturating_mul(1 << earlier.min(31))).min(self.max)
    }

    /// Counts a failure, and returns the delay after it.
    pub fn fail(self, failures: &mut u32) -> Duration {
        self.delay(std::mem::replace(failures, failures.saturating_add(1)))
    }
}

#[cfg(test)]
mod tests;
