//! Verifies on the real binary that each receipt is sent after the fsync that covers it, and
//! that the broker survives a failed fsync.
//!
//! A client publishes one message at a time while strace records the broker's segment writes, syncs
//! and socket writes. A complete `fdatasync` of the segment must lie between an entry's write and
//! its receipt.

use crate::support::broker::{Broker, on_free_ports};
use anyhow::{Context, Result, bail, ensure};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use xtask::report::Report;
use xtask::run::{is_installed, run_checked};
use xtask::workspace::Workspace;

const MESSAGES: usize = 30;

/// Runs both strace checks.
pub fn run(workspace: &Workspace, report: &mut Report) -> Result<()> {
    if !is_installed("strace") {
        report.skip("strace", "strace is not on the PATH");
        return Ok(());
    }
    report.step("each receipt after its sync (strace)", || {
        check_receipt_order(workspace)
    });
    report.step("a failed sync loses no message (strace)", || {
        survives_failed_sync(workspace)
    });
    Ok(())
}

fn check_receipt_order(workspace: &Workspace) -> Result<()> {
    let folder = workspace.scratch("strace")?;
    let trace = folder.join("trace");
    let mut command = Command::new("strace");
    command.args([
        "-f",
        "-y",
        "-ttt",
        // A receipt can follow other responses in one write.
        "-s",
        "1024",
        "-e",
        "trace=pwrite64,pwritev,pwritev2,fdatasync,fsync,write,writev,sendto,sendmsg",
    ]);
    let broker = start_under(workspace, &mut command, &folder)?;
    publish(workspace, &broker)?;
    broker.stop()?;
    let text = std::fs::read_to_string(&trace).context("strace wrote no trace")?;
    let receipts = check_trace(&text)?;
    if receipts < MESSAGES {
        bail!("only {receipts} receipts were seen in the trace, {MESSAGES} were sent");
    }
    println!("{receipts} receipts, each after the fdatasync of its entry");
    Ok(())
}

/// Injects EIO into one sync of the first segment. The broker must keep running and have every
/// message exactly once after a restart.
fn survives_failed_sync(workspace: &Workspace) -> Result<()> {
    let folder = workspace.scratch("strace-failed-sync")?;
    let (hulse, data) = (workspace.hulse()?, folder.join("data"));
    let first = data.join("log/segments/0000000000000001.seg");
    let mut command = Command::new("strace");
    command.args([
        "-f",
        "-e",
        "trace=fdatasync,fsync",
        "-e",
        "inject=fdatasync,fsync:error=EIO:when=1",
    ]);
    command.arg("-P").arg(&first);
    let broker = start_under(workspace, &mut command, &folder)?;
    publish(workspace, &broker)?;
    broker.stop()?;
    let trace = std::fs::read_to_string(folder.join("trace"))?;
    ensure!(trace.contains("INJECTED"), "no sync has failed:\n{trace}");
    let log = std::fs::read_to_string(folder.join("said"))?;
    ensure!(
        log.contains("1.seg is poisoned") && log.contains("written to a new file"),
        "the broker did not log the recovery:\n{log}"
    );
    let broker = Broker::start(&hulse, &data)?;
    let mut consume = Command::new(&hulse);
    consume.args(["consume", "strace", "-s", "s", "-p", "earliest"]);
    consume.args(["-n", &MESSAGES.to_string(), "--url", &broker.url]);
    let received = run_checked(&mut consume, Duration::from_secs(20))?;
    let sent = (0..MESSAGES).map(|at| format!("message {at}"));
    ensure!(
        received.lines().eq(sent),
        "received messages differ from those sent:\n{received}"
    );
    broker.stop()
}

/// Starts a broker under the strace `command`, with its trace and data in `folder`.
fn start_under(workspace: &Workspace, command: &mut Command, folder: &Path) -> Result<Broker> {
    let hulse = on_free_ports(&workspace.hulse()?, &folder.join("data"));
    command.arg("-o").arg(folder.join("trace"));
    command.arg(hulse.get_program()).args(hulse.get_args());
    Broker::start_under(command, &folder.join("said"))
}

/// Publishes one message at a time.
fn publish(workspace: &Workspace, broker: &Broker) -> Result<()> {
    for at in 0..MESSAGES {
        let mut produce = Command::new(workspace.hulse()?);
        produce.args([
            "produce",
            "strace",
            "-m",
            &format!("message {at}"),
            "--url",
            &broker.url,
        ]);
        run_checked(&mut produce, Duration::from_secs(20))?;
    }
    Ok(())
}

/// The start of a SEND_RECEIPT in strace output: command type 7 and the protobuf tag of its body.
const RECEIPT: &str = r"\10\7:";

/// Counts the receipts in a trace. Fails unless each follows a completed sync that began after the
/// last entry write.
fn check_trace(trace: &str) -> Result<usize> {
    let mut unsynced: Option<&str> = None;
    // Threads in a sync, and whether it covers what was written.
    let mut syncing: Vec<(&str, bool)> = Vec::new();
    let mut receipts = 0;
    for line in trace.lines() {
        let thread = line.split_whitespace().next().unwrap_or_default();
        let is_of_segment = line.contains(".seg>");
        let is_sync = line.contains("fdatasync") || line.contains("fsync");
        if is_of_segment && line.contains("pwrite") {
            unsynced = Some(line);
            syncing.iter_mut().for_each(|(_, covers)| *covers = false);
        } else if is_sync && (is_of_segment || line.contains("resumed")) {
            if is_of_segment {
                syncing.push((thread, true));
            }
            if line.ends_with("= 0")
                && let Some(at) = syncing.iter().position(|(owner, _)| *owner == thread)
                && let (_, true) = syncing.remove(at)
            {
                unsynced = None;
            }
        } else if line.contains("<socket:") && line.contains(RECEIPT) {
            if let Some(write) = unsynced {
                bail!("a receipt was sent before the sync that covers it:\n{write}\n{line}");
            }
            receipts += 1;
        }
    }
    Ok(receipts)
}

#[cfg(test)]
mod tests;
