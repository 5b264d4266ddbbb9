//! `cargo xtask test nats`: `hulse standalone` on `nats-server`, with real clients and with either
//! process killed.

mod kills;

use super::guests::record_outcome;
use crate::support::admin;
use crate::support::broker::{Broker, on_nats};
use anyhow::{Result, ensure};
use hulse_test_servers::Nats;
use std::path::Path;
use std::process::Command;
use xtask::client_setup::{self, CLIENTS};
use xtask::prepare;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_captured, run_checked};
use xtask::workspace::Workspace;

/// Java's scenarios of the short tier: first against a running broker, then those that kill their own.
const SCENARIOS: [&[&str]; 2] = [
    &[
        "exclusive",
        "shared",
        "failover",
        "key_shared",
        "seek",
        "readers",
        "chunks",
        "schemas",
    ],
    &["kill_with_resend"],
];

/// Options of `cargo xtask test nats`.
///
/// `--long` runs all scenarios of the clients, and also kills the servers of a NATS cluster.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Only these clients, named as for `test guests --only` [default: java and go]
    #[arg(long, value_delimiter = ',', value_parser = CLIENTS)]
    clients: Vec<String>,
}

/// Runs all parts. The store suites are in `storage/jetstream/tests/it/servers.rs`.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    ensure!(
        options.long || options.clients.is_empty(),
        "--clients needs --long"
    );
    let hulse = workspace.hulse()?;
    if let Err(reason) = prepare::nats_server() {
        report.skip("nats: all tests", &format!("{reason:#}"));
        return Ok(());
    }
    let directory = workspace.scratch("nats")?;
    report.step("nats: secrets, local files and refusals", || {
        command_line(&hulse, &directory)
    });
    report.step("nats: either process is killed under load", || {
        kills::single_server(&hulse, &directory)
    });
    if options.long {
        report.step("nats: each of three servers is killed under load", || {
            kills::cluster(&hulse, &directory)
        });
    }
    let is_wanted = |name: &&str| match options.clients.is_empty() {
        true => *name == "java" || options.long && *name == "go",
        false => options.clients.iter().any(|wanted| wanted == name),
    };
    for name in CLIENTS.into_iter().filter(is_wanted) {
        run_client(workspace, &hulse, name, options.long, report)?;
    }
    Ok(())
}

fn run_client(
    workspace: &Workspace,
    hulse: &Path,
    name: &'static str,
    runs_all: bool,
    report: &mut Report,
) -> Result<()> {
    let label = format!("nats: {name}");
    let client = match client_setup::prepare(workspace, name) {
        Ok(client) => client,
        Err(reason) => {
            report.skip(&label, &format!("{reason:#}"));
            return Ok(());
        }
    };
    let started = std::time::Instant::now();
    let (nats, directory) = (Nats::start()?, workspace.scratch("nats-clients")?);
    let mut command = on_nats(hulse, &directory, &nats.url());
    let broker = Broker::start_logged(&mut command, &directory.join("hulse.log"))?;
    let own = hulse.to_string_lossy();
    let targets = [[&broker.url[..], &broker.http], ["--own", &own]];
    for (target, scenarios) in targets.into_iter().zip(SCENARIOS) {
        let mut command = Command::new(&client.program);
        command.args(&client.leading_args).args(target);
        command.arg(workspace.root.join("guests/keys"));
        command.args(if runs_all { &[] } else { scenarios });
        // For the brokers that the client starts.
        command.env("PULSAR_PREFIX_hulse.storage", nats.url());
        command.env("PULSAR_PREFIX_hulse.natsStream", "own");
        record_outcome(&label, run_captured(&mut command, LONG_TIMEOUT), report);
    }
    report.record_time(&label, started);
    broker.stop()
}

fn command_line(hulse: &Path, directory: &Path) -> Result<()> {
    const SECRET: &str = "a-secret-password";
    // Those that docs/operate/nats.md names.
    let permissions = r#"{ publish: ["hulse.>", "$JS.API.>", "_INBOX.>"], subscribe: ["_INBOX.>", "hulse.owner"] }"#;
    let nats = Nats::start_with(&format!(
        "jetstream {{ store_dir: data }}\n\
         authorization {{ users: [{{ user: u, password: {SECRET}, permissions: {permissions} }}] }}"
    ))?;
    let with_password = |url: &str| {
        let mut command = on_nats(hulse, directory, url);
        command.args(["--set", "hulse.natsUser=u", "--set"]);
        command.arg(format!("hulse.natsPassword={SECRET}"));
        command.env("RUST_LOG", "trace,async_nats::connection=trace");
        command
    };
    let log = directory.join("trace.log");
    let broker = Broker::start_logged(&mut with_password(&nats.url()), &log)?;
    let mut produce = Command::new(hulse);
    produce.args(["produce", "t", "-m", "hello", "--url", &broker.url]);
    run_checked(&mut produce, LONG_TIMEOUT)?;
    let url = format!("{}/admin/v2/brokers/configuration/runtime", broker.http);
    let mut shown = admin::call_url(url, "GET", "")?.to_string();

    let in_url = format!("nats://u:{SECRET}@{}", nats.server.address());
    let mut wipe = with_password(&nats.url());
    wipe.arg("--wipe-data");
    let mut listing = Command::new(hulse);
    listing.args(["config", "--set", &format!("hulse.storage={in_url}")]);
    for (mut command, cause) in [
        (with_password(&nats.url()), "another Hulse process"),
        (on_nats(hulse, directory, &nats.url()), "authorization"),
        (with_password(&in_url), "must not contain credentials"),
        (listing, "must not contain credentials"),
        (wipe, "nats stream rm hulse"),
    ] {
        let outcome = run_captured(&mut command, LONG_TIMEOUT)?;
        let is_refused = !outcome.success && outcome.errors.contains(cause);
        ensure!(is_refused, "expected {cause:?}: {}", outcome.errors);
        shown.extend([outcome.output, outcome.errors]);
    }
    shown.extend([broker.stop_with_output()?, std::fs::read_to_string(log)?]);
    ensure!(!shown.contains(SECRET), "the password was shown");
    let data = directory.join("data");
    ensure!(!data.exists(), "{} was created", data.display());
    Ok(())
}
