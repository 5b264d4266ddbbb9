//! `hulse lens check-client`: runs a client's echo program through the scenarios and reports.

use crate::{exit, record};
use clap::Args;
use hulse_client_check::{CheckError, Checker, Outcome, SCENARIOS, Scenario, junit};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

const CONTRACT: &str = "\
COMMAND reads service URLs from stdin, one per line. For each URL it creates a client, a producer on
the topic \"out\", and a Shared consumer on the topic \"in\" with a receiver queue of 10. It sends each
payload that it receives, retries until the send succeeds, and then acknowledges the message. On the
payload \"stop\" it closes the consumer, the producer and the client, and prints \"done\".

Exit code: 0 if all scenarios passed, 1 if one failed, 2 if the client could not be tested.";

/// Arguments of `hulse lens check-client`.
#[derive(Args)]
#[command(after_help = CONTRACT)]
pub struct Arguments {
    /// Print the scenarios instead of running them
    #[arg(long, exclusive = true)]
    list: bool,
    /// Run only these scenarios
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = scenario_name)]
    only: Vec<&'static str>,
    /// Leave out these scenarios
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = scenario_name)]
    skip: Vec<&'static str>,
    /// Run random combinations of the scenarios, and shrink the first that fails
    #[arg(long)]
    fuzz: bool,
    /// The seed of the first combination; each further one takes the next number
    #[arg(long, value_name = "N", default_value_t = 1, requires = "fuzz")]
    seed: u64,
    /// The number of combinations
    #[arg(long, value_name = "N", default_value_t = 20, requires = "fuzz", value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    /// The time for each reaction of the client; waiting for a CPU core does not count
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    timeout: u64,
    /// Write a JUnit XML report
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Write the transcript of each failure to DIR/NAME.txt
    #[arg(long, value_name = "DIR")]
    transcripts: Option<PathBuf>,
    /// The echo program and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

fn scenario_name(name: &str) -> Result<&'static str, &'static str> {
    let mut names = SCENARIOS.iter().map(|scenario| scenario.name);
    names
        .find(|known| *known == name)
        .ok_or("no such scenario; --list shows them")
}

/// Runs the scenarios and prints each result as it is known.
pub fn run(arguments: &Arguments) -> ExitCode {
    if arguments.list {
        let lines = SCENARIOS
            .iter()
            .map(|it| format!("{:<28}{}", it.name, it.description));
        return exit::print_lines(&lines.collect::<Vec<_>>());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let checked = runtime
        .map_err(|error| format!("cannot start: {error}"))
        .and_then(|runtime| {
            runtime.block_on(async {
                // The program has its own process group, so Ctrl-C reaches it only through this.
                let stop = record::shutdown_signal().map_err(|error| error.to_string())?;
                tokio::select! {
                    checked = check(arguments) => checked,
                    () = stop => Err("interrupted".to_owned()),
                }
            })
        });
    checked.unwrap_or_else(|error| exit::with_errors(exit::USAGE, &Vec::from_iter(error.lines())))
}

async fn check(arguments: &Arguments) -> Result<ExitCode, String> {
    let is_wanted = |it: &Scenario| {
        (arguments.only.is_empty() || arguments.only.contains(&it.name))
            && !arguments.skip.contains(&it.name)
    };
    let scenarios: Vec<Scenario> = SCENARIOS.iter().copied().filter(is_wanted).collect();
    if scenarios.is_empty() {
        return Err("--only and --skip leave no scenario".to_owned());
    }
    // Fail before the run, and leave no earlier report that could be taken for this run's.
    if let Some(path) = &arguments.junit {
        write(path, "")?;
    }
    if let Some(directory) = &arguments.transcripts {
        std::fs::create_dir_all(directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    }
    let (program, rest) = arguments.command.split_first().ok_or("no command")?;
    let mut checker = Checker::new(
        program.clone(),
        rest.to_vec(),
        Duration::from_secs(arguments.timeout),
    );
    let explain = |error: CheckError| {
        let output = match &error {
            CheckError::NoConnection { output, .. } => output.join("\n"),
            _ => String::new(),
        };
        format!("{}: {error}\n{output}", program.display())
    };
    let mut outcomes = Vec::new();
    if arguments.fuzz {
        for run in 0..arguments.runs {
            let outcome = checker
                .fuzz(arguments.seed.wrapping_add(run), &scenarios)
                .await;
            outcomes.push(report(arguments, outcome.map_err(explain)?)?);
            if outcomes.last().is_some_and(Outcome::has_failed) {
                break;
            }
        }
    } else {
        for scenario in &scenarios {
            outcomes.push(report(
                arguments,
                checker.run(scenario).await.map_err(explain)?,
            )?);
        }
    }
    if let Some(path) = &arguments.junit {
        write(path, &junit(&outcomes))?;
    }
    let failed = outcomes
        .iter()
        .filter(|outcome| outcome.has_failed())
        .count();
    let code = exit::print_text(&format!(
        "\n{} passed, {failed} failed",
        outcomes.len() - failed
    ));
    Ok(if failed == 0 {
        code
    } else {
        ExitCode::from(exit::FAILED)
    })
}

fn report(arguments: &Arguments, outcome: Outcome) -> Result<Outcome, String> {
    // An output that cannot be written fails the command at its summary.
    _ = exit::print_lines(&outcome.lines());
    if let (Some(directory), Some(transcript)) = (&arguments.transcripts, outcome.transcript()) {
        write(
            &directory.join(format!("{}.txt", outcome.name())),
            &transcript,
        )?;
    }
    Ok(outcome)
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
