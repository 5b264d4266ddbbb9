//! Mutation testing: the tests or the simulator must detect each injected bug.
//!
//! All mutants are compiled into one copy of the workspace, each behind a runtime switch, so that
//! one build is enough.

mod injection;
mod table;

use crate::artifacts::{Artifacts, TestProgram};
use crate::report::Report;
use crate::run::{cargo, run_shown};
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};
pub use table::{Mutant, all};

/// Simulator seeds for a mutant that no test detects.
const SEEDS: &str = "1000";
/// A longer run counts as a hang, which also detects the mutant.
const TEST_TIMEOUT: Duration = Duration::from_secs(120);
/// The simulator has a limit of its own for each seed.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3600);

/// Checks that every mutant's pattern matches its source file, and that none overlap.
pub fn check_patterns(workspace: &Workspace) -> Result<()> {
    let mut wrong = Vec::new();
    for text in injection::mutated_files(&workspace.root, &all(&workspace.root)?).values() {
        if let Err(reason) = text {
            wrong.push(format!("{reason:#}"));
        }
    }
    if !wrong.is_empty() {
        bail!("{}", wrong.join("\n"));
    }
    Ok(())
}

/// Enables the named mutants (all, if none is named) one at a time. With `write`, updates their
/// rows in docs/internals/mutants.md.
pub fn run(
    workspace: &Workspace,
    names: &[String],
    write: bool,
    report: &mut Report,
) -> Result<()> {
    let every = all(&workspace.root)?;
    let is_named = |mutant: &&Mutant| names.is_empty() || names.contains(&mutant.name);
    let chosen: Vec<&Mutant> = every.iter().filter(is_named).collect();
    if chosen.is_empty() {
        bail!("no such mutant");
    }
    let copy = injection::inject_all(workspace, &every)?;
    let programs = build_tests(workspace, &copy, &chosen)?;
    check_baseline(&programs)?;
    // The simulator takes longest to build, and only a mutant that passes the tests needs it.
    let mut simulator = None;
    let mut detected = BTreeMap::new();
    for mutant in chosen {
        let tests = mutant.tests.iter().find_map(|package| {
            let found = programs.iter().filter(|it| it.package == *package);
            let mut found = found.map(|program| first_failure(program, &mutant.name));
            found.find_map(Result::transpose)
        });
        let detection = match tests.transpose()? {
            Some(test) => Some(test),
            None => {
                let simulator = match &simulator {
                    Some(built) => built,
                    None => simulator.insert(build_simulator(workspace, &copy)?),
                };
                first_violation(simulator, mutant)?
            }
        };
        println!(
            "{:<40} {}",
            mutant.name,
            detection.as_deref().unwrap_or("-")
        );
        match &detection {
            None => report.fail(&mutant.name, "not detected"),
            Some(_) => report.pass(&mutant.name),
        }
        detected.insert(mutant.name.as_str(), detection);
    }
    if write {
        let path = workspace.root.join("docs/internals/mutants.md");
        let before = std::fs::read_to_string(&path).unwrap_or_default();
        let page = table::page(&every, &detected, &before);
        std::fs::write(&path, page).context("docs/internals/mutants.md")?;
    }
    Ok(())
}

/// Cargo in the mutated copy.
fn cargo_in(workspace: &Workspace, copy: &Path) -> Command {
    let mut command = cargo();
    command
        .current_dir(copy)
        .env("CARGO_TARGET_DIR", &workspace.target);
    // The libraries are shared with the test build. With equal settings, the mutated crates would
    // replace the real ones there.
    command.arg("--config=profile.dev.codegen-units=4");
    command
}

fn build_simulator(workspace: &Workspace, copy: &Path) -> Result<PathBuf> {
    let build = ["build", "--all-targets", "--package", "hulse-simulator"];
    run_shown(cargo_in(workspace, copy).args(build))?;
    // Copy the binary, because other builds overwrite it.
    let simulator = workspace.scratch("mutants")?.join("hulse-simulator");
    std::fs::copy(workspace.target.join("debug/hulse-simulator"), &simulator)
        .context("cannot copy the simulator binary")?;
    Ok(simulator)
}

fn build_tests(workspace: &Workspace, copy: &Path, chosen: &[&Mutant]) -> Result<Vec<TestProgram>> {
    let packages: BTreeSet<&String> = chosen.iter().flat_map(|mutant| &mutant.tests).collect();
    if packages.is_empty() {
        return Ok(Vec::new());
    }
    let mut command = cargo_in(workspace, copy);
    command.args(["test", "--no-run"]);
    for package in packages {
        command.args(["--package", package]);
    }
    Ok(Artifacts::build(&mut command)?.tests)
}

/// Checks that the tests pass without a mutant. Otherwise a failing or hanging test would count
/// as a detection.
fn check_baseline(programs: &[TestProgram]) -> Result<()> {
    for program in programs {
        if let Some(detected) = first_failure(program, "")? {
            bail!("{} fails without a mutant: {detected}", program.package);
        }
    }
    Ok(())
}

/// The first test that fails. Those with random schedules take longest, so they run last.
fn first_failure(program: &TestProgram, mutant: &str) -> Result<Option<String>> {
    let run = |filter: &[&str]| {
        let mut command = program.command();
        run_until(
            command.arg("--color=never").args(filter),
            mutant,
            TEST_TIMEOUT,
            |line| {
                let name = line.strip_prefix("test ")?.strip_suffix(" ... FAILED")?;
                Some(format!("`{name}`"))
            },
        )
    };
    match run(&["--skip", "random::"])? {
        None => run(&["random::"]),
        found => Ok(found),
    }
}

/// The first invariant violation that the simulator reports with the mutant and its switches, in a
/// seed that passes without it.
fn first_violation(simulator: &Path, mutant: &Mutant) -> Result<Option<String>> {
    let simulate = |name, seeds: [&str; 2]| {
        let mut command = Command::new(simulator);
        command
            .args(["run", "--keep-going"])
            .args(seeds)
            .arg("--only")
            .args(&mutant.switches);
        run_until(&mut command, name, SEARCH_TIMEOUT, |line| {
            let (seed, violation) = line.split_once(": INVARIANT VIOLATED: ")?;
            let check = violation.split(": ").next()?;
            Some(format!("simulator: {check} ({seed})"))
        })
    };
    let Some(found) = simulate(&mutant.name, ["--seeds", SEEDS])? else {
        return Ok(None);
    };
    let seed = found.rsplit_once("(seed ").context(found.clone())?.1;
    match simulate("", ["--seed", seed.trim_end_matches(')')])? {
        Some(detected) => bail!("the simulator fails without a mutant: {detected}"),
        None => Ok(Some(found)),
    }
}

/// Runs a command until an output line matches or the command exits.
fn run_until(
    command: &mut Command,
    mutant: &str,
    timeout: Duration,
    matcher: impl Fn(&str) -> Option<String>,
) -> Result<Option<String>> {
    let started = Instant::now();
    let mut child = command
        .env("HULSE_MUTANT", mutant)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let lines = lines_of(child.stdout.take());
    let found = loop {
        let left = timeout.saturating_sub(started.elapsed());
        match lines.recv_timeout(left) {
            Ok(line) => {
                if let Some(found) = matcher(&line) {
                    break Some(found);
                }
            }
            Err(mpsc::RecvTimeoutError::Timeout) => break Some("times out".to_owned()),
            Err(mpsc::RecvTimeoutError::Disconnected) => break None,
        }
    };
    child.kill().ok();
    let status = child.wait()?;
    // An abort or a stack overflow prints no test name.
    let died = found.is_none() && !status.success();
    Ok(found.or_else(|| died.then(|| format!("exits with {status}"))))
}

fn lines_of(pipe: Option<impl Read + Send + 'static>) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let lines = pipe
            .into_iter()
            .flat_map(|pipe| BufReader::new(pipe).lines());
        for line in lines.map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
