//! The `syncs` command: shows that every sync is necessary, because skipping it violates an
//! invariant for some seed.

use super::scenario::{CUTS_PER_SEED, Failure, Scenario, run_scenario};
use crate::counts::Counts;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

/// Number of seeds used to discover the sync names.
const LISTED_SEEDS: u64 = 30;

/// Threads; each takes the next sync.
const THREADS: usize = 2;

/// Syncs that no invariant depends on, with their purpose.
const PERFORMANCE_ONLY: [(&str, &str); 1] = [(
    "sync_all log/segments/*.prep",
    "keeps the first commit into a segment from waiting for the whole file; the header's sync covers it again",
)];

/// Number of seeds to try for those syncs.
const PERFORMANCE_ONLY_SEEDS: u64 = 50;

/// Syncs whose absence no seed reveals in reasonable time, with the test that covers their call site.
const TESTED_ELSEWHERE: [(&str, &str); 2] = [
    (
        "sync_dir of the root (rename metadata.redb.new to metadata.redb)",
        "directory_sync_is_necessary in hulse-metadata-store",
    ),
    (
        "sync_dir log (create log/MANIFEST.new)",
        "the power_cuts test of hulse-bookie",
    ),
];

/// Seeds known to detect a rarely needed sync. They are tried first, because a search takes
/// minutes. A stale seed only costs that time, and the output shows its replacement.
const KNOWN_SEEDS: [(&str, u64); 6] = [
    ("sync_dir log/segments while opening", 42),
    ("sync_data log/segments/*.seg (entries) while opening", 123),
    ("sync_data metadata.redb.new", 155),
    ("sync_dir log/segments (remove log/segments/*.seg)", 147),
    (
        "sync_dir log/segments (rename log/segments/*.survivors to log/segments/*.seg)",
        4,
    ),
    (
        "sync_dir log/segments (rename log/segments/*.seg to log/segments/*.spare)",
        216,
    ),
];

/// The failure caused by skipping a sync.
struct Caught {
    seed: u64,
    failure: Failure,
}

/// Skips each sync for up to `seeds` seeds. Returns whether every result was as expected.
#[must_use]
pub fn syncs(seeds: u64) -> bool {
    // Failed assertions are expected here, and their messages would clutter the table.
    std::panic::set_hook(Box::new(|_| {}));
    let mut names = list();
    println!(
        "failure caused by skipping each sync (reproduce with hulse-simulator cuts --seed SEED \
         --trace --without SYNC)"
    );
    for (name, test) in TESTED_ELSEWHERE {
        names.retain(|(other, _)| other != name);
        println!("  {name:<64} not simulated; see {test}");
    }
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

/// Prints the result for one sync. Returns whether it was as expected.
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
                format!("seed {seed}, although the sync is listed as performance-only: {text}"),
                false,
            )
        }
        (None, Some((_, reason))) => (format!("no failure, as expected: {reason}"), true),
        (None, None) => (
            format!("NO FAILURE in {seeds} seeds: the sync is unnecessary or the test is too weak"),
            false,
        ),
    };
    let known = KNOWN_SEEDS.iter().find(|(other, _)| *other == name);
    let stale_seed = known.filter(|(_, seed)| !summary.starts_with(&format!("seed {seed}:")));
    let stale_seed = stale_seed
        .map(|(_, seed)| format!("; seed {seed} no longer detects it, update `KNOWN_SEEDS`"));
    let stale_seed = stale_seed.unwrap_or_default();
    println!("  {name:<64} ({count} calls)  {summary}{stale_seed}");
    passed
}
