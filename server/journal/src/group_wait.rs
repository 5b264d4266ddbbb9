//! Decides whether a commit waits for more appends.
//!
//! A sync costs about the same for one entry as for fifty, so a steady stream is cheaper in groups.
//! But clients that wait for their receipts send nothing meanwhile, and would only be slowed down.
//! The journal therefore keeps waiting only while appends still arrive late in the wait.

use std::time::{Duration, Instant};

/// A commit of this size waits no longer: the page that it rewrites is a small part of it.
pub(crate) const FULL_BYTES: u64 = 64 * 1024;

/// The most commits between two trial waits, as a power of two.
const BACKOFF_MAX: u32 = 9;

/// The useless waits in a row that a stream is forgiven.
const PATIENCE: u32 = 2;

pub(crate) struct GroupWait {
    duration: Duration,
    /// Rises with each useless wait, and falls with each useful one.
    failures: u32,
    /// The commits until the next wait.
    skips: u32,
}

impl GroupWait {
    pub(crate) fn new(duration: Duration) -> GroupWait {
        GroupWait {
            duration,
            failures: PATIENCE + BACKOFF_MAX,
            skips: 1 << BACKOFF_MAX,
        }
    }

    /// Until when a commit of `bytes` waits, if it does. Its oldest append arrived at `first`.
    pub(crate) fn deadline(&mut self, now: Instant, first: Instant, bytes: u64) -> Option<Instant> {
        let deadline = first + self.duration;
        // What is left of the wait would be too short to judge.
        if bytes >= FULL_BYTES || now + self.duration / 2 >= deadline {
            return None;
        }
        let is_due = self.skips == 0;
        self.skips = self.skips.saturating_sub(1);
        is_due.then_some(deadline)
    }

    /// Learns from a wait until `deadline`, after which the newest append was that of `last`.
    pub(crate) fn record(&mut self, deadline: Instant, last: Instant) {
        if last + self.duration / 2 > deadline {
            self.failures = self.failures.saturating_sub(1);
            return;
        }
        self.failures = (self.failures + 1).min(PATIENCE + BACKOFF_MAX);
        if self.failures > PATIENCE {
            self.skips = 1 << (self.failures - PATIENCE);
        }
    }
}

#[cfg(test)]
mod tests;
