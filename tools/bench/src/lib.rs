//! `hulse bench`: measures the broker against the raw performance of the machine.
//!
//! The broker runs in a child process and this process runs the clients. The raw disk is measured
//! before and after each workload and the best result is used, so a momentarily slow disk does not
//! inflate the broker's ratio.

#![deny(clippy::print_stdout, clippy::print_stderr)]

mod arguments;
mod broker;
mod clients;
mod compare;
mod connect;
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

pub use arguments::BenchArguments;
use hulse_connection::{ConnectionError, ConnectionSettings};
use report::Report;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use thiserror::Error;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// A benchmark failure.
#[derive(Debug, Error)]
pub enum BenchError {
    /// The directory is on an in-memory file system.
    #[error("{0} is in memory, where fsync has no effect; choose a directory on a disk with --dir")]
    InMemory(String),
    /// An I/O operation on the named file or resource failed.
    #[error("{0}: {1}")]
    File(String, io::Error),
    /// The broker process did not become ready.
    #[error("the broker did not start: {0}")]
    BrokerStart(String),
    /// The connection to the broker failed.
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    /// The broker rejected a request.
    #[error("request to the broker failed: {0}")]
    Rejected(String),
    /// The workload cannot measure an external broker.
    #[error("workload {0} starts its own broker and cannot be used with --url")]
    NeedsOwnBroker(&'static str),
    /// A measurement is outside its limit.
    #[error("benchmark check failed: {0}")]
    LimitExceeded(String),
    /// A file given to `--compare` cannot be parsed.
    #[error("{0} is not a result of `hulse bench --json`: {1}")]
    InvalidResultFile(String, String),
}

/// Runs the workloads, or compares the results of two runs. The broker is started as
/// `standalone` of the current executable.
///
/// SIGINT and SIGTERM end the process after cleaning up and calling `before_exit`.
pub fn run(
    arguments: &BenchArguments,
    connection: ConnectionSettings,
    before_exit: fn(),
) -> Result<(), BenchError> {
    connect::configure(connection);
    match arguments.compare.as_slice() {
        [before, after] => compare::files(before, after).and_then(|text| print(text.trim_end())),
        _ => measure(arguments, before_exit),
    }
}

fn measure(arguments: &BenchArguments, before_exit: fn()) -> Result<(), BenchError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| BenchError::File("client runtime".to_owned(), error))?;
    let directory = TempDir::create(&arguments.dir)?;
    clean_up_on_signal(&runtime, directory.0.clone(), before_exit)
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

/// Prints a line to stdout. A broken pipe is not an error.
fn print(text: &str) -> Result<(), BenchError> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        printed => printed.map_err(|error| BenchError::File("stdout".to_owned(), error)),
    }
}

/// On SIGTERM or SIGINT, kills the brokers, removes the (possibly large) data directory and exits.
fn clean_up_on_signal(runtime: &Runtime, directory: PathBuf, before_exit: fn()) -> io::Result<()> {
    let _guard = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    runtime.spawn(async move {
        let code = tokio::select! {
            _ = terminate.recv() => 143,
            _ = interrupt.recv() => 130,
        };
        // Hold the lock until exit so that running workloads cannot start another broker.
        let _brokers = broker::kill_all();
        // Retry, because workloads may still be writing to the directory.
        let is_gone = || std::fs::remove_dir_all(&directory).is_ok() || !directory.exists();
        let _ = (0..100).any(|_| is_gone());
        before_exit();
        std::process::exit(code);
    });
    Ok(())
}

/// A temporary directory, removed on drop.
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
        // Best effort: the directory name identifies any leftovers.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
