//! Returns freed memory to the operating system after a burst, and once a minute under steady load.

use crate::counters::Counters;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An interval with at most this many inputs across all shards counts as idle.
const IDLE_INPUTS_MAX: u64 = 100;

/// An interval this many times below the peak also counts as idle, so that light traffic such as
/// delayed deliveries does not retain a burst's memory.
const PEAK_TO_IDLE_RATIO: u64 = 10;

/// Inputs after which releasing memory is worthwhile.
const BURST_INPUTS_MIN: u64 = 10_000;

/// Consecutive idle checks required. By then the tail cache has also dropped its entries.
const IDLE_CHECKS: u32 = 5;

/// A broker that never becomes idle releases memory after this many checks. Its free space moves
/// around the heap, and every page that it has ever touched would stay resident.
const CHECKS_BETWEEN_RELEASES_MAX: u32 = 60;

/// Releases freed memory, for the life of the process.
pub async fn release_regularly(counters: Arc<Counters>) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut previous, mut activity) = (0, Activity::default());
    loop {
        ticks.tick().await;
        let now = counters.shard_inputs.load(Ordering::Relaxed);
        let inputs = now.wrapping_sub(previous);
        previous = now;
        if activity.should_release(inputs) {
            // Walking the allocator's free lists is usually quick, but must not block a runtime
            // thread.
            tokio::task::spawn_blocking(hulse_os_io::memory::release_free_memory);
        }
    }
}

/// Load since memory was last released.
#[derive(Default)]
struct Activity {
    inputs: u64,
    peak: u64,
    idle_checks: u32,
    checks: u32,
}

impl Activity {
    /// Records one interval's inputs.
    fn should_release(&mut self, inputs: u64) -> bool {
        self.checks += 1;
        let is_due = self.is_burst_over(inputs) || self.checks == CHECKS_BETWEEN_RELEASES_MAX;
        if is_due {
            self.checks = 0;
        }
        is_due
    }

    /// Returns true once after each burst.
    fn is_burst_over(&mut self, inputs: u64) -> bool {
        self.inputs += inputs;
        self.peak = self.peak.max(inputs);
        let is_idle = inputs <= IDLE_INPUTS_MAX.max(self.peak / PEAK_TO_IDLE_RATIO);
        self.idle_checks = if is_idle { self.idle_checks + 1 } else { 0 };
        let is_over = self.idle_checks == IDLE_CHECKS && self.inputs >= BURST_INPUTS_MIN;
        if is_over {
            // `idle_checks` keeps counting, so the next release requires a new burst.
            (self.inputs, self.peak) = (0, 0);
        }
        is_over
    }
}

#[cfg(test)]
mod tests;
