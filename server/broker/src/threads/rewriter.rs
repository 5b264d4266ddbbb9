//! The thread that writes again what is left of dead segments. It is held to a rate, so that it never takes the disk away
//! from those who publish and read.

use super::queue::{Queue, Taken};
use hulse_bookie::{Rewriting, Rewritten};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Works until the queue is closed; then it gives up what it has begun, which costs nothing but that work.
/// `has_hurry`: the disk is nearly full, so that space matters more than the rate.
pub(super) fn rewrite(
    work: &Queue<Rewriting>,
    bytes_per_second: u64,
    has_hurry: &AtomicBool,
    mut tell: impl FnMut(Rewritten),
) {
    let mut waiting = Vec::new();
    while work.take(&mut waiting, None) == Taken::Open {
        for rewriting in waiting.drain(..) {
            let mut beat = Beat::new(bytes_per_second, Instant::now());
            tell(rewriting.run(&mut |bytes| {
                let has_hurry = has_hurry.load(Ordering::Relaxed);
                std::thread::sleep(beat.pause(bytes, Instant::now(), has_hurry));
                !work.is_closed()
            }));
        }
    }
}

/// Holds one rewriting to the rate.
struct Beat {
    bytes_per_second: u64,
    /// When what was written until now may have been written.
    due: Instant,
}

impl Beat {
    fn new(bytes_per_second: u64, now: Instant) -> Beat {
        Beat {
            bytes_per_second,
            due: now,
        }
    }

    /// So many bytes were written: how long to wait before the next.
    fn pause(&mut self, bytes: usize, now: Instant, has_hurry: bool) -> Duration {
        if has_hurry {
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
    use super::Beat;
    use std::time::{Duration, Instant};

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn what_was_written_too_fast_is_waited_for() {
        let began = Instant::now();
        let mut beat = Beat::new(10 << 20, began);
        assert_eq!(beat.pause(30 << 20, began + SECOND, false), 2 * SECOND);
        assert_eq!(
            beat.pause(10 << 20, began + 5 * SECOND, false),
            Duration::ZERO
        );
    }

    #[test]
    fn in_a_hurry_nothing_is_waited_for_and_not_afterwards_either() {
        let began = Instant::now();
        let mut beat = Beat::new(10 << 20, began);
        assert_eq!(beat.pause(990 << 20, began + SECOND, true), Duration::ZERO);
        assert_eq!(beat.pause(10 << 20, began + SECOND, false), SECOND);
    }
}
