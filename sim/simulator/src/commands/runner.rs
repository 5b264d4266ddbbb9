//! Runs plans as child processes, several at once.

use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::process::{Command, Stdio};
use std::sync::{Mutex, mpsc};

pub fn run_one(plan: &Plan, is_traced: bool) -> Outcome {
    run_child(plan, is_traced).unwrap_or_else(|error| Outcome {
        violation: Some(Violation {
            check: "run does not finish".to_owned(),
            text: error.to_string(),
        }),
        ..Outcome::default()
    })
}

fn run_child(plan: &Plan, is_traced: bool) -> Result<Outcome, Box<dyn std::error::Error>> {
    // This is still the same program after a build has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command
        .arg("child")
        .arg(serde_json::to_string(plan)?)
        .args(is_traced.then_some("--trace"));
    // Proxies and credentials of the environment must not reach the servers.
    let kept =
        std::env::vars_os().filter(|(name, _)| name == "HULSE_MUTANT" || name == "RUST_BACKTRACE");
    let output = command
        .env_clear()
        .envs(kept)
        // A thread keeps the blocks that it frees, which saves the allocator sorting and merging them.
        .env("GLIBC_TUNABLES", "glibc.malloc.tcache_count=60000")
        .stderr(Stdio::inherit())
        .output()?;
    Ok(serde_json::from_slice(&output.stdout)
        .map_err(|_| format!("it has ended with {}", output.status))?)
}

/// Passes the outcomes on in the order of the plans, until `on_outcome` breaks.
pub fn run_all<B>(
    threads: u8,
    plans: impl Iterator<Item = Plan> + Send,
    mut on_outcome: impl FnMut(Plan, Outcome) -> ControlFlow<B>,
) -> Option<B> {
    let plans = Mutex::new(plans.enumerate());
    let next = || plans.lock().ok()?.next();
    std::thread::scope(|scope| {
        let (sender, outcomes) = mpsc::sync_channel(0);
        for sender in vec![sender; threads.into()] {
            scope.spawn(move || {
                while let Some((at, plan)) = next() {
                    let outcome = run_one(&plan, false);
                    sender.send((at, (plan, outcome))).ok()?;
                }
                Some(())
            });
        }
        let (mut early, mut passed_on) = (BTreeMap::new(), 0);
        for (at, result) in outcomes {
            early.insert(at, result);
            while let Some((plan, outcome)) = early.remove(&passed_on) {
                passed_on += 1;
                if let ControlFlow::Break(result) = on_outcome(plan, outcome) {
                    return Some(result);
                }
            }
        }
        None
    })
}

/// The first plan whose outcome is as wanted.
pub fn find(
    threads: u8,
    plans: impl Iterator<Item = Plan> + Send,
    is_wanted: impl Fn(&Outcome) -> bool,
) -> Option<(Plan, Outcome)> {
    run_all(threads, plans, |plan, outcome| match is_wanted(&outcome) {
        true => ControlFlow::Break((plan, outcome)),
        false => ControlFlow::Continue(()),
    })
}
