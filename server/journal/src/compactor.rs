//! The thread that copies live entries out of mostly dead segments. It is rate limited so that it
//! does not starve publishes and reads.

use super::queue::{Queue, QueueStatus};
use hulse_bookie::{Compaction, CompactionResult};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Runs until the queue is closed, then safely abandons any compaction in progress. `is_urgent`
/// lifts the rate limit when the disk is nearly full.
pub(super) fn run_compactions(
    work: &Queue<Compaction>,
    bytes_per_second: u64,
    is_urgent: &AtomicBool,
    mut on_done: impl FnMut(CompactionResult),
) {
    let mut waiting = Vec::new();
    while work.take(&mut waiting, None) == QueueStatus::Open {
        for compaction in waiting.drain(..) {
            let mut limiter = RateLimiter::new(bytes_per_second, Instant::now());
            on_done(compaction.run(&mut |bytes| {
                let is_urgent = is_urgent.load(Ordering::Relaxed);
                std::thread::sleep(limiter.pause(bytes, Instant::now(), is_urgent));
                !work.is_closed()
            }));
        }
    }
}

/// Limits the write rate of one compaction.
struct RateLimiter {
    bytes_per_second: u64,
    /// When the bytes written so far are within the rate.
    due: Instant,
}

impl RateLimiter {
    fn new(bytes_per_second: u64, now: Instant) -> RateLimiter {
        RateLimiter {
            bytes_per_second,
            due: now,
        }
    }

    /// Records a write and returns the delay before the next one.
    fn pause(&mut self, bytes: usize, now: Instant, is_urgent: bool) -> Duration {
        if is_urgent {
            // Urgent writes cause no later delay.
            self.due = now;
            return Duration::ZERO;
        }
        self.due += Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1) as f64);
        self.due.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests;
