//! `cargo xtask test`: the stages that start no server, and their order around those that do.

use crate::cli::Selection;
use crate::repetitions::Repetitions;
use crate::report::Report;
use crate::run::{at_low_priority, cargo, run_shown};
use crate::workspace::Workspace;
use crate::{check, mutants, prepare, simulator, system};
use anyhow::Result;
use clap::Subcommand;
use std::time::Instant;

/// A stage that is not in `tests/system`.
#[derive(PartialEq, Subcommand)]
pub enum Stage {
    /// The checks. With `--long`, every packaged crate is built too.
    Check,
    /// The tests and doc tests of all crates.
    Rust {
        /// Runs one test of each kind: fewer seeds, and none of the slow tests that it names.
        #[arg(long, conflicts_with = "long")]
        quick: bool,
    },
    /// Simulated power cuts.
    Cuts {
        /// Number of power cuts [default: 100, or 20000 with --long]
        #[arg(long)]
        count: Option<u64>,
    },
    /// The simulator. `cargo xtask sim` selects seeds and switches.
    Sim {
        /// Number of seeds.
        #[arg(long, default_value_t = 30, conflicts_with = "long")]
        seeds: u64,
    },
    /// Enables one injected bug at a time and shows what detects it.
    Mutants {
        /// Only these, by the names in xtask/mutants.
        names: Vec<String>,
        /// Writes the results to docs/internals/mutants.md.
        #[arg(long)]
        write: bool,
    },
}

/// Runs the selected stages.
pub fn run(workspace: &Workspace, selection: &Selection<'_>, report: &mut Report) -> Result<()> {
    let (own, with_servers): (Vec<&str>, Vec<&str>) = selection
        .stages
        .iter()
        .partition(|name| Stage::has_subcommand(name));
    let parse = |name: &&str| selection.parse(name).unwrap_or_else(|error| error.exit());
    let stages: Vec<Stage> = own.iter().map(parse).collect();
    let (checks, tests, long) = (
        own.contains(&"check"),
        own.contains(&"rust"),
        selection.long,
    );
    let repetitions = if long {
        &Repetitions::LONG
    } else if stages.contains(&Stage::Rust { quick: true }) {
        &Repetitions::QUICK
    } else if selection.is_tier {
        &Repetitions::SHORT
    } else {
        &Repetitions::USUAL
    };

    // Clippy and the doc tests lock the target directory later, so the build comes first.
    let mut build = || {
        // These install the console's tools. Only in a tier does its stage come late enough to wait for that.
        if checks && !selection.is_tier {
            check::without_compiling(workspace, report);
        }
        if tests || checks && selection.stages.len() > 1 {
            let started = Instant::now();
            workspace.test_build()?;
            report.record_time("the test build", started);
        }
        anyhow::Ok(Instant::now())
    };
    if selection.is_tier {
        if !selection.is_default {
            prepare::install_system_tools();
        }
        let finished = prepare::in_background(workspace, selection.is_default, build)?;
        report.record_time("waiting for downloads", finished);
        // A release build must not compete with tests that have timeouts.
        workspace.program("hulse")?;
        workspace.simulator()?;
    } else {
        build()?;
    }

    // Lints and simulations only compute. At their low priority they get the time that tests wait.
    let lint = |report: &mut Report| {
        if checks && selection.is_tier {
            check::without_compiling(workspace, report);
        }
        if tests {
            report.step("doc tests", || doc_tests(workspace));
        }
        if checks {
            check::protobuf(workspace, report);
            check::clippy(workspace, report);
        }
        if checks && (long || !selection.is_tier) {
            check::rustdoc(workspace, report);
        }
    };
    let simulate = |report: &mut Report| {
        if tests {
            report.step("the tests that only compute", || {
                workspace.test_build()?.run_without_io(repetitions)
            });
        }
        for stage in &stages {
            match stage {
                Stage::Cuts { count } => {
                    let count = count.unwrap_or(if long { 20_000 } else { 100 });
                    simulator::power_cuts(workspace, count, long, report);
                }
                Stage::Sim { .. } if long => simulator::long_search(workspace, report),
                Stage::Sim { seeds } => simulator::search(workspace, *seeds, report),
                _ => {}
            }
        }
    };
    let test = |report: &mut Report| {
        if tests {
            report.step("the other crates' tests", || {
                workspace.test_build()?.run_with_io(repetitions)
            });
        }
        if !with_servers.is_empty()
            && let Err(error) = system::run(workspace, report)
        {
            report.fail(system::PACKAGE, &format!("{error:#}"));
        }
    };
    let lanes: [&(dyn Fn(&mut Report) + Sync); 3] = [&test, &lint, &simulate];
    report.in_parallel(lanes, |lane, report| lane(report));

    if checks && long {
        report.step("every packaged crate builds", || {
            check::package(workspace, &[])
        });
    }
    for stage in &stages {
        if let Stage::Mutants { names, write } = stage {
            let started = Instant::now();
            mutants::run(workspace, names, *write, report)?;
            report.record_time("mutants", started);
        }
    }
    Ok(())
}

fn doc_tests(workspace: &Workspace) -> Result<()> {
    let mut command = cargo();
    command.args(["test", "--locked", "--workspace", "--no-fail-fast", "--doc"]);
    run_shown(&mut at_low_priority(command.current_dir(&workspace.root)))
}
