//! `cargo xtask test counts`: the instructions and allocations per message, in each step of `hulse-replay`.
//! Unlike a time, a count does not depend on what else the machine does.

mod callgrind;

use anyhow::{Context, Result, ensure};
use callgrind::Counts;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, is_installed, run_cargo, run_checked};
use xtask::workspace::Workspace;

const PROGRAM: &str = "hulse-replay";
const RECORD: &str = "tests/replay/counts.tsv";
const HEADER: &str = "load\tstep\tinstructions\tallocations\n";

/// The record holds for this instruction set only.
const ARCHITECTURE: &str = "x86_64";

/// The step that includes all others.
const TOTAL: &str = "all";

const RISE_MAX: f64 = 0.05;

/// A smaller step may rise by as much as one with this part of the total. Otherwise one more instruction
/// or allocation could fail the stage.
const SMALLEST_PART: f64 = 0.05;

/// Options of `cargo xtask test counts`.
#[derive(clap::Args)]
pub struct Options {
    /// Only this load: telemetry, lagging, unbatched or batched.
    #[arg(long)]
    load: Option<String>,
    /// Only this step, such as all or shard-ack.
    #[arg(long)]
    step: Option<String>,
    /// Record the counts instead of comparing them.
    #[arg(long, conflicts_with_all = ["load", "step"])]
    write: bool,
}

/// The counts per message, by load and step.
type Table = BTreeMap<(String, String), Counts>;

pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) {
    let name = "a message takes no more instructions and allocations than recorded";
    if std::env::consts::ARCH != ARCHITECTURE {
        report.skip(name, &format!("the counts are recorded for {ARCHITECTURE}"));
    } else if !is_installed("valgrind")
        && let Err(error) = xtask::prepare::apt_install(&["valgrind"])
    {
        report.skip(name, &format!("valgrind is not on the PATH: {error:#}"));
    } else {
        report.step(name, || count_and_compare(workspace, options));
    }
}

fn count_and_compare(workspace: &Workspace, options: &Options) -> Result<()> {
    let build = ["build", "--locked", "--release", "--package", PROGRAM];
    run_cargo(workspace, &build, &[])?;
    let program = workspace.target.join("release").join(PROGRAM);
    let measured = measure(&program, &workspace.scratch("counts")?, options)?;
    let record = workspace.root.join(RECORD);
    if options.write {
        return Ok(std::fs::write(record, measured)?);
    }
    let recorded = parse(&std::fs::read_to_string(record)?)?;
    let risen = rises(&recorded, &parse(&measured)?)?;
    ensure!(
        risen.is_empty(),
        "{}. If that is intended, run with --write",
        risen.join("; ")
    );
    Ok(())
}

/// Prints and returns the table. Each step leaves a profile in `profiles`, for `callgrind_annotate`.
fn measure(program: &Path, profiles: &Path, options: &Options) -> Result<String> {
    let names = run_checked(&mut Command::new(program), LONG_TIMEOUT)?;
    let (loads, steps) = names.split_once('\n').context("no list of steps")?;
    let (loads, steps) = (select(loads, &options.load)?, select(steps, &options.step)?);
    let mut table = HEADER.to_owned();
    print!("{HEADER}");
    for load in loads {
        for step in &steps {
            let profile = profiles.join(format!("{load}.{step}.out"));
            let counts = callgrind::per_message(program, [load, step], &profile)?;
            let row = format!(
                "{load}\t{step}\t{:.1}\t{:.3}",
                counts.instructions, counts.allocations
            );
            println!("{row}");
            writeln!(table, "{row}")?;
        }
    }
    Ok(table)
}

fn select<'a>(names: &'a str, only: &Option<String>) -> Result<Vec<&'a str>> {
    let mut selected = Vec::from_iter(names.split_whitespace());
    if let Some(only) = only {
        selected.retain(|name| name == only);
        ensure!(
            !selected.is_empty(),
            "'{only}' is not one of: {}",
            names.trim()
        );
    }
    Ok(selected)
}

fn parse(text: &str) -> Result<Table> {
    let mut table = Table::new();
    for row in text.lines().skip(1) {
        let [load, step, instructions, allocations] = Vec::from_iter(row.split('\t'))[..] else {
            anyhow::bail!("'{row}' does not have four columns");
        };
        let counts = Counts {
            instructions: instructions.parse()?,
            allocations: allocations.parse()?,
        };
        table.insert((load.to_owned(), step.to_owned()), counts);
    }
    Ok(table)
}

/// Describes each count that has risen too far.
fn rises(recorded: &Table, measured: &Table) -> Result<Vec<String>> {
    let mut risen = Vec::new();
    for ((load, step), now) in measured {
        let recorded_for = |step: &str| {
            let found = recorded.get(&(load.clone(), step.to_owned()));
            found.with_context(|| format!("{RECORD} lacks {load} {step}"))
        };
        let (before, total) = (recorded_for(step)?, recorded_for(TOTAL)?);
        for (unit, now, before, total) in [
            (
                "instructions",
                now.instructions,
                before.instructions,
                total.instructions,
            ),
            (
                "allocations",
                now.allocations,
                before.allocations,
                total.allocations,
            ),
        ] {
            if now - before > RISE_MAX * before.max(SMALLEST_PART * total) {
                risen.push(format!(
                    "{load} {step} takes {now} {unit}, up from {before}"
                ));
            }
        }
    }
    Ok(risen)
}

#[cfg(test)]
mod tests;
