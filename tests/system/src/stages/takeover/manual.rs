//! Runs every command of the manual's page, in its order, under Java clients that are never restarted.

use super::Stop;
use super::servers::Servers;
use crate::stages::cluster::faults;
use crate::support::cluster::service_url;
use crate::support::{eventually, java};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Server, free_port};
use std::collections::VecDeque;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};

const PAGE: &str = "docs/operate/takeover.md";

/// The lines of the page's shell blocks that have not run yet.
struct Page(VecDeque<String>);

impl Page {
    /// The next line, which must start with these words.
    fn next(&mut self, start: &str) -> Result<String> {
        let line = self.0.pop_front().unwrap_or_default();
        ensure!(
            line.starts_with(start),
            "expected '{start}' in {PAGE}, but found '{line}'"
        );
        Ok(line)
    }
}

/// A line as a command, in the directory with the configuration files.
fn shell(servers: &Servers<'_>, line: &str) -> Result<Command> {
    let programs = servers
        .workspace
        .hulse()?
        .parent()
        .context("no directory")?
        .to_owned();
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("cd \"$0\" && exec {line}")])
        .arg(&servers.directory);
    command.env(
        "PATH",
        format!("{}:{}", programs.display(), std::env::var("PATH")?),
    );
    Ok(command)
}

fn run(servers: &Servers<'_>, line: &str) -> Result<String> {
    let output = run_checked(&mut shell(servers, line)?, LONG_TIMEOUT)?;
    println!("$ {line}\n{output}");
    Ok(output)
}

pub fn follow(servers: &mut Servers<'_>) -> Result<()> {
    let text = std::fs::read_to_string(servers.workspace.root.join(PAGE))?;
    let blocks = text
        .split("```sh\n")
        .skip(1)
        .filter_map(|it| Some(it.split_once("```")?.0));
    let mut page = Page(
        blocks
            .flat_map(|it| it.trim().lines())
            .map(|it| it.trim().to_owned())
            .collect(),
    );

    servers
        .settings
        .push("managedLedgerMaxEntriesPerLedger=500".to_owned());
    servers.start_apache(["NONE"; 2])?;
    let broker = servers.broker.as_slice();
    let mut clients = faults::start_load_on(
        &broker[0],
        &service_url(broker),
        &java::build(servers.workspace)?,
    )?;
    run(servers, &page.next("hulse takeover check")?)?;
    clients.request("surge")?;
    servers.stop_broker(Stop::Clean)?;
    run(servers, &page.next("hulse takeover run")?)?;
    servers.start_hulse_with(shell(servers, &page.next("hulse broker")?)?)?;
    println!("on Hulse's broker: {}", clients.request("check")?);
    run(servers, &page.next("hulse takeover finish")?)?;

    let (start, decommission) = (
        page.next("hulse bookie")?,
        page.next("hulse cluster decommission")?,
    );
    for index in 0..servers.bookies.len() {
        let port = free_port()?;
        let settings = format!(
            "bookiePort={port}\nmetadataServiceUri={}\nhulse.bindAddress=127.0.0.1\nadvertisedAddress=127.0.0.1\n\
             ledgerDirectories=bookie-{index}\nhulse.segmentSizeMb=1\ndiskUsageThreshold=0.999\nenableStatistics=false\n\
             openLedgerRereplicationGracePeriod=2000\n",
            servers.metadata.ledgers_uri()
        );
        std::fs::write(servers.directory.join("bookkeeper.conf"), settings)?;
        let mut bookie = Server::of_command(shell(servers, &start)?, format!("127.0.0.1:{port}"))?;
        bookie.wait_for_output("hulse is ready")?;
        clients.request("surge")?;
        let mut old = std::mem::replace(&mut servers.bookies[index], bookie);
        old.terminate()?;
        let mut command = shell(servers, &decommission)?;
        command.env("OLD_BOOKIE", old.address());
        println!(
            "{}",
            eventually(|| run_checked(&mut command, LONG_TIMEOUT))?
        );
        println!("{}", clients.request("check")?);
    }
    run(servers, &page.next("hulse cluster check")?)?;

    clients.request("surge")?;
    servers.stop_broker(Stop::Clean)?;
    run(servers, &page.next("hulse takeover hand-back")?)?;
    servers.start_apache(["NONE"; 2])?;
    println!("on Apache's broker again: {}", clients.request("finish")?);
    run(servers, &page.next("hulse takeover finish")?)?;
    ensure!(page.0.is_empty(), "{PAGE} has more commands: {:?}", page.0);
    Ok(())
}
