//! Generates the compatibility matrix in docs/reference/clients.md from the output of the client tests.

use crate::stages::ecosystem;
use crate::support::pulsar::CURRENT;
use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use xtask::client_setup::{CLIENTS, JAVA_VERSION};
use xtask::workspace::Workspace;

#[cfg(test)]
mod tests;

/// The matrix rows and their scenarios. Every client must run each scenario or report it as a gap.
pub const ROWS: [(&str, &str); 30] = [
    ("Exclusive subscriptions", "exclusive"),
    ("Shared subscriptions", "shared"),
    (
        "Key_Shared subscriptions with consumer churn",
        "key_shared_churn",
    ),
    ("Failover subscriptions", "failover"),
    ("Producer access modes", "access_modes"),
    ("Readers", "readers"),
    ("Seek by id and by time", "seek"),
    ("Seek to a chunked message", "seek_chunks"),
    ("Seek with acknowledgements in flight", "seek_races_acks"),
    ("Partitions, routing by key", "partitions_by_key"),
    ("Pattern subscriptions", "pattern"),
    ("Batch receive", "batch_receive"),
    ("Cumulative acknowledgement", "cumulative"),
    ("Batch index acknowledgement", "batches_and_partial_acks"),
    (
        "Broker-side dead-letter topic",
        "dead_letters_of_subscription",
    ),
    ("Client-side dead-letter topic", "dead_letters"),
    ("Client-side retry topic", "retry_topic"),
    ("Delayed messages", "delayed"),
    ("Zero-size receiver queue", "zero_queue"),
    ("Last message id", "last_message_id"),
    ("Chunking", "chunks"),
    ("Encryption", "encryption"),
    ("Schemas", "schemas"),
    ("1 000 producers on one connection", "thousand_producers"),
    ("Broker restart under load", "kill_with_resend"),
    ("Deduplication after a producer crash", "producer_crash"),
    ("Non-persistent topics", "non_persistent"),
    ("Interoperation with clients in other languages", "together"),
    ("Table views", "table_view"),
    ("Compacted topics", "compaction"),
];

/// Incompatibilities found by the `together` scenario, which runs only the working combinations.
const BETWEEN_LANGUAGES: &str = "
## Between languages

Clients do not read everything that others compress, whatever broker is between them. LZ4 and ZSTD are safe among those above.
The `pulsar` crate writes SNAPPY in frames, which the others throw away as damaged, and reads no ZLIB stream without an end, as the
Java client writes it. `hulse consume` reads all of them.
";

/// What the `transactions` stage shows.
const TRANSACTIONS: &str = "
## Transactions

Of these clients, only Java and Go have [transactions](../use/transactions.md). `cargo xtask test transactions` runs
[their scenarios](../../guests/transactions/README.md).

| Client | What to know |
| --- | --- |
| Java | A plain message can share a batch with a transactional one, and then shares its outcome. Use a producer for each kind. On a partitioned topic, a cumulative ack ignores its transaction; acknowledge individually. |
| Go, sends | Set `DisableBatching`. A batch belongs to the transaction of its first message, and later plain batches still name that transaction. They join it while it is open and are refused after an abort; every later send of that producer then times out. |
| Go, acks | There are no cumulative acks in a transaction. Set `EnableBatchIndexAcknowledgment`, or a whole batch belongs to the transaction of its last ack. After an abort, do not acknowledge messages that were received before it: the client repeats the aborted acks of their batch. |
| Flink 1.20.5, connector 4.1.0-1.18 | A failed job can leave a transaction open, which holds its topic back for `pulsar.sink.transactionTimeoutMillis` (3 hours) unless an admin aborts it. An outage longer than that loses the last checkpoint's messages. |
";

/// Results by client and scenario.
#[derive(Default)]
pub struct ScenarioResults(BTreeMap<(&'static str, String), ScenarioResult>);

enum ScenarioResult {
    Ok,
    Unsupported(String),
    Failed,
}

impl ScenarioResults {
    /// Parses one client's output.
    pub fn add_output(&mut self, client: &'static str, output: &str) {
        for line in output.lines() {
            let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
            let (name, reason) = rest.split_once(": ").unwrap_or((rest, ""));
            let result = match word {
                "ok" => ScenarioResult::Ok,
                "gap" => ScenarioResult::Unsupported(reason.to_owned()),
                "FAILED" => ScenarioResult::Failed,
                _ => continue,
            };
            self.0.insert((client, name.to_owned()), result);
        }
    }

    fn get(&self, client: &'static str, scenario: &str) -> Option<&ScenarioResult> {
        self.0.get(&(client, scenario.to_owned()))
    }
}

/// Checks the page against the results, or rewrites it if `write` is set.
pub fn check(workspace: &Workspace, mut results: ScenarioResults, write: bool) -> Result<()> {
    let titles = CLIENTS.map(|client| Ok((client, title(workspace, client)?)));
    let mut titles: Vec<(&str, String)> = titles.into_iter().collect::<Result<_>>()?;
    // The `ecosystem` stage fails unless this client passes every row.
    titles.push(("java-5", format!("[Java {CURRENT}](#ecosystem)")));
    for (_, scenario) in ROWS {
        results.add_output("java-5", &format!("ok {scenario}"));
    }
    let generated = text(&titles, &results)? + &crate::stages::check_client::section(workspace)?;
    let path = workspace.root.join("docs/reference/clients.md");
    if write {
        return std::fs::write(&path, generated)
            .with_context(|| format!("{} cannot be written", path.display()));
    }
    let current = std::fs::read_to_string(&path).unwrap_or_default();
    if current != generated {
        bail!(
            "the page is out of date; 'cargo xtask test guests --write' regenerates it as:\n{generated}"
        );
    }
    Ok(())
}

fn text(titles: &[(&'static str, String)], results: &ScenarioResults) -> Result<String> {
    let mut out = String::from(
        "# Clients\n\nTest results of unmodified Pulsar clients against Hulse. `cargo xtask \
         test guests --write` generates this page by running\nevery scenario in `guests/`; every test \
         run repeats them and compares. A gap is a feature that the client itself\nlacks, with \
         Apache Pulsar too.\n\n| |",
    );
    for (_, title) in titles {
        write!(out, " {title} |")?;
    }
    out.push_str("\n| --- |");
    out.push_str(&" --- |".repeat(titles.len()));
    out.push('\n');
    let mut notes: Vec<String> = Vec::new();
    for (what, scenario) in ROWS {
        write!(out, "| {what} |")?;
        for (client, _) in titles {
            let cell = match results.get(client, scenario) {
                Some(ScenarioResult::Ok) => "yes".to_owned(),
                Some(ScenarioResult::Failed) => "**fails**".to_owned(),
                Some(ScenarioResult::Unsupported(reason)) => {
                    let note = notes.iter().position(|known| known == reason);
                    let note = note.unwrap_or_else(|| {
                        notes.push(reason.clone());
                        notes.len() - 1
                    });
                    format!("gap ({})", note + 1)
                }
                None => bail!("{client} reported neither a result nor a gap for '{scenario}'"),
            };
            write!(out, " {cell} |")?;
        }
        out.push('\n');
    }
    out.push_str("\n## Gaps\n\n");
    for (at, note) in notes.iter().enumerate() {
        writeln!(out, "{}. {note}", at + 1)?;
    }
    out.push_str(&ecosystem::section());
    out.push_str(BETWEEN_LANGUAGES);
    out.push_str(TRANSACTIONS);
    out.push_str("\n## Other passing scenarios\n\n");
    for (client, title) in titles {
        let others: BTreeSet<&str> = results
            .0
            .iter()
            .filter(|((owner, _), result)| owner == client && matches!(result, ScenarioResult::Ok))
            .map(|((_, name), _)| name.as_str())
            .filter(|name| !ROWS.iter().any(|(_, row)| row == name))
            .collect();
        let others: Vec<String> = others.iter().map(|name| format!("`{name}`")).collect();
        if !others.is_empty() {
            writeln!(out, "- {title}: {}", others.join(", "))?;
        }
    }
    Ok(out)
}

/// A client's column title. The newest Python client has no version, so that its releases do not
/// change the page.
pub fn title(workspace: &Workspace, client: &str) -> Result<String> {
    let version = |file: &str, before: &str| -> Result<String> {
        let path = workspace.root.join(file);
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("{} cannot be read", path.display()))?;
        let rest = text.split(before).nth(1).unwrap_or_default();
        let version: String = rest
            .chars()
            .take_while(|character| character.is_ascii_digit() || *character == '.')
            .collect();
        ensure!(!version.is_empty(), "no client version found in {file}");
        Ok(version)
    };
    Ok(match client {
        "java" => format!("Java {JAVA_VERSION}"),
        "go" => {
            let file = "guests/go/go.mod";
            format!("Go {}", version(file, "pulsar-client-go v")?)
        }
        "rust" => {
            let file = "guests/rust/Cargo.lock";
            format!("Rust {}", version(file, "name = \"pulsar\"\nversion = \"")?)
        }
        "node" => {
            let (file, before) = (
                "guests/node/package-lock.json",
                "\"node_modules/pulsar-flex\": {\n      \"version\": \"",
            );
            format!("Node pulsar-flex {}", version(file, before)?)
        }
        "python-new" => "Python, newest".to_owned(),
        _ => client.replace("python-", "Python "),
    })
}
