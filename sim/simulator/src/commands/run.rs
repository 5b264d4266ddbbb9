//! The `run`, `cluster` and `regions` commands: a workload over many seeds.

use super::coverage::{
    CLUSTER_SEEDS_FOR_FULL_COVERAGE, SEEDS_FOR_FULL_COVERAGE, uncovered, uncovered_in_cluster,
    uncovered_in_regions,
};
use super::progress::Progress;
use super::scenario::{Outcome, Scenario, run_scenario, run_scenario_with};
use super::threads::run_parallel;
use crate::counts::Counts;
use crate::trace::TraceMode;
use std::path::PathBuf;
use std::time::Instant;

/// One seed in this many is rerun twice with tracing, to check determinism.
const DETERMINISM_CHECK_INTERVAL: u64 = 200;

/// Seeds between two lines of progress.
const SEEDS_PER_LINE: u64 = 200;

/// The seeds to run, and run options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeedRange {
    /// The first seed.
    pub from: u64,
    /// Number of seeds.
    pub seeds: u64,
    /// Number of threads.
    pub threads: usize,
    /// File in which progress is saved, and from which a run resumes.
    pub state: Option<PathBuf>,
}

/// Runs the seeds. Returns whether all invariants held and the required coverage was reached.
#[must_use]
pub fn run(range: &SeedRange, scenario: &Scenario) -> bool {
    match run_range(range, scenario) {
        Ok(passed) => passed,
        Err(error) => {
            println!("{error}");
            false
        }
    }
}

fn run_range(range: &SeedRange, scenario: &Scenario) -> Result<bool, String> {
    let started = Instant::now();
    let end = range.from + range.seeds;
    let known = range.state.as_deref().map(Progress::load).transpose()?;
    let mut progress = known.flatten().unwrap_or_else(|| Progress {
        next: range.from,
        totals: Counts::default(),
    });
    let first = progress.next;
    let mut save_error = None;
    let run_seed = |seed| run_seed(seed, scenario);
    let passed = run_parallel(first..end, range.threads, run_seed, |outcome| {
        progress.totals.merge(&outcome.counts);
        if !check_outcome(&outcome, scenario) {
            return false;
        }
        progress.next = outcome.seed + 1;
        if progress.next.is_multiple_of(SEEDS_PER_LINE) || progress.next == end {
            let seconds = started.elapsed().as_secs_f64();
            println!("up to seed {} in {seconds:.0} s", outcome.seed);
            let saved = range.state.as_deref().map(|path| progress.save(path));
            save_error = saved.transpose().err();
        }
        save_error.is_none()
    });
    if let Some(save_error) = save_error {
        return Err(save_error);
    }
    println!("\ntotals");
    for (name, count) in progress.totals.iter() {
        println!("{count:>10}  {name}");
    }
    let completed = progress.next - first;
    println!(
        "{completed} seeds in {:.1} s{}; continue with --from {}",
        started.elapsed().as_secs_f64(),
        cpu_time(completed),
        progress.next
    );
    if !passed {
        return Ok(false);
    }
    println!("all invariants held");
    let (uncovered, seeds_min) = match scenario {
        Scenario::Cluster(_) => (
            uncovered_in_cluster(&progress.totals),
            CLUSTER_SEEDS_FOR_FULL_COVERAGE,
        ),
        Scenario::Regions => (
            uncovered_in_regions(&progress.totals),
            CLUSTER_SEEDS_FOR_FULL_COVERAGE,
        ),
        _ => (uncovered(&progress.totals), SEEDS_FOR_FULL_COVERAGE),
    };
    if !uncovered.is_empty() {
        println!("not covered: {}", uncovered.join(", "));
    }
    Ok(uncovered.is_empty() || range.seeds < seeds_min)
}

/// Runs one seed. Returns whether all invariants held.
#[must_use]
pub fn run_one(seed: u64, trace: bool, scenario: &Scenario) -> bool {
    let sink = trace.then(|| Box::new(|line: &str| println!("{line}")) as _);
    let outcome = run_scenario(seed, None, scenario, sink);
    for (name, count) in outcome.counts.iter() {
        println!("{count:>10}  {name}");
    }
    check_outcome(&outcome, scenario)
}

fn run_seed(seed: u64, scenario: &Scenario) -> Outcome {
    let mut outcome = run_scenario(seed, None, scenario, None);
    if !seed.is_multiple_of(DETERMINISM_CHECK_INTERVAL) || outcome.failure.is_some() {
        return outcome;
    }
    let rerun = || run_scenario_with(seed, None, scenario, TraceMode::Summary);
    let (first, second) = (rerun(), rerun());
    if (first.trace_hash, first.lines) == (second.trace_hash, second.lines)
        && first.counts == outcome.counts
    {
        outcome.counts.add("determinism checks passed");
        return outcome;
    }
    println!(
        "seed {seed} is not deterministic: compare two runs of `{}`",
        repro_command(seed, scenario)
    );
    outcome.is_nondeterministic = true;
    outcome
}

fn repro_command(seed: u64, scenario: &Scenario) -> String {
    let command = match scenario {
        Scenario::Cluster(_) => "cluster",
        Scenario::Regions => "regions",
        _ => "run",
    };
    format!("hulse-simulator {command} --seed {seed} --trace")
}

fn check_outcome(outcome: &Outcome, scenario: &Scenario) -> bool {
    match outcome.report(&repro_command(outcome.seed, scenario)) {
        None => !outcome.is_nondeterministic,
        Some(report) => {
            println!("{report}");
            false
        }
    }
}

/// Formats the CPU time per seed, if the OS reports it.
fn cpu_time(seeds: u64) -> String {
    /// `USER_HZ`, which Linux never changes.
    const TICKS_PER_SECOND: u64 = 100;
    let ticks = std::fs::read_to_string("/proc/self/stat").ok();
    let ticks = ticks.and_then(|text| {
        let fields = text.rsplit_once(')')?.1.split_whitespace();
        let mut used = fields.skip(11).take(2).map(str::parse::<u64>);
        Some(used.next()?.ok()? + used.next()?.ok()?)
    });
    ticks.map_or_else(String::new, |ticks| {
        let each = ticks * 1000 / TICKS_PER_SECOND / seeds.max(1);
        format!(", {each} ms of CPU time each")
    })
}
