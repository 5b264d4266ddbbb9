//! The commands in `guests/java-tools/admin-5.tsv` with the current release of `pulsar-admin`.

use super::Missing;
use crate::support::broker::RestartableBroker;
use crate::support::java::FAST_START;
use crate::support::pulsar::fetch_current;
use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_captured};
use xtask::workspace::Workspace;

const SCHEMA: &str = r#"{"type": "STRING", "schema": "", "properties": {"owner": "shop"}}"#;

/// Fails unless each command has its expected outcome and output.
pub fn run(workspace: &Workspace) -> Result<()> {
    let (java, jars) = fetch_current(workspace).context(Missing("Pulsar 5"))?;
    let broker = RestartableBroker::start(workspace, "ecosystem/admin-5", &[])?;
    let (endpoints, guest) = (broker.endpoints(), workspace.root.join("guests/java-tools"));
    let table = std::fs::read_to_string(guest.join("admin-5.tsv"))?;
    let rows = table.lines().filter(|line| !line.starts_with('#'));
    let (commands, expected): (Vec<_>, Vec<_>) = rows
        .map(|row| row.split_once('\t').unwrap_or((row, "")))
        .unzip();
    let directory = workspace.scratch("ecosystem/admin-5/input")?;
    std::fs::write(directory.join("commands"), commands.join("\n"))?;
    std::fs::write(directory.join("SCHEMA"), SCHEMA)?;
    let mut tools = Command::new(java);
    tools.args(FAST_START).args(["-cp", &jars]);
    tools.arg(guest.join("src/Tools.java")).arg("commands");
    tools.args([format!("http://{}", endpoints.web), endpoints.url]);
    let outcome = run_captured(tools.current_dir(directory), LONG_TIMEOUT)?;
    ensure!(outcome.success, "{}", outcome.errors);

    let lines = outcome.output.lines();
    let mut results = lines.filter_map(|it| it.strip_prefix("result ")?.split_once(' '));
    let mut wrong = Vec::new();
    for (command, expected) in commands.iter().zip(expected) {
        let (succeeded, output) = results.next().context("a result is missing")?;
        let output = String::from_utf8(BASE64_STANDARD.decode(output)?)?;
        let output = Vec::from_iter(output.split_whitespace()).join(" ");
        let is_right = match expected.strip_prefix("fails: ") {
            Some(reason) => succeeded == "false" && outcome.errors.contains(reason),
            None => succeeded == "true" && expected.split('\t').all(|it| output.contains(it)),
        };
        if !is_right {
            wrong.push(format!(
                "{command}: expected {expected:?}; succeeded: {succeeded}, output: {output}"
            ));
        }
    }
    ensure!(wrong.is_empty(), "{}\n{}", wrong.join("\n"), outcome.errors);
    println!("{} commands", commands.len());
    Ok(())
}
