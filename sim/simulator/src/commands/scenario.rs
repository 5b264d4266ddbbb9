//! Runs one seed through a scenario. A panic is a failed assertion in a component, and is reported
//! as a violation.

use crate::cluster::{ClusterSimulation, Defect};
use crate::counts::Counts;
use crate::regions::RegionSimulation;
use crate::simulation::{FaultLevel, Simulation};
use crate::trace::{LineSink, Trace, TraceMode};
use crate::violation::Violation;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// Power cuts of one seed.
pub const CUTS_PER_SEED: u64 = 10;

/// How long an armed power cut waits for its disk operation.
const CUT_TIMEOUT: Duration = Duration::from_millis(120);

/// The kind of run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// This many consecutive power cuts.
    Cuts(u64),
    /// Power cuts with every sync of this name skipped.
    CutsWithout(u64, String),
    /// Power cuts with syncs counted by name.
    ListSyncs(u64),
    /// The full workload with all faults.
    Full,
    /// A cluster with all faults, and optionally with a defective store.
    Cluster(Option<Defect>),
    /// Regions that replicate to each other, with all faults.
    Regions,
}

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// Event counts.
    pub counts: Counts,
    /// Messages and acks confirmed, as the checkers counted.
    pub confirmed: (u64, u64),
    /// Hash of all trace lines.
    pub trace_hash: u64,
    /// Number of trace lines.
    pub lines: u64,
    /// Whether a rerun behaved differently.
    pub is_nondeterministic: bool,
    /// The failure, if any.
    pub failure: Option<Failure>,
}

/// A violation with its diagnostic context.
#[derive(Debug)]
pub struct Failure {
    /// The violated invariant.
    pub violation: Violation,
    /// The last lines of the trace.
    pub tail: String,
    /// Topic stats at the time of the failure.
    pub stats_report: String,
}

/// Runs a scenario for one seed.
///
/// Without a sink, tracing is off, and a failed seed is rerun with tracing on.
#[must_use]
pub fn run_scenario(
    seed: u64,
    shards: Option<usize>,
    scenario: &Scenario,
    sink: Option<LineSink>,
) -> Outcome {
    if let Some(sink) = sink {
        return run_scenario_with(seed, shards, scenario, TraceMode::Sink(sink));
    }
    let outcome = run_scenario_with(seed, shards, scenario, TraceMode::Off);
    match outcome.failure {
        None => outcome,
        Some(_) => run_scenario_with(seed, shards, scenario, TraceMode::Summary),
    }
}

/// Runs a scenario once with the given trace mode.
#[must_use]
pub fn run_scenario_with(
    seed: u64,
    shards: Option<usize>,
    scenario: &Scenario,
    trace_mode: TraceMode,
) -> Outcome {
    let fault_level = match scenario {
        Scenario::Cluster(defect) => return run_cluster(seed, shards, *defect, trace_mode),
        Scenario::Regions => return run_regions(seed, shards, trace_mode),
        Scenario::Full => FaultLevel::All,
        _ => FaultLevel::BrokenLinks,
    };
    let mut sim = Simulation::new(seed, shards, fault_level, trace_mode);
    let violation = catch_violation(|| execute(&mut sim, scenario));
    let totals = (sim.counts(), sim.confirmed());
    outcome(seed, violation, totals, sim.trace(), || sim.stats_report())
}

fn run_cluster(
    seed: u64,
    shards: Option<usize>,
    defect: Option<Defect>,
    trace_mode: TraceMode,
) -> Outcome {
    let mut sim = ClusterSimulation::new(seed, shards, defect, trace_mode);
    let violation = catch_violation(|| sim.run());
    let totals = (sim.counts(), sim.confirmed());
    outcome(seed, violation, totals, sim.trace(), || sim.stats_report())
}

fn run_regions(seed: u64, shards: Option<usize>, trace_mode: TraceMode) -> Outcome {
    let mut sim = RegionSimulation::new(seed, shards, trace_mode);
    let violation = catch_violation(|| sim.run());
    let totals = (sim.counts(), sim.confirmed());
    outcome(seed, violation, totals, sim.trace(), || sim.stats_report())
}

fn catch_violation(run: impl FnOnce() -> Result<(), Violation>) -> Option<Violation> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => result.err(),
        Err(panic) => Some(Violation::new(
            "assertion failed",
            panic_message(panic.as_ref()),
        )),
    }
}

fn outcome(
    seed: u64,
    violation: Option<Violation>,
    (counts, confirmed): (Counts, (u64, u64)),
    trace: &Trace,
    stats_report: impl FnOnce() -> String,
) -> Outcome {
    let failure = violation.map(|violation| Failure {
        violation,
        tail: trace.tail(),
        stats_report: catch_unwind(AssertUnwindSafe(stats_report)).unwrap_or_default(),
    });
    Outcome {
        seed,
        counts,
        confirmed,
        trace_hash: trace.hash(),
        lines: trace.lines(),
        is_nondeterministic: false,
        failure,
    }
}

fn execute(sim: &mut Simulation, scenario: &Scenario) -> Result<(), Violation> {
    let cuts = match scenario {
        Scenario::Full => {
            sim.run_workload()?;
            return sim.drain();
        }
        Scenario::Cluster(_) | Scenario::Regions => unreachable!("these have their own simulation"),
        Scenario::Cuts(cuts) => *cuts,
        Scenario::CutsWithout(cuts, name) => {
            sim.skip_syncs(name.clone());
            *cuts
        }
        Scenario::ListSyncs(cuts) => {
            sim.count_syncs();
            *cuts
        }
    };
    for _ in 0..cuts {
        sim.run_until_power_cut(CUT_TIMEOUT)?;
    }
    sim.drain()
}

impl Outcome {
    /// Formats the failure, if any, with the trace tail and the command that reproduces it.
    #[must_use]
    pub fn report(&self, repro_command: &str) -> Option<String> {
        let failure = self.failure.as_ref()?;
        Some(format!(
            "{}\n\ntopics:\n{}\n\nseed {}: INVARIANT VIOLATED: {}\nto reproduce: {repro_command}",
            failure.tail, failure.stats_report, self.seed, failure.violation
        ))
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("no panic message").to_owned()
}
