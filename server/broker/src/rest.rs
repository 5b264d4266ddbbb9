//! What is done when the broker has a moment of rest, or nearly.

use crate::counters::Counters;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// How often somebody looks whether there is one.
const LOOK: Duration = Duration::from_secs(1);

/// Inputs of all desks between two looks that are still rest ...
const CALM: u64 = 100;

/// ... and so many times fewer than there were at the busiest look are as good: a few messages now and then, as delayed ones
/// come, or somebody who goes on as before, are no reason to keep what a million needed.
const RUSH_TO_CALM: u64 = 10;

/// Inputs after which there is something to give back.
const RUSH: u64 = 10_000;

/// By then the tail cache has let go of its last entries too.
const CALM_LOOKS: u32 = 5;

/// Gives freed memory back to the system after each rush, as long as the process lives.
pub async fn give_memory_back(counters: Arc<Counters>) {
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut seen, mut bustle) = (0, Bustle::default());
    loop {
        looks.tick().await;
        let now = counters.desk_inputs.load(Ordering::Relaxed);
        let inputs = now.wrapping_sub(seen);
        seen = now;
        if bustle.is_rush_over(inputs) {
            // The lists that it walks are short once what they hold is free; no thread of the runtime waits for it.
            tokio::task::spawn_blocking(hulse_os_io::memory::give_back);
        }
    }
}

/// How busy it was since memory was last given back.
#[derive(Default)]
struct Bustle {
    inputs: u64,
    busiest: u64,
    calm_looks: u32,
}

impl Bustle {
    /// There were so many inputs since the last look. True once after each rush.
    fn is_rush_over(&mut self, inputs: u64) -> bool {
        self.inputs += inputs;
        self.busiest = self.busiest.max(inputs);
        let is_calm = inputs <= CALM.max(self.busiest / RUSH_TO_CALM);
        self.calm_looks = if is_calm { self.calm_looks + 1 } else { 0 };
        let is_over = self.calm_looks == CALM_LOOKS && self.inputs >= RUSH;
        if is_over {
            // Calm looks are counted on: the next rush has to come first.
            (self.inputs, self.busiest) = (0, 0);
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::Bustle;

    fn times_over(looks: &[u64]) -> usize {
        let mut bustle = Bustle::default();
        looks
            .iter()
            .filter(|inputs| bustle.is_rush_over(**inputs))
            .count()
    }

    #[test]
    fn memory_goes_back_once_after_each_rush() {
        let rush = [500_000, 300_000];
        assert_eq!(times_over(&[&rush[..], &[0; 4]].concat()), 0, "not yet");
        assert_eq!(times_over(&[&rush[..], &[0; 50]].concat()), 1);
        assert_eq!(
            times_over(&[&rush[..], &[0; 9], &rush[..], &[0; 9]].concat()),
            2
        );
        assert_eq!(times_over(&[100; 50]), 0, "there was none");
    }

    #[test]
    fn a_few_messages_now_and_then_keep_nothing() {
        let few = [&[500_000][..], &[3_000; 500]].concat();
        assert_eq!(times_over(&few), 1, "and the few are no rush of their own");
        let others = [&[5_000; 200][..], &[300; 500]].concat();
        assert_eq!(times_over(&others), 1, "beside somebody who goes on");
        assert_eq!(times_over(&[100_000; 50]), 0, "it goes on");
    }
}
