//! Client compatibility tests with real Pulsar clients. Their dependencies are fetched once and
//! cached in `target/guests`.

use crate::broker::Broker;
use crate::client_setup::{CLIENTS, TestClient, java, prepare};
use crate::clients::{self, ScenarioResults};
use crate::report::Report;
use crate::run::{LONG_TIMEOUT, Outcome, run_captured, run_checked, untar};
use crate::workspace::Workspace;
use anyhow::{Result, anyhow, ensure};
use std::process::Command;
use std::time::{Duration, Instant};

/// A data directory written by the released version. The shared broker starts on a copy, so the
/// client tests also test the upgrade.
const RELEASED_DATA: &str = "app/hulse/tests/fixtures/ed56a8e.tar.gz";

/// Runs the clients concurrently against one broker, then the scenarios that need their own broker.
/// If all clients ran, checks docs/reference/clients.md against the results, or rewrites it if `write` is
/// set.
pub fn run(workspace: &Workspace, only: &[String], write: bool, report: &mut Report) -> Result<()> {
    for wanted in only {
        ensure!(
            CLIENTS.contains(&wanted.as_str()),
            "unknown client '{wanted}'; expected one of {}",
            CLIENTS.join(", ")
        );
    }
    workspace.build_binaries()?;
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
    let broker = Broker::start(&workspace.binary("hulse"), &data)?;
    println!(
        "\n== client tests against {} and {}",
        broker.url, broker.http
    );
    let mut results = ScenarioResults::default();
    let common = [broker.url.clone(), broker.http.clone()];
    run_churn_sequentially(workspace, &ready, &common, report);
    let binary = workspace.binary("hulse").to_string_lossy().into_owned();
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
    report.step("docs/reference/status.md matches the broker", || {
        // Create the topic that the route checks query.
        let mut produce = Command::new(workspace.binary("hulse"));
        produce.args(["produce", "any", "-m", "hello", "--url", &broker.url]);
        run_checked(&mut produce, Duration::from_secs(20))?;
        crate::status::check_against_broker(workspace, &broker.http)
    });
    report.step(
        "the broker shuts down cleanly after the client tests",
        || broker.stop(),
    );
    if absent.is_empty() {
        crate::client_lints::run(workspace, report);
    }
    match absent.as_slice() {
        [] => report.step("docs/reference/clients.md matches the test results", || {
            clients::page(workspace, &results, write)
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

/// Prepares the clients in parallel, so that downloads and builds overlap.
pub fn prepare_all(
    workspace: &Workspace,
    only: &[String],
) -> Vec<(&'static str, Option<Result<TestClient>>)> {
    let is_wanted = |name: &str| only.is_empty() || only.iter().any(|wanted| wanted == name);
    std::thread::scope(|scope| {
        let threads = CLIENTS.map(|name| {
            (
                name,
                is_wanted(name).then(|| scope.spawn(move || prepare(workspace, name))),
            )
        });
        let joined = threads.map(|(name, thread)| {
            let panicked = |_| Err(anyhow!("client setup panicked"));
            (
                name,
                thread.map(|thread| thread.join().unwrap_or_else(panicked)),
            )
        });
        joined.into()
    })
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

/// Kills the broker repeatedly under load.
pub fn kills(workspace: &Workspace, count: u32, seed: u64, report: &mut Report) -> Result<()> {
    workspace.build_binaries()?;
    let classpath = match java(workspace) {
        Ok(classpath) => classpath,
        Err(reason) => {
            report.skip("kills", &format!("{reason:#}"));
            return Ok(());
        }
    };
    println!("\n== {count} kills under load");
    let started = Instant::now();
    let mut command = Command::new("java");
    command
        .args(["-cp", &classpath, "Kills"])
        .arg(workspace.binary("hulse"))
        .arg(workspace.root.join("guests/keys"));
    command.args([count.to_string(), seed.to_string()]);
    let outcome = run_captured(&mut command, Duration::from_secs(60 + u64::from(count) * 3));
    if let Ok(outcome) = &outcome {
        print!("{}", outcome.output);
    }
    report.record_time("kills", started);
    record_outcome("java", outcome, report);
    Ok(())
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
