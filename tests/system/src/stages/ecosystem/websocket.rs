//! Pulsar's two WebSocket tools and a page in Chromium, on Hulse and on Apache Pulsar 5.

use super::Missing;
use crate::support::admin::call_v2;
use crate::support::broker::RestartableBroker;
use crate::support::eventually;
use crate::support::pulsar::{Endpoints, Pulsar, fetch_current};
use anyhow::{Context, Result, ensure};
use xtask::console;
use xtask::run::{LONG_TIMEOUT, is_installed, run_checked};
use xtask::workspace::Workspace;

/// Expects the same results from both brokers.
pub fn run(workspace: &Workspace) -> Result<()> {
    fetch_current(workspace).context(Missing("Pulsar 5"))?;
    for program in ["node", "npm", "chromium"] {
        is_installed(program)
            .then_some(())
            .context(Missing(program))?;
    }
    let pulsar = Pulsar::start_current(workspace, &[])?;
    let hulse = RestartableBroker::start(workspace, "ecosystem/websocket", &[])?;
    run_tools(&pulsar, &hulse.endpoints()).context("Hulse")?;
    run_tools(&pulsar, &pulsar.endpoints()).context("Apache Pulsar")?;
    let mut node = console::command(workspace, "node")?;
    node.env("HULSE", workspace.hulse()?);
    node.env("REFERENCE", format!("http://{}", pulsar.web));
    console::run_script(node.args(["--test-reporter=spec", "test/websocket.js"]))
}

fn run_tools(pulsar: &Pulsar, broker: &Endpoints) -> Result<()> {
    let path = "persistent/public/default/tools";
    call_v2(broker, "PUT", path, "")?;
    call_v2(broker, "PUT", &format!("{path}/subscription/s"), "")?;
    let url = format!("ws://{}/", broker.web);
    let perf = format!("websocket-producer -u {url} -r 1000 -m 500");
    // The tool prints whole frames.
    let both = ["Zmlyc3Q=", "c2Vjb25k"];
    for (tool, arguments, printed, backlog) in [
        ("client", "produce -m first,second", &[][..], 2),
        ("client", "read -m earliest -n 2", &both, 2),
        ("client", "consume -s s -n 2", &both, 0),
        ("perf", &perf, &[], 500),
    ] {
        let mut command = pulsar.tool(tool, &url, &broker.web);
        command.args(arguments.split(' '));
        let output = run_checked(
            command.arg("persistent://public/default/tools"),
            LONG_TIMEOUT,
        )?;
        ensure!(
            printed.iter().all(|it| output.contains(it)),
            "{arguments}: {output}"
        );
        eventually(|| {
            let stats = call_v2(broker, "GET", &format!("{path}/stats"), "")?;
            let found = &stats["subscriptions"]["s"]["msgBacklog"];
            ensure!(found == backlog, "{arguments}: the backlog is {found}");
            Ok(())
        })?;
    }
    Ok(())
}
