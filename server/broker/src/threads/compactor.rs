//! The thread that writes again what is left of dead segments. It is held to a rate, so that it never takes the disk away
//! from those who publish and read.

use super::queue::{Queue, QueueStatus};
use hulse_bookie::{Rewriting, Rewritten};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Works until the queue is closed; then it gives up what it has begun, which costs nothing but that work.
/// `has_hurry`: the disk is nearly full, so that space matters more than the rate.
pub(super) fn run_compactions(
    work: &Queue<Rewriting>,
    bytes_per_second: u64,
    is_urgent: &AtomicBool,
    mut on_done: impl FnMut(Rewritten),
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

/// Holds one rewriting to the rate.
struct RateLimiter {
    bytes_per_second: u64,
    /// When what was written until now may have been written.
    due: Instant,
}

impl RateLimiter {
    fn new(bytes_per_second: u64, now: Instant) -> RateLimiter {
        RateLimiter {
            bytes_per_second,
            due: now,
        }
    }

    /// So many bytes were written: how long to wait before the next.
    fn pause(&mut self, bytes: usize, now: Instant, is_urgent: bool) -> Duration {
        if is_urgent {
            // What was written in a hurry is not waited for later.
            self.due = now;
            return Duration::ZERO;
        }
        self.due += Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1) as f64);
        self.due.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::RateLimiter;
    use std::time::{Duration, Instant};

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn pauses_when_above_the_rate() {
        let started = Instant::now();
        let mut limiter = RateLimiter::new(10 << 20, started);
        assert_eq!(limiter.pause(30 << 20, started + SECOND, false), 2 * SECOND);
        assert_eq!(
            limiter.pause(10 << 20, started + 5 * SECOND, false),
            Duration::ZERO
        );
    }

    #[test]
    fn urgent_writes_do_not_count_against_the_rate() {
        let started = Instant::now();
        let mut limiter = RateLimiter::new(10 << 20, started);
        assert_eq!(
            limiter.pause(990 << 20, started + SECOND, true),
            Duration::ZERO
        );
        assert_eq!(limiter.pause(10 << 20, started + SECOND, false), SECOND);
    }
}
