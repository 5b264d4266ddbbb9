//! Runs the commands in `guests/java-tools` with Apache Pulsar's `pulsar-admin` and `pulsar-client` on
//! one broker, and with Hulse's on another. Each must succeed or fail on both, with the same output.

use crate::support::broker::Broker;
use crate::support::java::{FAST_START, compile};
use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use std::process::Command;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, run_captured, run_checked};
use xtask::workspace::Workspace;

const SCHEMA: &str =
    r#"{"type": "AVRO", "schema": "{\"type\": \"int\"}", "properties": {"a": "b"}}"#;

pub fn compare(workspace: &Workspace) -> Result<()> {
    let (hulse, scratch) = (workspace.hulse()?, workspace.scratch("pulsar-tools")?);
    let [theirs, ours] = ["a", "b"].map(|name| Broker::start(&hulse, &scratch.join(name)));
    let (theirs, ours) = (theirs?, ours?);
    let commands = workspace.root.join("guests/java-tools/commands.txt");
    std::fs::write(scratch.join("SCHEMA"), SCHEMA)?;
    let jars = format!("{}/*", prepare::pulsar_jars(workspace)?.display());
    let mut java = Command::new("java");
    java.args(FAST_START)
        .arg("-cp")
        .arg(compile(workspace, "java-tools", &jars)?);
    java.arg("Tools")
        .arg(&commands)
        .args([&theirs.http, &theirs.url]);
    let results = run_checked(java.current_dir(&scratch), LONG_TIMEOUT)?;
    let mut results = results.lines().filter_map(|it| it.strip_prefix("result "));
    let mut differences = Vec::new();
    for line in std::fs::read_to_string(commands)?.lines() {
        let result = results.next().and_then(|it| it.split_once(' '));
        let (succeeded, expected) = result.with_context(|| format!("no result for {line}"))?;
        let expected = String::from_utf8(BASE64_STANDARD.decode(expected)?)?;
        let (tool, words) = line.split_once(' ').unwrap_or_default();
        let mut command = Command::new(&hulse);
        command
            .current_dir(&scratch)
            .env_remove("PULSAR_CLIENT_CONF");
        match tool {
            "pulsar-admin" => command.args([tool, "--admin-url", &ours.http]),
            _ => command.args([tool, "--url", &ours.url]),
        };
        let found = run_captured(command.args(words.split(' ')), LONG_TIMEOUT)?;
        if found.success.to_string() != succeeded
            || found.success && !is_same(line, &expected, &found.output)
        {
            let (output, errors) = (found.output, found.errors);
            differences.push(format!(
                "{line}: {succeeded}\n{expected}Hulse's:\n{output}{errors}"
            ));
        }
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    let policies = [&theirs, &ours]
        .map(|it| crate::support::admin::get(&it.http, "/admin/v2/namespaces/t/n").ok());
    let [expected, found] = policies.map(|it| it.and_then(|it| it.1.parse::<Value>().ok()));
    ensure!(
        expected.is_some() && expected == found,
        "stored: {expected:?}, but by Hulse's: {found:?}"
    );
    Ok(())
}

/// Java adds fields with defaults to JSON, logs its count of messages, and lists topics in the order of
/// a hash set. Times and ledger ids differ between two brokers.
fn is_same(line: &str, expected: &str, found: &str) -> bool {
    if let (Ok(expected), Ok(found)) = (expected.parse(), found.parse()) {
        return covers(&expected, &found);
    }
    let lines = |text: &str| {
        let lines = text
            .lines()
            .filter(|it| !it.contains("messages successfully"));
        let without = |it: &str, from: &str, to: &str| {
            let (before, rest) = it.split_once(from)?;
            Some(format!("{before}{from}{to}{}", rest.split_once(to)?.1))
        };
        let mut lines = Vec::from_iter(lines.map(|it| {
            (without(it, "publishTime:[", "]").or_else(|| without(it, "terminated at ", ":")))
                .unwrap_or_else(|| it.to_owned())
        }));
        if line.starts_with("pulsar-admin topics list ") {
            lines.sort();
        }
        lines
    };
    lines(expected) == lines(found)
}

/// Whether the two have fields in common, and those are equal.
fn covers(expected: &Value, found: &Value) -> bool {
    let (Some(expected), Some(found)) = (expected.as_object(), found.as_object()) else {
        return expected == found
            || expected
                .as_f64()
                .is_some_and(|it| Some(it) == found.as_f64());
    };
    let is_varying =
        |name: &str| name.to_lowercase().contains("timestamp") || name == "ownerBroker";
    let common = Vec::from_iter(expected.keys().filter(|it| found.contains_key(*it)));
    common.is_empty() == expected.is_empty()
        && common
            .iter()
            .all(|it| is_varying(it) || covers(&expected[*it], &found[*it]))
}
