//! Measures what a server uses: CPU time, memory, loopback traffic and disk space.

use anyhow::{Context, Result, ensure};
use hulse_test_servers::wait_until_every;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use xtask::run::{LONG_TIMEOUT, run_checked};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Apache's bookie frees its journal once a minute.
const FREE_TIMEOUT: Duration = Duration::from_secs(180);

/// Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Cumulative counters. CPU times are in ticks.
#[derive(Clone, Copy, Default)]
struct Sample {
    server: u64,
    idle: u64,
    all: u64,
    /// Bytes sent over the loopback device, a broker-independent measure of progress.
    loopback_bytes: u64,
    /// Time since the first sample.
    at: Duration,
}

/// The summary of a run.
pub struct Usage {
    /// The broker's CPU time.
    pub server: Duration,
    /// The busy fraction of all cores while the middle half of the bytes was transferred, which
    /// excludes client startup and shutdown.
    pub busy: f64,
    /// The broker's share of all cores in that time.
    pub server_share: f64,
    /// The fraction of all bytes transferred per second in that time.
    pub share_per_second: f64,
}

impl Usage {
    /// The CPU microseconds for each of `count` messages.
    pub fn micros_each(&self, count: u64) -> f64 {
        self.server.as_secs_f64() * 1e6 / count as f64
    }
}

/// A sampling thread.
pub struct Monitor {
    stop: Sender<()>,
    sampler: JoinHandle<Vec<Sample>>,
}

impl Monitor {
    /// Starts sampling.
    pub fn start(pid: u32) -> Monitor {
        let (stop, stopped) = channel();
        let sampler = std::thread::spawn(move || {
            let started = Instant::now();
            let mut samples = vec![take_sample(pid, started)];
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                samples.push(take_sample(pid, started));
            }
            samples.push(take_sample(pid, started));
            samples
        });
        Monitor { stop, sampler }
    }

    /// Stops sampling and returns the summary.
    pub fn finish(self) -> Usage {
        drop(self.stop);
        summarize(&self.sampler.join().unwrap_or_default())
    }
}

/// A line of `/proc/PID/status` in MiB: `VmRSS:` is the resident memory, `VmHWM:` its peak, and
/// `RssAnon:` leaves out mapped files.
pub fn memory_mib(pid: u32, label: &str) -> Result<f64> {
    Ok(process_value(pid, "status", label)? as f64 / 1024.0)
}

/// The number after `label` in a file of `/proc/PID`.
pub fn process_value(pid: u32, file: &str, label: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/{file}");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let rest = text.lines().find_map(|line| line.strip_prefix(label));
    let value = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    value.with_context(|| format!("{path} has no {label}"))
}

/// The CPU time of a JVM's compiler threads so far; zero for any other process.
pub fn compiler_time(pid: u32) -> Result<Duration> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
    let stats = threads.filter_map(|it| std::fs::read_to_string(it.path().join("stat")).ok());
    let compilers = stats.filter(|stat| stat.contains(" CompilerThre"));
    let ticks: u64 = compilers.map(|stat| cpu_ticks(&stat)).sum();
    Ok(Duration::from_secs_f64(ticks as f64 / TICKS_PER_SECOND))
}

/// Waits until a server has freed the space of deleted topics.
pub fn wait_until_smaller(data: &Path, limit_mib: u64) -> Result<()> {
    wait_until_every(SAMPLE_INTERVAL, FREE_TIMEOUT, || {
        let output = run_checked(Command::new("du").arg("-sm").arg(data), LONG_TIMEOUT)?;
        let mib: u64 = output.split('\t').next().unwrap_or_default().parse()?;
        ensure!(mib < limit_mib, "{} still has {mib} MiB", data.display());
        Ok(())
    })
}

fn summarize(samples: &[Sample]) -> Usage {
    let first = samples.first().copied().unwrap_or_default();
    let last = samples.last().copied().unwrap_or_default();
    let server = last.server - first.server;
    let loopback_bytes = last.loopback_bytes - first.loopback_bytes;
    let after = |quarters: u64| {
        let done = |ticks: &&Sample| {
            (ticks.loopback_bytes - first.loopback_bytes) * 4 >= loopback_bytes * quarters
        };
        samples.iter().find(done).copied().unwrap_or(last)
    };
    let (from, to) = (after(1), after(3));
    let all = (to.all - from.all).max(1) as f64;
    Usage {
        server: Duration::from_secs_f64(server as f64 / TICKS_PER_SECOND),
        busy: 1.0 - (to.idle - from.idle) as f64 / all,
        server_share: (to.server - from.server) as f64 / all,
        share_per_second: (to.loopback_bytes - from.loopback_bytes) as f64
            / loopback_bytes as f64
            / (to.at - from.at).as_secs_f64(),
    }
}

fn take_sample(pid: u32, started: Instant) -> Sample {
    let read = |path: String| std::fs::read_to_string(path).unwrap_or_default();
    // cpu user nice system idle iowait irq softirq steal; what follows is counted in user and nice too.
    let machine = read("/proc/stat".to_owned());
    let machine = numbers(machine.lines().next().unwrap_or_default());
    let devices = read("/proc/net/dev".to_owned());
    let loopback = devices
        .lines()
        .find_map(|line| line.trim().strip_prefix("lo:"));
    Sample {
        loopback_bytes: numbers(loopback.unwrap_or_default())
            .first()
            .copied()
            .unwrap_or(0),
        at: started.elapsed(),
        server: cpu_ticks(&read(format!("/proc/{pid}/stat"))),
        idle: machine.iter().skip(4).take(2).sum(),
        all: machine.iter().skip(1).take(8).sum(),
    }
}

/// Fields 14 and 15 of a `stat` file. The name before them may hold spaces and parentheses.
fn cpu_ticks(stat: &str) -> u64 {
    let fields = numbers(stat.rsplit_once(')').map_or("", |(_, rest)| rest));
    fields.iter().skip(11).take(2).sum()
}

fn numbers(text: &str) -> Vec<u64> {
    let words = text.split_whitespace();
    words.map(|word| word.parse().unwrap_or(0)).collect()
}

#[cfg(test)]
mod tests;
