//! Verifies with strace that servers sync what they confirm. A setting that asks for it proves
//! nothing, and a comparison with a server that does not sync measures something else.

use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Process, first_line};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use xtask::run::{LONG_TIMEOUT, run_checked};

pub const SENDS: usize = 50;
/// Without `journalSyncData`, Apache's bookie still syncs about once a second. The sends must be too
/// quick for those syncs to be enough.
const TIME_MAX: Duration = Duration::from_secs(20);

/// [`verify`] for the processes that store a broker's messages. `connection` has the options with
/// which `hulse produce` reaches the broker.
pub fn verify_broker(name: &str, pids: &[u32], hulse: &Path, connection: &[&str]) -> Result<()> {
    let mut produce = Command::new(hulse);
    produce
        .args(["produce", "synced", "-m", "m"])
        .args(connection);
    verify(name, pids, || {
        run_checked(&mut produce, LONG_TIMEOUT).map(drop)
    })
}

/// Counts the syncs of processes that each store every message. `send` returns when its message is
/// confirmed, so no two can share the syncs that their confirmations need.
pub fn verify(name: &str, pids: &[u32], mut send: impl FnMut() -> Result<()>) -> Result<()> {
    // The first message also creates metadata, whose syncs must not count.
    send()?;
    let started = Instant::now();
    let counts = count(pids, None, || (0..SENDS).try_for_each(|_| send()))?;
    let time = started.elapsed();
    let seen = format!("{counts:?} syncs for {SENDS} sequential sends in {time:.1?}");
    ensure!(
        are_enough(&counts),
        "{name} does not sync each message: {seen}"
    );
    ensure!(
        time < TIME_MAX,
        "{name} is too slow to rule out syncs by a timer: {seen}"
    );
    println!("{name}: {seen}");
    Ok(())
}

/// The number of syncs of each process during `work`: those of one file, or else all.
pub fn count(
    pids: &[u32],
    file: Option<&Path>,
    work: impl FnOnce() -> Result<()>,
) -> Result<Vec<usize>> {
    let tracers: Vec<_> = pids
        .iter()
        .map(|pid| attach(*pid, file))
        .collect::<Result<_>>()?;
    work()?;
    let mut counts = Vec::new();
    for (mut strace, trace) in tracers {
        strace.terminate()?;
        counts.push(count_syncs(&trace.join().unwrap_or_default()));
    }
    Ok(counts)
}

fn attach(pid: u32, file: Option<&Path>) -> Result<(Process, JoinHandle<String>)> {
    let mut command = Command::new("strace");
    command.args(["-f", "-e", "trace=fsync,fdatasync", "-e", "signal=none"]);
    if let Some(file) = file {
        command.arg("-P").arg(file.canonicalize()?);
    }
    command
        .args(["-p", &pid.to_string()])
        .stderr(Stdio::piped());
    let mut strace = Process::spawn(&mut command).context("syncs are verified with strace")?;
    let (line, trace) = first_line(strace.child.stderr.take())?;
    ensure!(
        line.contains(" attached"),
        "strace needs root or kernel.yama.ptrace_scope=0 to count syncs: {line}"
    );
    Ok((strace, trace))
}

/// Counts calls by their results, which another thread's output may move to a line of their own.
fn count_syncs(trace: &str) -> usize {
    trace.lines().filter(|line| line.ends_with("= 0")).count()
}

/// A majority syncs each message. A copy outside it may lag and sync several at once.
fn are_enough(counts: &[usize]) -> bool {
    let majority = counts.len() / 2 + 1;
    counts.iter().sum::<usize>() >= majority * SENDS && counts.iter().all(|it| *it >= SENDS / 2)
}

#[cfg(test)]
mod tests;
