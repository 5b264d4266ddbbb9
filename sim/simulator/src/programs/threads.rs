//! Seeds on all processors, their outcomes in order.

use super::story::Outcome;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

/// Outcomes that may wait for one before them.
const AHEAD_MAX: usize = 256;

/// Tells the stories of these seeds until `take` has enough, which is told of each in order. Says whether it took all.
pub(super) fn on_all_threads(
    seeds: std::ops::Range<u64>,
    threads: usize,
    tell: impl Fn(u64) -> Outcome + Sync,
    mut take: impl FnMut(Outcome) -> bool,
) -> bool {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let (sender, receiver) = mpsc::sync_channel(AHEAD_MAX);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let (next, stop, sender, tell) = (&next, &stop, sender.clone(), &tell);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || sender.send(tell(seed)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut early = BTreeMap::new();
        let mut due = seeds.start;
        let mut all = true;
        for outcome in receiver {
            early.insert(outcome.seed, outcome);
            while all && let Some(outcome) = early.remove(&due) {
                due += 1;
                all = take(outcome);
                stop.store(!all, Ordering::Relaxed);
            }
        }
        all
    })
}
