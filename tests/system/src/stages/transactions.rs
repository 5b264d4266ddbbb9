//! `cargo xtask test transactions`: the scenarios in `guests/transactions` with the Java, Go and
//! Python clients, and Flink's exactly-once sink.

mod flink;
mod player;
mod script;

use crate::support::broker::RestartableBroker;
use crate::support::java::{self, FAST_START};
use crate::support::programs::CommandLine;
use crate::support::pulsar::{self, Endpoints, Pulsar};
use anyhow::{Result, ensure};
use player::Player;
use xtask::client_setup;
use xtask::report::Report;
use xtask::workspace::Workspace;

const ENABLED: &str = "transactionCoordinatorEnabled=true";

/// Options of `cargo xtask test transactions`.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
    /// The parts to run [default: hulse, or all with --long].
    #[arg(long, value_delimiter = ',', value_parser = ["hulse", "pulsar", "flink"])]
    only: Vec<String>,
    /// Only the scenarios whose name contains this text.
    #[arg(long, default_value = "")]
    name: String,
    /// Use a running Pulsar, with transactions and batch index acks on, instead of starting one.
    #[arg(long, num_args = 2, value_names = ["URL", "WEB"])]
    reference: Vec<String>,
}

impl Options {
    fn selects(&self, part: &str) -> bool {
        match self.only.is_empty() {
            true => self.long || part == "hulse" || part == "pulsar" && !self.reference.is_empty(),
            false => self.only.iter().any(|it| it == part),
        }
    }
}

/// Runs the selected parts.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("transactions", report) {
        return Ok(());
    }
    if options.selects("hulse") {
        run_clients(workspace, options, None, report);
    }
    if options.selects("pulsar") {
        if let [url, web] = &options.reference[..] {
            run_clients(workspace, options, Some(&Endpoints::new(url, web)), report);
        } else {
            let settings = [ENABLED, "acknowledgmentAtBatchIndexLevelEnabled=true"];
            let pulsar = Pulsar::start(workspace, &settings)?;
            pulsar.wait_for_coordinator()?;
            run_clients(workspace, options, Some(&pulsar.endpoints()), report);
        }
    }
    if options.selects("flink") {
        report.step("Flink's exactly-once sink", || flink::run(workspace));
    }
    Ok(())
}

/// Without `pulsar`, each client gets a Hulse of its own.
fn run_clients(
    workspace: &Workspace,
    options: &Options,
    pulsar: Option<&Endpoints>,
    report: &mut Report,
) {
    let side = pulsar.map_or("hulse", |_| "pulsar");
    let play = |client: &str, report: &mut Report| {
        let scenarios = script::load(workspace, [client, side])?;
        ensure!(!scenarios.is_empty(), "there is no scenario");
        let program = build(workspace, client)?;
        let (endpoints, own) = match pulsar {
            Some(pulsar) => (pulsar.clone(), None),
            None => {
                let name = format!("transactions-{client}");
                let broker =
                    RestartableBroker::start(workspace, &name, &[ENABLED, "hulse.shards=2"])?;
                (broker.endpoints(), Some(broker))
            }
        };
        let mut player = Player::new(program.start(workspace, &endpoints)?, endpoints, own);
        for scenario in scenarios
            .iter()
            .filter(|it| it.name.contains(&options.name))
        {
            let name = format!("{client} on {side}: {}", scenario.name);
            player.connect()?;
            match player.play(scenario) {
                Ok(()) => report.pass(&name),
                Err(error) => report.fail(&name, &format!("{error:#}")),
            }
        }
        Ok(())
    };
    // Apache Pulsar does not keep chunked messages whole.
    let clients = ["java", "go"]
        .into_iter()
        .chain(pulsar.is_none().then_some("python"));
    report.in_parallel(clients, |client, report| {
        if let Err(error) = play(client, report) {
            report.fail(
                &format!("transactions of {client} on {side}"),
                &format!("{error:#}"),
            );
        }
    });
}

fn build(workspace: &Workspace, client: &str) -> Result<CommandLine> {
    if client == "go" {
        let program = client_setup::go(workspace, "./transactions", "transactions")?;
        return Ok(CommandLine(vec![program.into()]));
    }
    if client == "python" {
        let steps = workspace.root.join("guests/python/steps.py");
        return Ok(CommandLine(vec![
            client_setup::python(workspace, "python-new")?.into(),
            steps.into(),
        ]));
    }
    let class_path = java::build_transactions(workspace)?;
    let words = [
        &["java"],
        &FAST_START[..],
        &["-cp", &class_path, "TransactionSteps"],
    ]
    .concat();
    Ok(CommandLine(words.into_iter().map(Into::into).collect()))
}
