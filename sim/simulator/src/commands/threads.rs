//! Runs seeds in parallel and yields their outcomes in seed order.

use super::scenario::Outcome;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

/// Outcomes that may be queued for the collecting thread.
const CHANNEL_CAPACITY: usize = 256;

/// Runs the seeds and passes each outcome to `on_outcome`, in order, until it returns false.
/// Returns whether all were accepted.
pub(super) fn run_parallel(
    seeds: std::ops::Range<u64>,
    threads: usize,
    run_seed: impl Fn(u64) -> Outcome + Sync,
    mut on_outcome: impl FnMut(Outcome) -> bool,
) -> bool {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let (sender, receiver) = mpsc::sync_channel(CHANNEL_CAPACITY);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let (next, stop, sender, run_seed) = (&next, &stop, sender.clone(), &run_seed);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || sender.send(run_seed(seed)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut buffered = BTreeMap::new();
        let mut next_seed = seeds.start;
        let mut all_accepted = true;
        for outcome in receiver {
            buffered.insert(outcome.seed, outcome);
            while all_accepted && let Some(outcome) = buffered.remove(&next_seed) {
                next_seed += 1;
                all_accepted = on_outcome(outcome);
                stop.store(!all_accepted, Ordering::Relaxed);
            }
        }
        all_accepted
    })
}
