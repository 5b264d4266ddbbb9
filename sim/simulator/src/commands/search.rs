//! Runs a range of seeds, and shrinks the first that fails.

use super::state::State;
use super::summary::Summary;
use super::{Options, runner};
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::power_cuts::Syncs;
use crate::switches;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Instant;

/// A run without a switch differs in every later event, so shrinking also tries following seeds.
const SEEDS_PER_ATTEMPT: u64 = 4;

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
        .filter(|(_, outcome)| outcome.failure(&options.fail_on).is_none())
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

    let mut on_outcome = |plan: Plan, mut outcome: Outcome| {
        outcome.violation = outcome.failure(&options.fail_on);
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
        println!("to see it: {}", command_line(options, &plan));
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
        let (plan, violation) = shrink(options, plan, violation);
        println!("shrunk to {} switches: {violation}", plan.switches.len());
        println!("to see that: {}", command_line(options, &plan));
    }
    if let Some(Syncs::Without(name)) = plan_of(options.from).cuts
        && !summary.has_failures()
        && !summary.syncs().contains(&name)
    {
        return Err(format!(
            "no seed has made the sync '{name}', only {:#?}",
            summary.syncs()
        ));
    }
    Ok(summary.print(options, started))
}

/// Removes switches for as long as the same check fails. First many at once, then one at a time.
fn shrink(options: &Options, mut plan: Plan, mut violation: Violation) -> (Plan, Violation) {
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
            let fails_alike = |outcome: &Outcome| {
                outcome
                    .failure(&options.fail_on)
                    .is_some_and(|other| other.check == violation.check)
            };
            if let Some((found, outcome)) = runner::find(options.threads, plans, fails_alike)
                && let Some(same) = outcome.failure(&options.fail_on)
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

fn command_line(options: &Options, plan: &Plan) -> String {
    let mut command = match &plan.cuts {
        None => "run".to_owned(),
        Some(Syncs::All) => "cuts".to_owned(),
        Some(Syncs::Without(sync)) => format!("cuts --without '{sync}'"),
    };
    if !options.fail_on.is_empty() {
        command += &format!(" --fail-on {}", options.fail_on.join(","));
    }
    format!(
        "cargo xtask sim {command} --seed {} --trace --only {}",
        plan.seed,
        switches::list(&plan.switches)
    )
}
