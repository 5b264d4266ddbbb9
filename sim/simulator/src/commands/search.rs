//! Runs a range of seeds, shrinks the first that fails, and sums the outcomes up.

use super::coverage::Coverage;
use super::state::State;
use super::{Options, runner};
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::power_cuts::Syncs;
use crate::switches::{self, Switch};
use std::collections::{BTreeMap, BTreeSet};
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
    known: BTreeMap<String, (u64, u64)>,
    coverage: Coverage,
    syncs: BTreeSet<String>,
}

/// Returns whether every seed has passed.
pub fn search(options: &Options, plan_of: impl Fn(u64) -> Plan + Sync) -> Result<bool, String> {
    let (started, mut summary) = (Instant::now(), Summary::default());
    let path = options.state.as_deref();
    let unusable = |error| format!("--state {}: {error}", path.unwrap_or("".as_ref()).display());
    let (mut state, earlier) = path.map(State::open).transpose().map_err(unusable)?.unzip();
    let mut passed = BTreeSet::new();
    for (plan, outcome) in earlier
        .into_iter()
        .flatten()
        .filter(|it| it.1.violation.is_none())
    {
        if options.seeds().contains(&plan.seed)
            && plan == plan_of(plan.seed)
            && passed.insert(plan.seed)
        {
            summary.add(plan.seed, &outcome);
        }
    }
    if !passed.is_empty() {
        println!("seeds that have passed before: {}", passed.len());
    }

    let mut on_outcome = |plan: Plan, outcome: Outcome| {
        summary.add(plan.seed, &outcome);
        if let Some(Err(error)) = state.as_mut().map(|it| it.add(&plan, &outcome)) {
            return ControlFlow::Break(Err(unusable(error)));
        }
        if options.seed.is_some() {
            let (seed, switches) = (plan.seed, switches::list(&plan.switches));
            println!("seed {seed} (digest {:016x}): {switches}", outcome.digest);
            for (name, explained) in &outcome.known {
                println!("  {name}: {}\n    {}", explained.first, explained.cause);
            }
        }
        let Some(violation) = outcome.violation else {
            return ControlFlow::Continue(());
        };
        println!("seed {}: INVARIANT VIOLATED: {violation}", plan.seed);
        println!("to see it: {}", command_line(&plan));
        match options.keep_going || options.trace {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(Ok((plan, violation))),
        }
    };
    let mut plans = options
        .seeds()
        .filter(|it| !passed.contains(it))
        .map(&plan_of);
    let failure = match options.trace {
        true => plans
            .next()
            .and_then(|it| on_outcome(it.clone(), runner::run_one(&it, true)).break_value()),
        false => runner::run_all(options.threads, plans, on_outcome),
    };
    if let Some((plan, violation)) = failure.transpose()? {
        let (plan, violation) = shrink(options.threads, plan, violation);
        println!("shrunk to {} switches: {violation}", plan.switches.len());
        println!("to see that: {}", command_line(&plan));
    }
    if let Some(Syncs::Without(name)) = plan_of(options.from).cuts.filter(|_| summary.failures == 0)
        && !summary.syncs.contains(&name)
    {
        return Err(format!(
            "no seed has made the sync '{name}', only {:#?}",
            summary.syncs
        ));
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
        self.syncs.extend(outcome.syncs.iter().cloned());
        self.failures += u64::from(outcome.violation.is_some());
        for (what, count) in &outcome.counts {
            *self.counts.entry(what.clone()).or_default() += count;
        }
        for (name, explained) in &outcome.known {
            let kind = if explained.is_pinned {
                "pin"
            } else {
                "exception"
            };
            let (first, count) = self
                .known
                .entry(format!("{kind} {name}"))
                .or_insert((seed, 0));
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
            println!("  {known:46} in {count} seeds, first in seed {first}");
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
