//! Runs a range of seeds, shrinks the first that fails, and sums the outcomes up.

use super::coverage::Coverage;
use super::{Options, runner};
use crate::exceptions::Known;
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::power_cuts::Syncs;
use crate::switches::{self, Switch};
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::time::Instant;

/// A run without a switch differs in every later event, so shrinking also tries following seeds.
const SEEDS_PER_ATTEMPT: u64 = 4;

#[derive(Default)]
struct Summary {
    seeds: u64,
    failures: u64,
    counts: BTreeMap<String, u64>,
    /// The first seed that has met each, and the number of seeds.
    known: BTreeMap<Known, (u64, u64)>,
    coverage: Coverage,
}

/// Returns whether every seed has passed.
pub fn search(options: &Options, plan_of: impl Fn(u64) -> Plan + Sync) -> io::Result<bool> {
    let (started, mut summary) = (Instant::now(), Summary::default());
    let open = |path| {
        OpenOptions::new()
            .create(true)
            .append(true)
            .read(true)
            .open(path)
    };
    let mut state = options.state.as_ref().map(open).transpose()?;
    let earlier = state
        .as_ref()
        .map(io::read_to_string)
        .transpose()?
        .unwrap_or_default();
    let earlier = earlier
        .lines()
        .filter_map(|line| serde_json::from_str::<(Plan, Outcome)>(line).ok());
    let is_wanted =
        |plan: &Plan| options.seeds().contains(&plan.seed) && *plan == plan_of(plan.seed);
    let passed = earlier.filter(|(plan, outcome)| outcome.violation.is_none() && is_wanted(plan));
    let passed = BTreeMap::from_iter(passed.map(|(plan, outcome)| (plan.seed, outcome)));
    passed
        .iter()
        .for_each(|(seed, outcome)| summary.add(*seed, outcome));

    let mut on_outcome = |plan: Plan, outcome: Outcome| {
        summary.add(plan.seed, &outcome);
        if let Some(Err(error)) =
            (state.as_mut()).map(|it| writeln!(it, "{}", serde_json::json!([plan, outcome])))
        {
            return ControlFlow::Break(Err(error));
        }
        if options.seed.is_some() {
            println!(
                "seed {} (digest {:016x}): {}",
                plan.seed,
                outcome.digest,
                switches::list(&plan.switches)
            );
            outcome
                .known
                .iter()
                .for_each(|(known, violation)| println!("  {known}: {violation}"));
        }
        match outcome.violation {
            Some(violation) => {
                println!("seed {}: INVARIANT VIOLATED: {violation}", plan.seed);
                if options.keep_going {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(Ok((plan, violation)))
                }
            }
            None => ControlFlow::Continue(()),
        }
    };
    let mut plans = options
        .seeds()
        .filter(|it| !passed.contains_key(it))
        .map(&plan_of);
    let failure = match plans.next().filter(|_| options.trace) {
        Some(plan) => on_outcome(plan.clone(), runner::run_one(&plan, true)).break_value(),
        None => {
            let plans = options
                .seeds()
                .filter(|it| !passed.contains_key(it))
                .map(&plan_of);
            runner::run_all(options.threads, plans, on_outcome)
        }
    };
    if let Some((plan, violation)) = failure.transpose()?.filter(|_| !options.trace) {
        println!("to see it: {}", command_line(&plan));
        let (plan, violation) = shrink(options.threads, plan, violation);
        println!(
            "shrunk to {} switches: {violation}\nto see that: {}",
            plan.switches.len(),
            command_line(&plan)
        );
    }
    summary.print(options.coverage, started);
    Ok(summary.failures == 0)
}

/// Removes switches for as long as the same check fails. First many at once, then one at a time.
fn shrink(threads: u8, mut plan: Plan, mut violation: Violation) -> (Plan, Violation) {
    let mut size = plan.switches.len().div_ceil(2).max(1);
    loop {
        let before = plan.switches.len();
        for removed in Vec::from_iter(plan.switches.clone()).chunks(size) {
            let rest = plan
                .switches
                .iter()
                .copied()
                .filter(|it| !removed.contains(it));
            let smaller = Plan {
                cuts: plan.cuts.clone(),
                ..Plan::with(plan.seed, rest.collect())
            };
            let seeds = (0..SEEDS_PER_ATTEMPT).filter(|_| smaller.switches != plan.switches);
            let plans = seeds.map(|it| Plan {
                seed: plan.seed.wrapping_add(it),
                ..smaller.clone()
            });
            let fails_alike = |it: &Outcome| {
                it.violation
                    .as_ref()
                    .is_some_and(|it| it.check == violation.check)
            };
            if let Some((
                found,
                Outcome {
                    violation: Some(same),
                    ..
                },
            )) = runner::find(threads, plans, fails_alike)
            {
                (plan, violation) = (found, same);
            }
        }
        if size == 1 && plan.switches.len() == before {
            return (plan, violation);
        }
        size = size.div_ceil(2);
    }
}

fn command_line(plan: &Plan) -> String {
    let command = match &plan.cuts {
        None => "run".to_owned(),
        Some(Syncs::All) => "cuts".to_owned(),
        Some(Syncs::Without(sync)) => format!("cuts --without '{sync}'"),
    };
    format!(
        "cargo xtask sim {command} --seed {} --trace --only {}",
        plan.seed,
        switches::list(&plan.switches)
    )
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: &Outcome) {
        self.seeds += 1;
        self.failures += u64::from(outcome.violation.is_some());
        for (what, count) in &outcome.counts {
            *self.counts.entry(what.clone()).or_default() += count;
        }
        for known in outcome.known.keys() {
            let (first, count) = self.known.entry(*known).or_insert((seed, 0));
            (*first, *count) = (seed.min(*first), *count + 1);
        }
        if outcome.violation.is_none() {
            self.coverage.add(&outcome.exercised);
        }
    }

    fn print(&self, has_coverage: bool, started: Instant) {
        let counts = Vec::from_iter(
            self.counts
                .iter()
                .map(|(what, count)| format!("{count} {what}")),
        );
        println!(
            "{} seeds in {:.0?}: {}",
            self.seeds,
            started.elapsed(),
            counts.join(", ")
        );
        for (known, (first, count)) in &self.known {
            let kind = if known.is_pin() { "pin" } else { "exception" };
            println!("  {kind:9} {known:36} in {count} seeds, first in seed {first}");
        }
        if has_coverage {
            print!("{}", self.coverage.report(Switch::ALL));
        }
        println!(
            "simulator: {} passed, {} failed",
            self.seeds - self.failures,
            self.failures
        );
    }
}
