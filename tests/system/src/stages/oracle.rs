//! `cargo xtask test oracle`: sends the same requests to Apache Pulsar 4.0.8 and Hulse. Pulsar must
//! match the recorded responses. Hulse must too, except for the differences listed in
//! `docs/reference/differences`. Then [`admin_clients`] compares the two through real admin
//! clients, and [`schema_verdicts`] on generated schema changes.
//!
//! The script in `oracle/` fetches Pulsar's jars with Maven once. They are only a reference and are
//! not part of the product.

mod admin_clients;
mod tools;

use crate::support::broker::Broker;
use crate::support::pulsar::{self, Endpoints, SharedPulsar};
use anyhow::{Context, Result, anyhow, ensure};
use hulse_admin_compare::protocol::{self, Transcript};
use hulse_admin_compare::{
    AdminClient, Differences, Response, Row, Table, mismatches, normalize, schema_verdicts,
};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};
use xtask::report::Report;
use xtask::run::run_checked;
use xtask::workspace::Workspace;

/// Admin requests with Pulsar's responses.
const TABLE: &str = "app/hulse/tests/data/admin-of-pulsar-4.0.8.tsv";

/// Protocol transcripts with Pulsar's responses.
const TRANSCRIPTS: &str = "conversations/oracle/pulsar-4.0.8.txt";

/// The folder with the tables of known differences.
const DIFFERENCES: &str = "docs/reference/differences";

/// Avro schema changes with their verdicts.
const SCHEMA_CASES: &str = "core/schema-registry/src/avro/cases.tsv";

/// The number of generated schema changes.
const SCHEMA_PAIRS: usize = 320;

/// Timeout of a `hulse` command.
const SHORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Options of `cargo xtask test oracle`.
///
/// `--long` adds the command-line tools, the admin clients and generated schema changes.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Records Pulsar's responses instead of comparing.
    #[arg(long)]
    write: bool,
    /// Use this running Pulsar standalone instead of starting one. It gets only the admin clients'
    /// calls, in new tenants; the recorded requests need an empty broker and go to Hulse alone.
    #[arg(long, num_args = 2, value_names = ["SERVICE_URL", "WEB_URL"], conflicts_with = "write")]
    reference: Vec<String>,
    /// Compare only schema verdicts, on this many generated changes.
    #[arg(long, conflicts_with = "write")]
    schema_pairs: Option<usize>,
    /// Undoes the `--long` that the alias `cargo xtask oracle` implies.
    #[arg(long, hide = true, conflicts_with_all = ["write", "schema_pairs"])]
    short: bool,
}

/// Compares the brokers, or records Pulsar's responses.
pub fn run(
    workspace: &Workspace,
    options: &Options,
    shared: &mut SharedPulsar,
    report: &mut Report,
) -> Result<()> {
    if !pulsar::can_run("oracle", report) {
        return Ok(());
    }
    let tool = workspace.hulse()?;
    let pulsar = shared.endpoints(workspace, &options.reference)?;
    let compare_schemas = |pulsar: &Endpoints, pairs: usize, report: &mut Report| {
        report.step("schema changes get the same verdicts from both", || {
            compare_schema_verdicts(workspace, pulsar, &start_hulse(workspace, &tool)?, pairs)
        });
    };
    if let Some(pairs) = options.schema_pairs {
        compare_schemas(&pulsar, pairs, report);
        return Ok(());
    }
    report.step("Hulse's responses match Apache Pulsar's", || {
        let mut recordings = Recordings::read(workspace, &tool)?;
        let mut problems = Vec::new();
        if options.reference.is_empty() {
            if options.write {
                return recordings.record(workspace, &pulsar);
            }
            let found = recordings.replay(&pulsar, &Differences::default())?;
            problems.extend(found.iter().map(|one| format!("Pulsar itself: {one}")));
        }
        let mut differences = Differences::default();
        for file in ["admin.tsv", "protocol.tsv"] {
            let table = std::fs::read_to_string(workspace.root.join(DIFFERENCES).join(file))?;
            let known = Differences::parse(&table).map_err(|reason| anyhow!("{file}: {reason}"))?;
            differences.all.extend(known.all);
        }
        let hulse = start_hulse(workspace, &tool)?;
        problems.extend(recordings.replay(&hulse.endpoints(), &differences)?);
        ensure!(
            problems.is_empty(),
            "{} fields differ (fix them, or give the reason in {DIFFERENCES}):\n{}",
            problems.len(),
            problems.join("\n")
        );
        Ok(())
    });
    if !options.write && options.long && !options.short {
        let name = "`hulse pulsar-admin` and `pulsar-client` do what Apache Pulsar's do";
        report.step(name, || tools::compare(workspace));
        report.step("the admin clients get the same results from both", || {
            let hulse = start_hulse(workspace, &tool)?;
            let endpoints = hulse.endpoints();
            admin_clients::compare(workspace, &pulsar, &endpoints)
        });
        compare_schemas(&pulsar, SCHEMA_PAIRS, report);
    }
    Ok(())
}

fn compare_schema_verdicts(
    workspace: &Workspace,
    pulsar: &Endpoints,
    hulse: &Broker,
    pairs: usize,
) -> Result<()> {
    let hulse = hulse.endpoints();
    // A reference that is already running keeps the tenants of earlier runs.
    let tenant = format!("schemas{}", SystemTime::UNIX_EPOCH.elapsed()?.as_secs());
    let mut comparison = schema_verdicts::Comparison::new(&pulsar.web, &hulse.web, &tenant)?;
    comparison.listed(&std::fs::read_to_string(workspace.root.join(SCHEMA_CASES))?)?;
    comparison.generated(pairs)?;
    let (accepted, refused) = (comparison.accepted, comparison.refused);
    println!("both accepted {accepted} generated schema changes and refused {refused}");
    ensure!(
        comparison.problems.is_empty(),
        "{}",
        comparison.problems.join("\n")
    );
    ensure!(
        accepted.min(refused) >= pairs / 5,
        "the generated changes are too one-sided"
    );
    Ok(())
}

/// Starts an empty Hulse with the same configuration as Pulsar.
fn start_hulse(workspace: &Workspace, tool: &Path) -> Result<Broker> {
    let data = workspace.scratch("oracle-hulse")?;
    Broker::start_from(tool, &data, &workspace.root.join("oracle/standalone.conf"))
}

/// The recorded requests with Pulsar's responses.
struct Recordings<'a> {
    /// The `hulse` binary, which publishes the messages that the requests need.
    tool: &'a Path,
    table: Table,
    transcripts: Vec<Transcript>,
}

impl<'a> Recordings<'a> {
    fn read(workspace: &Workspace, tool: &'a Path) -> Result<Recordings<'a>> {
        let read = |file: &str| std::fs::read_to_string(workspace.root.join(file));
        Ok(Recordings {
            tool,
            table: Table::parse(&read(TABLE)?).map_err(|reason| anyhow!("{TABLE}: {reason}"))?,
            transcripts: protocol::parse(&read(TRANSCRIPTS)?)
                .map_err(|reason| anyhow!("{TRANSCRIPTS}: {reason}"))?,
        })
    }

    /// Returns the mismatches that `differences` does not list, and its rows that match none.
    fn replay(&self, broker: &Endpoints, differences: &Differences) -> Result<Vec<String>> {
        let mut matched = BTreeSet::new();
        let mut problems = Vec::new();
        let mut client = AdminClient::new(&broker.web);
        for (number, row) in self.table.rows.iter().enumerate() {
            if row.is_send() {
                publish(self.tool, row, broker)?;
                continue;
            }
            let (name, response) = (row.name(), send_request(&mut client, row)?);
            let found = mismatches(
                (row.status, &row.response),
                (response.status, &response.body),
            );
            for mismatch in differences.unexplained(&name, found, &mut matched) {
                let line = number + 2;
                problems.push(format!("line {line}: {name} {}: {mismatch}", row.body));
            }
        }
        for transcript in &self.transcripts {
            for (name, found) in transcript.compare(broker.binary(), &broker.web)? {
                let left = differences.unexplained(&name, found, &mut matched);
                problems.extend(left.iter().map(|mismatch| format!("{name}: {mismatch}")));
            }
        }
        for difference in differences.stale(&matched) {
            problems.push(format!(
                "{DIFFERENCES} lists a difference that no longer exists: {} {}",
                difference.call, difference.field
            ));
        }
        println!(
            "{} table rows and {} transcripts replayed on {}; {} known differences",
            self.table.rows.len(),
            self.transcripts.len(),
            broker.url,
            differences.all.len()
        );
        Ok(problems)
    }

    /// Replaces the recorded responses with Pulsar's.
    fn record(&mut self, workspace: &Workspace, pulsar: &Endpoints) -> Result<()> {
        let mut client = AdminClient::new(&pulsar.web);
        for row in &mut self.table.rows {
            if row.is_send() {
                publish(self.tool, row, pulsar)?;
                continue;
            }
            let response = send_request(&mut client, row)?;
            row.status = response.status;
            row.response = normalize(&response.body);
        }
        std::fs::write(workspace.root.join(TABLE), self.table.to_text())?;
        for transcript in &mut self.transcripts {
            transcript.record(pulsar.binary(), &pulsar.web)?;
        }
        let text = protocol::to_text(&self.transcripts);
        std::fs::write(workspace.root.join(TRANSCRIPTS), text)?;
        println!("recorded Pulsar's responses in {TABLE} and {TRANSCRIPTS}");
        Ok(())
    }
}

/// Publishes with `hulse produce`, which works with both brokers.
fn publish(tool: &Path, row: &Row, broker: &Endpoints) -> Result<()> {
    let mut command = Command::new(tool);
    command
        .args(row.produce_arguments())
        .args(["--url", &broker.url]);
    run_checked(&mut command, SHORT_TIMEOUT).map(drop)
}

fn send_request(client: &mut AdminClient, row: &Row) -> Result<Response> {
    client
        .send(row)
        .with_context(|| format!("no response to {}", row.name()))
}
