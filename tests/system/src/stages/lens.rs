//! `cargo xtask test lens`: the recording tools and SQL in front of Apache Pulsar. `oracle` runs
//! this too, on the Pulsar that it has started.

use crate::support::broker::Broker;
use crate::support::proxy::start_listening;
use crate::support::pulsar::{self, Endpoints, SharedPulsar};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Process, wait_until};
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Options of `cargo xtask test lens`.
#[derive(clap::Args)]
pub struct Options {
    /// Use a running Pulsar instead of starting one.
    #[arg(long, num_args = 2, value_names = ["URL", "WEB"])]
    reference: Vec<String>,
}

/// Starts Pulsar unless one is given, and runs the test.
pub fn run(
    workspace: &Workspace,
    options: &Options,
    shared: &mut SharedPulsar,
    report: &mut Report,
) -> Result<()> {
    let hulse = workspace.hulse()?;
    if !options.reference.is_empty() || pulsar::can_run("lens", report) {
        against(
            workspace,
            &hulse,
            &shared.endpoints(workspace, &options.reference)?,
            report,
        );
    }
    Ok(())
}

/// Runs the test in new topics of a running Pulsar.
fn against(workspace: &Workspace, hulse: &Path, pulsar: &Endpoints, report: &mut Report) {
    report.step(
        "record, explain, replay and sql work with Apache Pulsar",
        || {
            let folder = workspace.scratch("lens-test")?;
            let topic = format!("lens-{}", SystemTime::UNIX_EPOCH.elapsed()?.as_millis());
            let file = folder.join("recording.txt");
            record(hulse, pulsar, &topic, &file)?;
            let lens = |arguments: &[&str]| {
                run_checked(
                    Command::new(hulse).arg("lens").args(arguments).arg(&file),
                    TIMEOUT,
                )
            };
            let explained = lens(&["explain"])?;
            ensure!(explained.contains(" 3 used, 3 acknowledged"), "{explained}");
            let broker = Broker::start(hulse, &folder.join("data"))?;
            lens(&["replay", "--timeout", "30", "--to", &broker.url])?;
            let recording = std::fs::read_to_string(&file)?;
            for broker in [pulsar, &broker.endpoints()] {
                let unacked = format!("{topic}-unacked");
                query_pending(
                    hulse,
                    broker,
                    &unacked,
                    &recording.replace(&topic, &unacked),
                )
                .with_context(|| format!("at {}", broker.url))?;
            }
            Ok(())
        },
    );
}

/// Records the subscription of a consumer that receives three messages.
fn record(hulse: &Path, pulsar: &Endpoints, topic: &str, file: &Path) -> Result<()> {
    let mut command = Command::new(hulse);
    let (mut recorder, url) =
        start_listening(command.args(["record", "--file"]).arg(file), &pulsar.url)?;
    for arguments in [
        "produce -k key -m a -m b -m c",
        "consume -s s -t shared -p earliest -n 3",
    ] {
        let mut command = Command::new(hulse);
        run_checked(
            command
                .args(arguments.split(' '))
                .args([topic, "--url", &url]),
            TIMEOUT,
        )?;
    }
    ensure!(recorder.terminate()?.success(), "the recorder failed");
    Ok(())
}

/// Replays up to the first ACK, and queries the broker while the consumer stays connected.
fn query_pending(hulse: &Path, broker: &Endpoints, topic: &str, recording: &str) -> Result<()> {
    let mut command = Command::new(hulse);
    command.args([
        "lens",
        "replay",
        "-",
        "--timeout",
        "30",
        "--to",
        &broker.url,
    ]);
    let mut replay = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::null()))?;
    let mut input = replay.child.stdin.take().context("no stdin")?;
    for line in recording
        .lines()
        .take_while(|line| !line.contains(" C ACK "))
    {
        writeln!(input, "{line}")?;
    }
    let query = "SELECT payload, key, c.name, c.type, c.consumers, \
                 publish_time BETWEEN 1000 * unixepoch('now', '-1 hour') AND 1000 * unixepoch('now', '+1 hour') AS is_new \
                 FROM subscription_pending JOIN messages USING (topic, message_id) \
                 JOIN subscription_cursor c USING (topic) JOIN consumers USING (topic) ORDER BY 1";
    let row = |payload| json!({"payload": payload, "key": "key", "name": "s", "type": "Shared", "consumers": 1, "is_new": 1});
    let expected = Value::from_iter(["a", "b", "c"].map(row));
    let url = format!("http://{}", broker.web);
    wait_until(TIMEOUT, || {
        let mut command = Command::new(hulse);
        command.args([
            "lens", "sql", "--json", "--url", &url, "--topic", topic, query,
        ]);
        let rows: Value = serde_json::from_str(&run_checked(&mut command, TIMEOUT)?)?;
        ensure!(rows == expected, "expected {expected}, got {rows}");
        Ok(())
    })
}
