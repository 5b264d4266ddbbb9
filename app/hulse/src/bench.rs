//! `hulse bench`: what the broker does beside what the machine under it can do.
//!
//! A broker of its own runs in a process of its own; this process is its clients. Raw figures of the disk are taken
//! before and after each load, and the best of them counts: a ratio below one is then the broker's, not the minute's.

mod broker;
mod clients;
mod compare;
mod disk;
mod interleaving;
mod latency_probe;
mod load_producer;
mod relay;
mod report;
mod stress;
mod ticker;
mod topic_setup;
mod usage;
mod workloads;

use crate::connection::ConnectionError;
use crate::{BenchArguments, exit, log};
use report::Report;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use thiserror::Error;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
pub use workloads::names;

/// Longest load, seconds: a day.
pub const SECONDS_MAX: u64 = 24 * 60 * 60;

/// Why there are no figures.
#[derive(Debug, Error)]
pub(crate) enum BenchError {
    #[error(
        "{0} is in memory, where a sync costs nothing; choose a directory on a disk with --dir"
    )]
    InMemory(String),
    #[error("{0}: {1}")]
    File(String, io::Error),
    #[error("the broker did not start: {0}")]
    BrokerStart(String),
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("the broker said no: {0}")]
    Rejected(String),
    #[error("the load {0} starts a broker of its own and cannot be used with --url")]
    NeedsOwnBroker(&'static str),
    #[error("not as it should be: {0}")]
    LimitExceeded(String),
    #[error("{0} is no result of `hulse bench --json`: {1}")]
    InvalidResultFile(String, String),
}

/// Runs the loads, or compares the results of two runs.
pub fn run(arguments: &BenchArguments) -> ExitCode {
    let outcome = match arguments.compare.as_slice() {
        [before, after] => compare::files(before, after).and_then(|text| print(text.trim_end())),
        _ => measure(arguments),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ BenchError::InMemory(_)) => exit::with_error(exit::USAGE, &error),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

fn measure(arguments: &BenchArguments) -> Result<(), BenchError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| BenchError::File("the clients' threads".to_owned(), error))?;
    let directory = TempDir::create(&arguments.dir)?;
    clean_up_on_signal(&runtime, directory.0.clone())
        .map_err(|error| BenchError::File("signals".to_owned(), error))?;
    disk::ensure_on_disk(&directory.0)?;
    let mut report = Report::new(!arguments.json);
    let bench = workloads::Bench {
        directory: directory.0.clone(),
        duration: Duration::from_secs(arguments.seconds.max(1)),
        messages: arguments.messages,
        only: arguments.only.clone(),
        sets: arguments.sets.clone(),
        external: arguments
            .url
            .clone()
            .zip(arguments.pid)
            .map(|(url, pid)| broker::ExternalBroker { url, pid }),
    };
    bench.run(&runtime, &mut report)?;
    if arguments.json {
        print(&report.to_json())?;
    }
    report.check_limits()
}

fn print(text: &str) -> Result<(), BenchError> {
    exit::print(&text).map_err(|error| BenchError::File("stdout".to_owned(), error))
}

/// SIGTERM and SIGINT end this process, and with it the broker and the directory, which can hold much.
fn clean_up_on_signal(runtime: &Runtime, directory: PathBuf) -> io::Result<()> {
    let _guard = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    runtime.spawn(async move {
        let code = tokio::select! {
            _ = terminate.recv() => 143,
            _ = interrupt.recv() => 130,
        };
        // Held until the end: loads that go on find no broker, and start none.
        let _brokers = broker::kill_all();
        // They may still write there.
        let is_gone = || std::fs::remove_dir_all(&directory).is_ok() || !directory.exists();
        let _ = (0..100).any(|_| is_gone());
        log::flush();
        std::process::exit(code);
    });
    Ok(())
}

/// A directory of our own, gone when this is dropped.
struct TempDir(PathBuf);

impl TempDir {
    fn create(parent: &Path) -> Result<TempDir, BenchError> {
        let path = parent.join(format!("hulse-bench-{}", std::process::id()));
        std::fs::create_dir_all(&path)
            .map_err(|error| BenchError::File(path.display().to_string(), error))?;
        Ok(TempDir(path))
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // What cannot be removed is named by its directory.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
