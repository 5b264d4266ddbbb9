//! `cargo xtask oracle`: sends the same requests to Apache Pulsar 4.0.8 and Hulse. Pulsar must
//! match the recorded responses. Hulse must too, except for the differences listed in
//! `docs/differences.md`.
//!
//! The script in `oracle/` fetches Pulsar's jars with Maven once. They are only a reference and are
//! not part of the product.

use crate::broker::Broker;
use crate::pulsar::{self, Pulsar};
use crate::report::Report;
use crate::run::run_checked;
use crate::simulator;
use crate::workspace::Workspace;
use anyhow::{Context, Result, anyhow, ensure};
use hulse_admin_compare::protocol::{self, Transcript};
use hulse_admin_compare::{
    AdminClient, Differences, Mismatch, Response, Row, Table, mismatches, normalize,
};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Admin requests with Pulsar's responses.
const TABLE: &str = "app/hulse/tests/data/admin-of-pulsar-4.0.8.tsv";

/// Protocol transcripts with Pulsar's responses.
const TRANSCRIPTS: &str = "conversations/oracle/pulsar-4.0.8.txt";

/// The list of known differences.
const DIFFERENCES: &str = "docs/differences.md";

/// Timeout of a `hulse` command.
const SHORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Compares both brokers with the recordings. With `write`, records Pulsar's responses instead.
pub fn run(
    workspace: &Workspace,
    hulse: Option<PathBuf>,
    write: bool,
    report: &mut Report,
) -> Result<()> {
    if !pulsar::can_run("oracle", report) {
        return Ok(());
    }
    let tool = match hulse {
        Some(program) => program,
        None => {
            simulator::build(workspace)?;
            workspace.release("hulse")
        }
    };
    report.step("Hulse's responses match Apache Pulsar's", || {
        let pulsar = Pulsar::start(workspace, &[])?;
        let data = workspace.scratch("oracle-hulse")?;
        // Use the same configuration as Pulsar.
        let hulse =
            Broker::start_from(&tool, &data, &workspace.root.join("oracle/standalone.conf"))?;
        let table = workspace.root.join(TABLE);
        let text = std::fs::read_to_string(&table)?;
        let mut rows = Table::parse(&text).map_err(|reason| anyhow!("{TABLE}: {reason}"))?;
        let brokers = BrokerPair {
            tool,
            urls: [pulsar.url.clone(), hulse.url.clone()],
            webs: [pulsar.web.clone(), http_address(&hulse.http)],
        };
        let transcript_path = workspace.root.join(TRANSCRIPTS);
        let mut transcripts = protocol::parse(&std::fs::read_to_string(&transcript_path)?)
            .map_err(|reason| anyhow!("{TRANSCRIPTS}: {reason}"))?;
        if write {
            brokers.record(&mut rows)?;
            std::fs::write(&table, rows.to_text())?;
            for transcript in &mut transcripts {
                transcript.record(&brokers.binary(0), &brokers.webs[0])?;
            }
            std::fs::write(&transcript_path, protocol::to_text(&transcripts))?;
            println!("recorded Pulsar's responses in {TABLE} and {TRANSCRIPTS}");
            return Ok(());
        }
        let page = std::fs::read_to_string(workspace.root.join(DIFFERENCES))?;
        let differences =
            Differences::parse(&page).map_err(|reason| anyhow!("{DIFFERENCES}: {reason}"))?;
        let calls = brokers.compare_admin(&rows, &differences.clone().for_http())?;
        let transcripts =
            brokers.compare_transcripts(&transcripts, &differences.for_transcripts())?;
        let problems: Vec<String> = calls.into_iter().chain(transcripts).collect();
        ensure!(
            problems.is_empty(),
            "{} fields differ (fix them, or give the reason in {DIFFERENCES}):\n{}",
            problems.len(),
            problems.join("\n")
        );
        Ok(())
    });
    Ok(())
}

fn http_address(url: &str) -> String {
    url.trim_start_matches("http://").to_owned()
}

/// The two brokers. Index 0 is Pulsar and 1 is Hulse.
struct BrokerPair {
    tool: PathBuf,
    urls: [String; 2],
    webs: [String; 2],
}

impl BrokerPair {
    fn compare_admin(&self, table: &Table, differences: &Differences) -> Result<Vec<String>> {
        let mut matched = BTreeSet::new();
        let mut problems = Vec::new();
        let mut clients = [
            AdminClient::new(&self.webs[0]),
            AdminClient::new(&self.webs[1]),
        ];
        let mut count = 0;
        for (number, row) in table.rows.iter().enumerate() {
            if row.is_send() {
                self.send(row, &self.urls)?;
                continue;
            }
            count += 1;
            let [pulsar, hulse] = &mut clients;
            let found = row_mismatches(row, &send_request(pulsar, row)?);
            let line = number + 2;
            for mismatch in found {
                problems.push(format!(
                    "line {line}: Pulsar itself: {}",
                    format_row_mismatch(row, &mismatch)
                ));
            }
            let found = row_mismatches(row, &send_request(hulse, row)?);
            for mismatch in differences.unexplained(&row.name(), found, &mut matched) {
                problems.push(format!(
                    "line {line}: {}",
                    format_row_mismatch(row, &mismatch)
                ));
            }
        }
        for difference in differences.stale(&matched) {
            problems.push(format!(
                "{DIFFERENCES} lists a difference that no longer exists: {} {}",
                difference.call, difference.field
            ));
        }
        println!(
            "{count} requests sent to both brokers; {} known differences",
            differences.all.len()
        );
        Ok(problems)
    }

    /// Replays the transcripts against both brokers.
    fn compare_transcripts(
        &self,
        transcripts: &[Transcript],
        differences: &Differences,
    ) -> Result<Vec<String>> {
        let mut matched = BTreeSet::new();
        let mut problems = Vec::new();
        let mut count = 0;
        for transcript in transcripts {
            for (name, found) in transcript.compare(&self.binary(0), &self.webs[0])? {
                problems.extend(
                    found
                        .iter()
                        .map(|mismatch| format_step_mismatch(&name, "Pulsar itself: ", mismatch)),
                );
            }
            for (name, found) in transcript.compare(&self.binary(1), &self.webs[1])? {
                count += 1;
                let left = differences.unexplained(&name, found, &mut matched);
                problems.extend(
                    left.iter()
                        .map(|mismatch| format_step_mismatch(&name, "", mismatch)),
                );
            }
        }
        for difference in differences.stale(&matched) {
            problems.push(format!(
                "{DIFFERENCES} lists a difference that no longer exists: {} {}",
                difference.call, difference.field
            ));
        }
        println!(
            "{count} commands sent to both brokers in {} transcripts",
            transcripts.len()
        );
        Ok(problems)
    }

    /// The binary protocol address of a broker.
    fn binary(&self, index: usize) -> String {
        let url = self.urls.get(index).map_or("", String::as_str);
        url.trim_start_matches("pulsar://").to_owned()
    }

    /// Stores Pulsar's responses in the table.
    fn record(&self, table: &mut Table) -> Result<()> {
        let mut pulsar = AdminClient::new(&self.webs[0]);
        for row in &mut table.rows {
            if row.is_send() {
                self.send(row, &self.urls[..1])?;
                continue;
            }
            let response = send_request(&mut pulsar, row)?;
            row.status = response.status;
            row.response = normalize(&response.body);
        }
        Ok(())
    }

    /// Publishes with `hulse produce`, which works with both brokers.
    fn send(&self, row: &Row, urls: &[String]) -> Result<()> {
        for url in urls {
            let mut command = Command::new(&self.tool);
            command.args(["produce", &row.path, "--url", url]);
            for message in row.messages() {
                command.args(["-m", message]);
            }
            run_checked(&mut command, SHORT_TIMEOUT)?;
        }
        Ok(())
    }
}

fn send_request(client: &mut AdminClient, row: &Row) -> Result<Response> {
    client
        .send(row)
        .with_context(|| format!("no response to {}", row.name()))
}

fn row_mismatches(row: &Row, response: &Response) -> Vec<Mismatch> {
    mismatches(
        (row.status, &row.response),
        (response.status, &response.body),
    )
}

fn format_step_mismatch(name: &str, prefix: &str, mismatch: &Mismatch) -> String {
    format!(
        "{prefix}{name}: {} is {}, not {}",
        mismatch.field, mismatch.found, mismatch.expected
    )
}

fn format_row_mismatch(row: &Row, mismatch: &Mismatch) -> String {
    format!(
        "{} {}: {} is {}, not {}",
        row.name(),
        row.body,
        mismatch.field,
        mismatch.found,
        mismatch.expected
    )
}
