//! One seed from beginning to end, and what came of it. A panic is an outcome too: it is some room's own assertion.

use crate::counts::Counts;
use crate::simulation::{FaultLevel, Simulation};
use crate::trace::{LineSink, TraceMode};
use crate::violation::Violation;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// Power cuts of one seed.
pub const CUTS_PER_SEED: u64 = 10;

/// How long life goes on at most until a power cut.
const CUT_TIMEOUT: Duration = Duration::from_millis(120);

/// What a seed goes through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// So many power cuts, one after the other.
    Cuts(u64),
    /// The same with every sync of this name left out.
    CutsWithout(u64, String),
    /// So many power cuts, and all names of syncs are counted.
    ListSyncs(u64),
    /// Everything that a network and a machine do to people.
    Full,
}

/// What came of it.
#[derive(Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// How often what happened.
    pub counts: Counts,
    /// Messages and acks confirmed, as the checkers counted.
    pub confirmed: (u64, u64),
    /// A number that depends on every line of the transcript.
    pub trace_hash: u64,
    /// Lines of the transcript.
    pub lines: u64,
    /// Lived again, it was another life.
    pub is_nondeterministic: bool,
    /// What went wrong.
    pub failure: Option<Failure>,
}

/// A broken promise, with what led to it.
#[derive(Debug)]
pub struct Failure {
    /// Which.
    pub violation: Violation,
    /// The last lines of the transcript.
    pub tail: String,
    /// What topics said of themselves then.
    pub stats_report: String,
}

/// Lets a seed go through a story.
///
/// Without a sink no transcript is written, as long as all goes well.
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

/// The same, with just as much said.
#[must_use]
pub fn run_scenario_with(
    seed: u64,
    shards: Option<usize>,
    scenario: &Scenario,
    trace_mode: TraceMode,
) -> Outcome {
    let fault_level = match scenario {
        Scenario::Full => FaultLevel::All,
        _ => FaultLevel::BrokenLinks,
    };
    let mut sim = Simulation::new(seed, shards, fault_level, trace_mode);
    let result = catch_unwind(AssertUnwindSafe(|| execute(&mut sim, scenario)));
    let violation = match result {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(violation),
        Err(panic) => Some(Violation::new(
            "assertion in a room",
            panic_message(panic.as_ref()),
        )),
    };
    let failure = violation.map(|violation| Failure {
        violation,
        tail: sim.trace().tail(),
        stats_report: catch_unwind(AssertUnwindSafe(|| sim.stats_report())).unwrap_or_default(),
    });
    Outcome {
        seed,
        counts: sim.counts(),
        confirmed: sim.confirmed(),
        trace_hash: sim.trace().hash(),
        lines: sim.trace().lines(),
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
    /// For people: what is broken, what led to it, how to see it again.
    #[must_use]
    pub fn report(&self, repro_command: &str) -> Option<String> {
        let failure = self.failure.as_ref()?;
        Some(format!(
            "{}\n\ntopics:\n{}\n\nseed {}: BROKEN PROMISE: {}\nsee it again: {repro_command}",
            failure.tail, failure.stats_report, self.seed, failure.violation
        ))
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("no text").to_owned()
}
