//! The `cuts` command: power cuts over many seeds, on two threads.

use super::scenario::{CUTS_PER_SEED, Outcome, Scenario, run_scenario};
use super::threads::run_parallel;
use crate::counts::Counts;
use std::time::Instant;

/// Threads; each takes the next seed.
const THREADS: usize = 2;

/// Seeds between two lines of progress.
const SEEDS_PER_LINE: u64 = 200;

/// Runs the power cuts of one seed. Returns whether all invariants held.
#[must_use]
pub fn cuts_one(seed: u64, trace: bool, without: Option<String>) -> bool {
    let sink = trace.then(|| Box::new(|line: &str| println!("{line}")) as _);
    let scenario = match without {
        None => Scenario::Cuts(CUTS_PER_SEED),
        Some(name) => Scenario::CutsWithout(CUTS_PER_SEED, name),
    };
    let outcome = run_scenario(seed, None, &scenario, sink);
    println!("seed {seed}: {}", outcome.counts);
    check_outcome(&outcome)
}

/// Runs `count` power cuts. Returns whether all invariants held.
#[must_use]
pub fn cuts(count: u64) -> bool {
    let started = Instant::now();
    let mut totals = Counts::default();
    let mut confirmed = (0, 0);
    let mut seeds = 0;
    let seed_range = 1..count.div_ceil(CUTS_PER_SEED) + 1;
    let cut = |seed| run_scenario(seed, None, &Scenario::Cuts(CUTS_PER_SEED), None);
    let passed = run_parallel(seed_range, THREADS, cut, |outcome| {
        totals.merge(&outcome.counts);
        confirmed.0 += outcome.confirmed.0;
        confirmed.1 += outcome.confirmed.1;
        seeds += 1;
        if seeds % SEEDS_PER_LINE == 0 {
            println!(
                "{} power cuts in {:.0} s",
                totals.get("power cuts"),
                started.elapsed().as_secs_f64()
            );
        }
        check_outcome(&outcome)
    });
    print_totals(&totals, confirmed, seeds);
    println!(
        "{} power cuts in {:.1} s: {}",
        totals.get("power cuts"),
        started.elapsed().as_secs_f64(),
        result_text(passed)
    );
    passed
}

fn check_outcome(outcome: &Outcome) -> bool {
    match outcome.report(&format!(
        "hulse-simulator cuts --seed {} --trace",
        outcome.seed
    )) {
        None => true,
        Some(report) => {
            println!("{report}");
            false
        }
    }
}

fn print_totals(totals: &Counts, confirmed: (u64, u64), seeds: u64) {
    println!(
        "\n{seeds} seeds; messages confirmed: {}, acks confirmed: {}",
        confirmed.0, confirmed.1
    );
    println!(
        "broker starts: {}, cuts during startup: {}",
        totals.get("broker starts"),
        totals.get("cuts during startup")
    );
    println!("power cuts by operation");
    for (name, count) in totals.iter() {
        if let Some(operation) = name.strip_prefix("cut at ") {
            println!("{count:>8}  at {operation}");
        }
    }
    println!(
        "{:>8}  between two operations",
        totals.get("cut between operations")
    );
    println!("other events");
    for (name, count) in totals
        .iter()
        .filter(|(name, _)| !name.starts_with("cut ") && *name != "power cuts")
    {
        println!("{count:>8}  {name}");
    }
}

fn result_text(passed: bool) -> &'static str {
    if passed {
        "all invariants held"
    } else {
        "INVARIANT VIOLATED"
    }
}
