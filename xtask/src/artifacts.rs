//! The test executables of a build. Running them directly needs no lock on the target directory.

use crate::repetitions::Repetitions;
use crate::run::{LONG_TIMEOUT, at_low_priority, run_checked};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The name of a crate's integration test.
const INTEGRATION_TEST: &str = "it";

/// Tells the test harness how many tests to run at once.
const THREADS_VARIABLE: &str = "RUST_TEST_THREADS";

/// Tests with I/O wait for half of their time, so this many more of them run than there are cores.
const WAITING_TESTS: usize = 2;

/// What cargo has built.
pub struct Artifacts {
    /// Cargo's JSON messages.
    pub messages: String,
    /// The executables that `cargo test` would run.
    pub tests: Vec<TestProgram>,
}

/// A test executable.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct TestProgram {
    /// The name of its package.
    pub package: String,
    target: String,
    path: PathBuf,
    /// The directory of the package.
    folder: PathBuf,
}

/// Some of the integration tests.
#[derive(Default)]
pub struct Tests<'a> {
    /// The packages, each of which must have such tests; if empty, any that have them.
    pub packages: &'a [&'a str],
    /// Packages whose tests run at the same time as the others'.
    pub beside: &'a [&'a str],
    /// The top-level module, followed by `::`.
    pub module: &'a str,
    /// The test harness's filters: parts of names, or `--skip` and a part.
    pub filters: &'a [&'a str],
    /// Its other options, such as `--ignored`.
    pub options: &'a [&'a str],
    /// Environment variables.
    pub environment: &'a [(&'a str, &'a str)],
}

impl Artifacts {
    /// Runs a cargo command that builds, with its diagnostics shown.
    pub fn build(cargo: &mut Command) -> Result<Artifacts> {
        cargo.arg("--message-format=json-render-diagnostics");
        let output = cargo
            .stderr(Stdio::inherit())
            .output()
            .context("cargo could not be run")?;
        ensure!(
            output.status.success(),
            "cargo ended with {}",
            output.status
        );
        Ok(Artifacts::parse(String::from_utf8(output.stdout)?))
    }

    /// Reads cargo's JSON messages.
    pub fn parse(messages: String) -> Artifacts {
        let mut tests = Vec::from_iter(messages.lines().filter_map(TestProgram::parse));
        tests.sort();
        Artifacts { messages, tests }
    }

    /// Runs the tests that are not ignored, except those of [`Self::run_without_io`].
    pub fn run_with_io(&self, repetitions: &Repetitions) -> Result<()> {
        let threads = std::thread::available_parallelism()?.get() + WAITING_TESTS;
        let mut runs = Vec::new();
        for program in self.tests.iter().filter(|it| it.may_do_io()) {
            let mut command = program.command_for(repetitions)?;
            if std::env::var_os(THREADS_VARIABLE).is_none() {
                command.env(THREADS_VARIABLE, threads.to_string());
            }
            runs.push((program, command));
        }
        run_each(runs, repetitions.environment)
    }

    /// Runs the tests of the core, the simulator and takeovers at a low priority. They have no timeouts.
    pub fn run_without_io(&self, repetitions: &Repetitions) -> Result<()> {
        let mut runs = Vec::new();
        for program in self.tests.iter().filter(|it| !it.may_do_io()) {
            let command = program.command_for(repetitions)?;
            runs.push((program, at_low_priority(&command)));
        }
        run_each(runs, repetitions.environment)
    }

    /// Runs the selected tests. Fails if there are none.
    pub fn run(&self, tests: &Tests<'_>) -> Result<()> {
        let Tests {
            packages,
            module,
            filters,
            ..
        } = tests;
        let mut runs = Vec::new();
        for program in self.tests.iter().filter(|it| it.target == INTEGRATION_TEST) {
            if packages.is_empty() || packages.contains(&program.package.as_str()) {
                runs.extend(program.select(tests)?.map(|command| (program, command)));
            }
        }
        ensure!(
            runs.len() >= packages.len().max(1),
            "{module} has no test for the filters {filters:?} in one of {packages:?}"
        );
        let is_beside = |(it, _): &(&TestProgram, _)| tests.beside.contains(&it.package.as_str());
        let (beside, others): (Vec<_>, _) = runs.into_iter().partition(is_beside);
        std::thread::scope(|scope| {
            let beside =
                (!beside.is_empty()).then(|| scope.spawn(|| run_each(beside, tests.environment)));
            let others = run_each(others, tests.environment);
            others.and(beside.map_or(Ok(()), |it| {
                it.join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }))
        })
    }
}

/// Runs all commands, also after one has failed.
fn run_each(runs: Vec<(&TestProgram, Command)>, environment: &[(&str, &str)]) -> Result<()> {
    ensure!(!runs.is_empty(), "the build has no tests");
    let mut failed = Vec::new();
    for (program, mut command) in runs {
        let name = program.name();
        println!("Running {name}");
        command.envs(environment.iter().copied());
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let failures = child.stdout.take().map(show_output).unwrap_or_default();
        if !child.wait()?.success() {
            failed.push(format!("{name}{failures}"));
        }
    }
    ensure!(failed.is_empty(), "tests failed in {}", failed.join(", "));
    Ok(())
}

/// Prints a test program's output. Returns the start of its account of the failures for the summary,
/// because the output of other stages soon buries it.
fn show_output(output: impl Read) -> String {
    const MAX_LINES: usize = 40;
    let mut failures = Vec::new();
    for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        println!("{line}");
        let is_failure = line == "failures:" || !failures.is_empty();
        if is_failure && !line.is_empty() && failures.len() < MAX_LINES {
            failures.push(format!("\n    {line}"));
        }
    }
    failures.concat()
}

impl TestProgram {
    fn parse(line: &str) -> Option<TestProgram> {
        let message: Value = serde_json::from_str(line).ok()?;
        // `--all-targets` also builds benchmarks and targets with `test = false` as tests.
        if message["profile"]["test"] != true || message["target"]["test"] != true {
            return None;
        }
        // `URL#NAME@VERSION`, or `URL#VERSION` if the URL ends with the name.
        let (url, rest) = message["package_id"].as_str()?.rsplit_once('#')?;
        let package = rest
            .split_once('@')
            .map_or(url.rsplit('/').next()?, |(name, _)| name);
        Some(TestProgram {
            package: package.to_owned(),
            target: message["target"]["name"].as_str()?.to_owned(),
            path: message["executable"].as_str()?.into(),
            folder: Path::new(message["manifest_path"].as_str()?)
                .parent()?
                .to_owned(),
        })
    }

    fn name(&self) -> String {
        format!("{} ({})", self.package, self.target)
    }

    fn may_do_io(&self) -> bool {
        let layer = self.folder.parent().unwrap_or(&self.folder);
        // The takeover's tests convert stores that are in memory.
        !(layer.ends_with("core") || layer.ends_with("sim") || self.package == "hulse-takeover")
    }

    /// A command that runs it where cargo would.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command
            .current_dir(&self.folder)
            .env("CARGO_MANIFEST_DIR", &self.folder);
        command
    }

    /// The same, without the tests that `repetitions` leaves out. Fails if one of those does not exist.
    fn command_for(&self, repetitions: &Repetitions) -> Result<Command> {
        let mut command = self.command();
        let left_out = repetitions.left_out_of(&self.name());
        if left_out.is_empty() {
            return Ok(command);
        }
        let list = run_checked(self.command().arg("--list"), LONG_TIMEOUT)?;
        command.arg("--exact");
        for test in left_out {
            ensure!(
                list.lines().any(|line| line == format!("{test}: test")),
                "{} has no test {test}; correct xtask/src/repetitions.rs",
                self.name()
            );
            println!("Left to `cargo xtask test rust`: {} {test}", self.name());
            command.args(["--skip", test]);
        }
        Ok(command)
    }

    /// Names each test, because a filter would match the module's name anywhere.
    fn select(&self, tests: &Tests<'_>) -> Result<Option<Command>> {
        let mut list = self.command();
        list.arg("--list").args(tests.options).args(tests.filters);
        let list = run_checked(&mut list, LONG_TIMEOUT)?;
        let names = list.lines().filter_map(|line| line.strip_suffix(": test"));
        let names = Vec::from_iter(names.filter(|name| name.starts_with(tests.module)));
        let mut command = self.command();
        command.args(tests.options).arg("--exact").args(&names);
        Ok((!names.is_empty()).then_some(command))
    }
}

#[cfg(test)]
mod tests;
