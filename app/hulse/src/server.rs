//! Runs a broker until it is signalled: what `hulse standalone` and `hulse broker` share.

use crate::config::{ConfigErrors, RawConfig, ValidConfig, check, values};
use crate::{exit, log};
use hulse_broker::{Broker, BrokerSettings, ShutdownOutcome};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Stack of a socket thread, bytes. Nothing there is recursive.
const STACK_BYTES: usize = 1024 * 1024;

/// Signals within this time of the first are treated as duplicates.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

/// Raised by a write beyond `ulimit -f`. Unhandled, it kills the process; handled, the write fails
/// as on a full disk.
const SIGXFSZ: i32 = 25;

/// Validates the configuration and logs its warnings.
pub fn validate(config: Result<RawConfig, ConfigErrors>) -> Result<ValidConfig, ConfigErrors> {
    let config = config?;
    let mut checked = check(&config)?;
    checked.settings.version = crate::VERSION;
    checked.settings.configuration = values(&config);
    checked.settings.dynamic = crate::config::dynamic_parser(config.deployment());
    for warning in &checked.warnings {
        tracing::warn!("{warning}");
    }
    Ok(checked)
}

/// Starts a broker with `start` and runs it until a signal or a fatal error. `storage` describes
/// its stores in the ready line.
pub fn run<F, E>(
    settings: BrokerSettings,
    storage: &str,
    started: Instant,
    start: impl FnOnce(BrokerSettings) -> F,
) -> ExitCode
where
    F: Future<Output = Result<Broker, E>> + Send + 'static,
    E: Display + Send + 'static,
{
    log_memory_budget(&settings);
    block_on(
        settings.socket_threads,
        serve(start(settings), storage, started),
    )
}

/// Prepares the process for a broker, and runs `serve` on its runtime.
pub fn block_on(socket_threads: usize, serve: impl Future<Output = ExitCode>) -> ExitCode {
    if let Err(error) = hulse_os_io::limits::raise_open_files() {
        tracing::warn!("cannot raise the open file limit: {error}");
    }
    hulse_os_io::memory::configure_malloc();
    let runtime = match runtime_with(socket_threads) {
        Ok(runtime) => runtime,
        Err(error) => {
            return exit::with_error(exit::FAILED, &format!("cannot start threads: {error}"));
        }
    };
    let code = runtime.block_on(serve);
    // A task stuck on the disk must not prevent exit.
    runtime.shutdown_background();
    code
}

/// Logs the memory budget of queues and caches, and warns if it exceeds the available memory.
fn log_memory_budget(settings: &BrokerSettings) {
    let budgets = hulse_broker::budgets(settings, hulse_admin::budgets(&settings.http));
    let sum: u64 = budgets.iter().map(|budget| budget.bytes).sum();
    let Some(limit) = hulse_os_io::memory::limit() else {
        return;
    };
    let (sum_mb, limit_mb) = (sum >> 20, limit >> 20);
    if sum < limit {
        tracing::info!(
            "queues and caches may take {sum_mb} MB of the {limit_mb} MB of available memory \
             with hulse.shards={} ('hulse config' lists them)",
            settings.shards
        );
        return;
    }
    let keys = BTreeSet::from_iter(budgets.iter().filter_map(|budget| budget.key));
    tracing::warn!(
        "queues and caches may take {sum_mb} MB, but only {limit_mb} MB of memory are available: \
         the process may be killed under load; lower {}",
        Vec::from_iter(keys).join(" or ")
    );
}

/// The runtime for sockets and timers.
pub fn runtime() -> std::io::Result<Runtime> {
    runtime_with(hulse_broker::socket_threads())
}

fn runtime_with(threads: usize) -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("hulse-sockets")
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()
}

async fn serve<E: Display + Send + 'static>(
    start: impl Future<Output = Result<Broker, E>> + Send + 'static,
    storage: &str,
    started: Instant,
) -> ExitCode {
    let mut signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => {
            return exit::with_error(exit::FAILED, &format!("cannot listen for signals: {error}"));
        }
    };
    // Startup blocks without yielding, so run it in its own task to keep handling signals.
    let starting = tokio::spawn(start);
    let result = tokio::select! {
        biased;
        name = signals.next() => {
            // Nothing has been confirmed to a client yet, so exiting is safe.
            tracing::info!("received {name} during startup: exiting");
            return ExitCode::SUCCESS;
        }
        result = starting => result,
    };
    let broker = match result {
        Ok(Ok(broker)) => broker,
        Ok(Err(error)) => return exit::with_error(exit::FAILED, &error),
        Err(error) => return exit::with_error(exit::FAILED, &error),
    };
    announce(&format!(
        "hulse is ready: {} ({storage}, console at /ui, started in {} ms)",
        broker.urls().join(" "),
        started.elapsed().as_millis(),
    ));
    let name = tokio::select! {
        biased;
        error = broker.failed() => return exit::with_error(exit::FAILED, &error),
        name = signals.next() => name,
        () = broker.shutdown_requested() => "a shutdown request",
    };
    tracing::info!(
        "received {name}: closing clients and saving cursors; signal again after one second to \
         exit immediately"
    );
    stop(broker, signals).await
}

async fn stop(broker: Broker, mut signals: Signals) -> ExitCode {
    tokio::select! {
        biased;
        stopped = broker.stop() => match stopped {
            ShutdownOutcome::Clean => {
                announce("hulse has stopped");
                ExitCode::SUCCESS
            }
            ShutdownOutcome::Failed(error) => exit::with_error(exit::FAILED, &error),
            ShutdownOutcome::TimedOut => exit::with_error(
                exit::FAILED,
                &"shutdown timed out before all cursors were saved (brokerShutdownTimeoutMs); \
                 confirmed data is safe, but some messages may be redelivered",
            ),
        },
        name = signals.next_debounced() => exit::with_error(
            exit::FAILED,
            &format!("received {name} again: exiting immediately; confirmed data is safe"),
        ),
    }
}

/// Prints a status line to stdout. Scripts wait for these lines.
pub fn announce(line: &str) {
    // Flush the log first to keep stdout and stderr in order.
    log::flush();
    let mut out = std::io::stdout().lock();
    // The broker keeps running if stdout is closed.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// The signals that trigger a graceful shutdown, and those that are ignored.
pub struct Signals {
    _file_size: Signal,
    /// Sent by a closing terminal and by log rotation. Neither should stop the broker.
    _hangup: Signal,
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub fn listen() -> std::io::Result<Signals> {
        Ok(Signals {
            _file_size: signal(SignalKind::from_raw(SIGXFSZ))?,
            _hangup: signal(SignalKind::hangup())?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for a signal that is not a duplicate of the first. Stopping a process group or a
    /// container can deliver two in quick succession.
    pub async fn next_debounced(&mut self) -> &'static str {
        let started = Instant::now();
        loop {
            let name = self.next().await;
            if started.elapsed() >= SIGNAL_DEBOUNCE {
                return name;
            }
        }
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
