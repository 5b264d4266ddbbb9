//! Each sync is needed: left out, on its own, it breaks a promise within some seeds.

use super::scenario::{CUTS_PER_SEED, Failure, Scenario, run_scenario};
use crate::counts::Counts;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

/// Seeds whose syncs are listed.
const LISTED_SEEDS: u64 = 30;

/// Threads; each takes the next sync.
const THREADS: usize = 2;

/// Syncs that keep no promise, and why they are there all the same.
const PERFORMANCE_ONLY: [(&str, &str); 1] = [(
    "sync_all log/segments/*.prep",
    "keeps the first commit into a segment from waiting for the whole file; the header's sync covers it again",
)];

/// Seeds for those.
const PERFORMANCE_ONLY_SEEDS: u64 = 50;

/// Seeds that missed a sync which most do not miss: tried first, as the others take minutes. One that has changed its mind
/// costs those minutes and no more; the table then shows the one to write here.
const KNOWN_SEEDS: [(&str, u64); 7] = [
    ("sync_dir log/segments while opening", 370),
    ("sync_data log/segments/*.seg (entries) while opening", 74),
    ("sync_data metadata.redb.new", 155),
    ("sync_dir log/segments (remove log/segments/*.seg)", 10),
    (
        "sync_dir log/segments (rename log/segments/*.survivors to log/segments/*.seg)",
        7,
    ),
    (
        "sync_dir log/segments (rename log/segments/*.seg to log/segments/*.spare)",
        45,
    ),
    (
        "sync_dir of the root (rename metadata.redb.new to metadata.redb)",
        698,
    ),
];

/// How a sync was found to be needed.
struct Caught {
    seed: u64,
    failure: Failure,
}

/// Leaves out each sync, with up to so many seeds. Says whether each was missed.
#[must_use]
pub fn syncs(seeds: u64) -> bool {
    // Rooms' assertions are among the checks that catch; their words would drown the table.
    std::panic::set_hook(Box::new(|_| {}));
    let names = list();
    println!(
        "left out, the sync is missed by (city cuts --seed SEED --trace --without SYNC shows how)"
    );
    let next = AtomicUsize::new(0);
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            let (names, next, sender) = (&names, &next, sender.clone());
            scope.spawn(move || {
                while let Some((name, count)) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if sender
                        .send((name, *count, run_without_sync(name, seeds)))
                        .is_err()
                    {
                        return;
                    }
                }
            });
        }
        drop(sender);
        receiver
            .into_iter()
            .fold(true, |all, (name, count, caught)| {
                print_row(name, count, caught, seeds) && all
            })
    })
}

fn list() -> Vec<(String, u64)> {
    let mut counts = Counts::default();
    for seed in 1..=LISTED_SEEDS {
        counts.merge(&run_scenario(seed, None, &Scenario::ListSyncs(CUTS_PER_SEED), None).counts);
    }
    let syncs = counts
        .iter()
        .filter_map(|(name, count)| Some((name.strip_prefix("sync: ")?.to_owned(), count)));
    syncs.collect()
}

fn run_without_sync(name: &str, seeds: u64) -> Option<Caught> {
    let is_exempt = PERFORMANCE_ONLY.iter().any(|(other, _)| *other == name);
    let seeds = if is_exempt {
        seeds.min(PERFORMANCE_ONLY_SEEDS)
    } else {
        seeds
    };
    let known = KNOWN_SEEDS.iter().filter(|(other, _)| *other == name);
    let known = known.map(|(_, seed)| *seed);
    known.chain(1..=seeds).find_map(|seed| {
        let outcome = run_scenario(
            seed,
            None,
            &Scenario::CutsWithout(CUTS_PER_SEED, name.to_owned()),
            None,
        );
        outcome.failure.map(|failure| Caught { seed, failure })
    })
}

/// Prints how the sync was missed; false if it should have been and was not.
fn print_row(name: &str, count: u64, caught: Option<Caught>, seeds: u64) -> bool {
    let exemption = PERFORMANCE_ONLY.iter().find(|(other, _)| *other == name);
    let (summary, passed) = match (caught, exemption) {
        (Some(Caught { seed, failure }), None) => {
            let text: String = failure.violation.text.chars().take(90).collect();
            (
                format!("seed {seed}: {}: {text}", failure.violation.check),
                true,
            )
        }
        (Some(Caught { seed, failure }), Some(_)) => {
            let text = failure.violation.text;
            (
                format!("seed {seed}, though it is said to be not for safety: {text}"),
                false,
            )
        }
        (None, Some((_, reason))) => (format!("nobody, as expected: {reason}"), true),
        (None, None) => (
            format!("NOBODY in {seeds} seeds: superfluous, or the test is too weak"),
            false,
        ),
    };
    let known = KNOWN_SEEDS.iter().find(|(other, _)| *other == name);
    let stale_seed = known.filter(|(_, seed)| !summary.starts_with(&format!("seed {seed}:")));
    let stale_seed =
        stale_seed.map(|(_, seed)| format!("; seed {seed} misses it no more, see `KNOWN`"));
    let stale_seed = stale_seed.unwrap_or_default();
    println!("  {name:<64} ({count} calls)  {summary}{stale_seed}");
    passed
}
