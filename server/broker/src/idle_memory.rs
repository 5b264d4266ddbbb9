//! What is done when the broker has a moment of rest, or nearly.

use crate::counters::Counters;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// How often somebody looks whether there is one.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Inputs of all desks between two looks that are still rest ...
const IDLE_INPUTS_MAX: u64 = 100;

/// ... and so many times fewer than there were at the busiest look are as good: a few messages now and then, as delayed ones
/// come, or somebody who goes on as before, are no reason to keep what a million needed.
const PEAK_TO_IDLE_RATIO: u64 = 10;

/// Inputs after which there is something to give back.
const BURST_INPUTS_MIN: u64 = 10_000;

/// By then the tail cache has let go of its last entries too.
const IDLE_CHECKS: u32 = 5;

/// Gives freed memory back to the system after each rush, as long as the process lives.
pub async fn release_after_bursts(counters: Arc<Counters>) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut previous, mut activity) = (0, Activity::default());
    loop {
        ticks.tick().await;
        let now = counters.shard_inputs.load(Ordering::Relaxed);
        let inputs = now.wrapping_sub(previous);
        previous = now;
        if activity.is_burst_over(inputs) {
            // The lists that it walks are short once what they hold is free; no thread of the runtime waits for it.
            tokio::task::spawn_blocking(hulse_os_io::memory::give_back);
        }
    }
}

/// How busy it was since memory was last given back.
#[derive(Default)]
struct Activity {
    inputs: u64,
    peak: u64,
    idle_checks: u32,
}

impl Activity {
    /// There were so many inputs since the last look. True once after each rush.
    fn is_burst_over(&mut self, inputs: u64) -> bool {
        self.inputs += inputs;
        self.peak = self.peak.max(inputs);
        let is_idle = inputs <= IDLE_INPUTS_MAX.max(self.peak / PEAK_TO_IDLE_RATIO);
        self.idle_checks = if is_idle { self.idle_checks + 1 } else { 0 };
        let is_over = self.idle_checks == IDLE_CHECKS && self.inputs >= BURST_INPUTS_MIN;
        if is_over {
            // Calm looks are counted on: the next rush has to come first.
            (self.inputs, self.peak) = (0, 0);
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::Activity;

    fn release_count(ticks: &[u64]) -> usize {
        let mut activity = Activity::default();
        ticks
            .iter()
            .filter(|inputs| activity.is_burst_over(**inputs))
            .count()
    }

    #[test]
    fn memory_is_released_once_per_burst() {
        let burst = [500_000, 300_000];
        assert_eq!(release_count(&[&burst[..], &[0; 4]].concat()), 0, "not yet");
        assert_eq!(release_count(&[&burst[..], &[0; 50]].concat()), 1);
        assert_eq!(
            release_count(&[&burst[..], &[0; 9], &burst[..], &[0; 9]].concat()),
            2
        );
        assert_eq!(release_count(&[100; 50]), 0, "there was none");
    }

    #[test]
    fn light_traffic_does_not_prevent_release() {
        let few = [&[500_000][..], &[3_000; 500]].concat();
        assert_eq!(
            release_count(&few),
            1,
            "and the few are no rush of their own"
        );
        let others = [&[5_000; 200][..], &[300; 500]].concat();
        assert_eq!(release_count(&others), 1, "beside somebody who goes on");
        assert_eq!(release_count(&[100_000; 50]), 0, "it goes on");
    }
}
