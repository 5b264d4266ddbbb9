//! `cargo xtask test guests`: compatibility tests with real Pulsar clients.

mod limited_libraries;
mod lints;
pub mod page;
mod status;

use crate::support::broker::Broker;
use anyhow::Result;
use page::ScenarioResults;
use std::process::Command;
use std::time::{Duration, Instant};
use xtask::client_setup::{CLIENTS, TestClient, prepare_all};
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, Outcome, run_captured, run_checked, untar};
use xtask::workspace::Workspace;

/// A data directory written by the released version. The shared broker starts on a copy, so the
/// client tests also test the upgrade.
const RELEASED_DATA: &str = "app/hulse/tests/fixtures/ed56a8e.tar.gz";

/// Options of `cargo xtask test guests`.
#[derive(clap::Args)]
pub struct Options {
    /// Only these clients.
    #[arg(long, value_delimiter = ',', value_parser = CLIENTS)]
    only: Vec<String>,
    /// Regenerates docs/reference/clients.md from the results.
    #[arg(long, conflicts_with = "only")]
    write: bool,
}

/// Runs the clients concurrently against one broker, then the scenarios that need their own broker.
/// If all clients ran, checks docs/reference/clients.md against the results.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let (only, write) = (&options.only, options.write);
    let started = Instant::now();
    let mut ready = Vec::new();
    let mut absent = Vec::new();
    for (name, prepared) in prepare_all(workspace, only) {
        match prepared {
            Some(Ok(client)) => ready.push(client),
            Some(Err(reason)) => {
                absent.push(name);
                report.skip(&format!("client {name}"), &format!("{reason:#}"));
            }
            None => absent.push(name),
        }
    }
    report.record_time("clients: fetch and build", started);
    let data = workspace.scratch("guests-data")?;
    untar(&workspace.root.join(RELEASED_DATA), &data)?;
    let broker = Broker::start(&workspace.hulse()?, &data)?;
    println!(
        "\n== client tests against {} and {}",
        broker.url, broker.http
    );
    let mut results = ScenarioResults::default();
    let common = [broker.url.clone(), broker.http.clone()];
    run_churn_sequentially(workspace, &ready, &common, report);
    let binary = workspace.hulse()?.to_string_lossy().into_owned();
    for (target_args, what) in [
        (common, ""),
        (["--own".to_owned(), binary], " (own broker)"),
    ] {
        let started = Instant::now();
        let outcomes = run_concurrently(workspace, &ready, &target_args);
        report.record_time(&format!("clients{what}"), started);
        for (name, outcome) in outcomes {
            if let Ok(outcome) = &outcome {
                results.add_output(name, &outcome.output);
            }
            record_outcome(&format!("{name}{what}"), outcome, report);
        }
    }
    for client in ready
        .iter()
        .filter(|it| ["rust", "node"].contains(&it.name))
    {
        report.step(
            &format!("{} raises the warnings of its limits", client.name),
            || {
                if client.name == "rust" {
                    limited_libraries::check_snappy(&broker.endpoints())?;
                }
                limited_libraries::check_consumer(workspace, client.name)
            },
        );
    }
    report.step("docs/reference/status.md matches the broker", || {
        // Create the topic that the route checks query.
        let mut produce = Command::new(workspace.hulse()?);
        produce.args(["produce", "any", "-m", "hello", "--url", &broker.url]);
        run_checked(&mut produce, Duration::from_secs(20))?;
        status::check_against_broker(workspace, &broker.http)
    });
    report.step(
        "the broker shuts down cleanly after the client tests",
        || broker.stop(),
    );
    if absent.is_empty() {
        lints::run(workspace, report);
    }
    match absent.as_slice() {
        [] => report.step("docs/reference/clients.md matches the test results", || {
            page::check(workspace, results, write)
        }),
        _ if only.is_empty() => report.skip(
            "docs/reference/clients.md matches the test results",
            &format!("these clients did not run: {}", absent.join(", ")),
        ),
        _ => {}
    }
    Ok(())
}

/// Runs the clients concurrently against a running broker or proxy, given by its service URL and web
/// URL. That leaves out the scenarios that kill their own broker.
pub fn run_against(
    workspace: &Workspace,
    only: &[String],
    urls: [String; 2],
    label: &str,
    report: &mut Report,
) {
    let started = Instant::now();
    let mut ready = Vec::new();
    for (name, prepared) in prepare_all(workspace, only) {
        match prepared {
            Some(Ok(client)) => ready.push(client),
            Some(Err(reason)) => report.skip(&format!("{label}: {name}"), &format!("{reason:#}")),
            None => {}
        }
    }
    for (name, outcome) in run_concurrently(workspace, &ready, &urls) {
        record_outcome(&format!("{label}: {name}"), outcome, report);
    }
    report.record_time(label, started);
}

/// Checks that Key_Shared consumer churn stalls delivery for at most a second. Concurrent runs need
/// a looser bound, so the clients run one at a time here.
fn run_churn_sequentially(
    workspace: &Workspace,
    ready: &[TestClient],
    broker: &[String; 2],
    report: &mut Report,
) {
    let started = Instant::now();
    for client in ready {
        let mut command = Command::new(&client.program);
        command.args(&client.leading_args).args(broker);
        command.arg(workspace.root.join("guests/keys"));
        command.arg("key_shared_churn").env("GUEST_ALONE", "1");
        let outcome = run_captured(&mut command, Duration::from_secs(120));
        record_outcome(&format!("{} (alone)", client.name), outcome, report);
    }
    report.record_time("clients (alone)", started);
}

fn run_concurrently(
    workspace: &Workspace,
    ready: &[TestClient],
    target_args: &[String; 2],
) -> Vec<(&'static str, Result<Outcome>)> {
    let keys = workspace.root.join("guests/keys");
    std::thread::scope(|scope| {
        let running: Vec<_> = ready
            .iter()
            .map(|client| {
                let mut command = Command::new(&client.program);
                command
                    .args(&client.leading_args)
                    .args(target_args)
                    .arg(&keys);
                // The clients wait for each other in the cross-language scenario.
                command.env("GUEST_TOGETHER", ready.len().to_string());
                scope.spawn(move || (client.name, run_with_retry(client.name, &mut command)))
            })
            .collect();
        running
            .into_iter()
            .filter_map(|thread| thread.join().ok())
            .collect()
    })
}

/// Reruns a crashed client once, because the Python client 3.5.0 occasionally crashes in its own
/// library. The cross-language scenario is over by then.
fn run_with_retry(name: &str, command: &mut Command) -> Result<Outcome> {
    let outcome = run_captured(command, LONG_TIMEOUT)?;
    if !outcome.has_crashed {
        return Ok(outcome);
    }
    println!("{name}: the client crashed; retrying");
    run_captured(command.env_remove("GUEST_TOGETHER"), LONG_TIMEOUT)
}

/// Records the scenarios that a client reports, and its failure to run them.
pub fn record_outcome(name: &str, outcome: Result<Outcome>, report: &mut Report) {
    match outcome {
        Ok(outcome) => {
            report.add_client_output(name, &outcome.output);
            let reported_failure = outcome.output.contains("FAILED ");
            if !outcome.success && !reported_failure {
                report.fail(
                    name,
                    &format!(
                        "the client exited with an error:\n{}\n{}",
                        outcome.output, outcome.errors
                    ),
                );
            } else if reported_failure {
                println!("{}", outcome.errors);
            } else if !["ok ", "gap "]
                .iter()
                .any(|prefix| outcome.output.contains(prefix))
            {
                report.fail(name, "the client ran no scenario");
            }
        }
        Err(error) => report.fail(name, &format!("{error:#}")),
    }
}
