//! Checks that the state of topics survives an unload, a split and the drain of their broker.
//!
//! `MoveScenarios.java` builds the state in a namespace of one bundle and checks it after the move.

use crate::support::admin;
use crate::support::cluster::{Cluster, service_url};
use crate::support::java::{FAST_START, Program};
use anyhow::{Result, ensure};
use serde_json::json;
use std::process::Command;
use std::time::Duration;
use xtask::run::run_checked;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// A way in which topics change their broker.
#[derive(Clone, Copy, Debug)]
enum Move {
    Unload,
    Split,
    Drain,
}

/// Runs the scenarios across each kind of move.
pub fn run(cluster: &mut Cluster, class_path: &str) -> Result<()> {
    let url = service_url(&cluster.brokers);
    let arguments = [&FAST_START[..], &["MoveScenarios", &url]].concat();
    let mut client = Program::start(class_path, &arguments)?;
    let mut failures = Vec::new();
    for kind in [Move::Unload, Move::Split, Move::Drain] {
        if let Err(error) = run_one(cluster, &mut client, kind) {
            failures.push(format!("{kind:?}: {error:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn run_one(cluster: &mut Cluster, client: &mut Program, kind: Move) -> Result<()> {
    let namespace = format!("public/{kind:?}").to_lowercase();
    let dead_namespace = format!("{namespace}-dead-letters");
    let deduplicated = json!({ "deduplicationEnabled": true });
    admin::create_namespace(&cluster.brokers[0], &namespace, 1, deduplicated)?;
    admin::create_namespace(&cluster.brokers[0], &dead_namespace, 1, json!({}))?;
    let separate_dead_letters = |cluster: &Cluster| -> Result<()> {
        let source = admin::owner(&cluster.brokers, &format!("{namespace}/rejected"))?;
        let dead_letters = format!("{dead_namespace}/dead");
        if admin::owner(&cluster.brokers, &dead_letters)? == source {
            let other = (source + 1) % cluster.brokers.len();
            admin::transfer(&cluster.brokers, &dead_letters, other)?;
        }
        Ok(())
    };
    separate_dead_letters(cluster)?;
    client.request(&format!("prepare {namespace} {dead_namespace}"))?;

    let topic = format!("{namespace}/holes");
    let owner = admin::owner(&cluster.brokers, &topic)?;
    let other = (owner + 1) % cluster.brokers.len();
    match kind {
        Move::Unload => admin::transfer(&cluster.brokers, &topic, other)?,
        Move::Split => admin::split(&cluster.brokers[other], &topic, true)?,
        Move::Drain => {
            let server = &mut cluster.brokers[owner].server;
            ensure!(server.terminate()?, "the broker did not exit cleanly");
            server.restart()?;
            admin::wait_until_joined(&cluster.brokers)?;
        }
    }

    separate_dead_letters(cluster)?;
    check_why_and_lag(cluster, &topic)?;
    println!("{kind:?}: {}", client.request("verify")?);
    Ok(())
}

/// Asks every broker about a subscription that has 20 unacknowledged messages and no consumer.
fn check_why_and_lag(cluster: &Cluster, topic: &str) -> Result<()> {
    let topic = format!("persistent://{topic}");
    let expected = [
        ("why", "no consumer is connected"),
        ("lag", "': 20 messages behind"),
    ];
    for broker in &cluster.brokers {
        for (verb, text) in expected {
            let mut command = Command::new(&cluster.hulse);
            command.args([verb, &topic, "sub", "--url", &broker.http]);
            let output = run_checked(&mut command, COMMAND_TIMEOUT)?;
            ensure!(output.contains(text), "{command:?} printed: {output}");
        }
    }
    Ok(())
}
