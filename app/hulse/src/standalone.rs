//! `hulse standalone`: everything in one process, until a signal comes.

use crate::config::{ValidConfig, check, values};
use crate::{ConfigurationArguments, config_command, exit, log};
use hulse_broker::{Broker, BrokerSettings, ShutdownOutcome};
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Threads for sockets; desks and disks have their own.
const SOCKET_THREADS: usize = 2;

/// Stack of a socket thread, bytes. Nothing there is recursive.
const STACK_BYTES: usize = 1024 * 1024;

/// Signals that come so soon after the first one say nothing new.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

/// A write beyond the limit for files (`ulimit -f`) raises it; unheard it kills the process, heard it is an error of that
/// write, like a full disk.
const SIGXFSZ: i32 = 25;

/// Runs until a signal comes or something happens that the process must not survive.
pub fn run(arguments: &ConfigurationArguments) -> ExitCode {
    let started = Instant::now();
    let checked = config_command::load_config(arguments).and_then(|config| {
        let mut checked = check(&config)?;
        checked.settings.configuration = values(&config);
        Ok(checked)
    });
    let ValidConfig { settings, warnings } = match checked {
        Ok(checked) => checked,
        Err(error) => return exit::with_error(exit::USAGE, &error),
    };
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    if let Err(error) = hulse_os_io::limits::raise_open_files() {
        tracing::warn!("the limit of open files stays as it is: {error}");
    }
    hulse_os_io::memory::keep_large_apart();
    log_memory_budget(&settings);
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            return exit::with_error(exit::FAILED, &format!("cannot start threads: {error}"));
        }
    };
    let code = runtime.block_on(serve(settings, started));
    // Whatever still runs (a stuck disk) must not keep the process.
    runtime.shutdown_background();
    code
}

/// Says what queues and caches may take of the memory there is.
fn log_memory_budget(settings: &BrokerSettings) {
    let budgets = hulse_broker::budgets(settings);
    let sum: u64 = budgets.iter().map(|budget| budget.bytes).sum();
    let Some(limit) = hulse_os_io::memory::limit() else {
        return;
    };
    let (sum_mb, limit_mb) = (sum >> 20, limit >> 20);
    if sum < limit {
        tracing::info!(
            "queues and caches may take {sum_mb} MB of the {limit_mb} MB of memory there are ('hulse config' lists them)"
        );
        return;
    }
    let keys: Vec<&str> = budgets.iter().filter_map(|budget| budget.key).collect();
    tracing::warn!(
        "queues and caches may take {sum_mb} MB, but there are only {limit_mb} MB of memory: under load the system may \
         end this process; lower {}",
        keys.join(" or ")
    );
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(SOCKET_THREADS)
        .thread_name("hulse-sockets")
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()
}

async fn serve(settings: BrokerSettings, started: Instant) -> ExitCode {
    let mut signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => {
            return exit::with_error(exit::FAILED, &format!("cannot listen for signals: {error}"));
        }
    };
    let data = settings.data_directory.display().to_string();
    let host = settings.advertised_address.clone();
    // A task of its own: it works for a while without looking up.
    let starting = tokio::spawn(Broker::start(settings));
    let result = tokio::select! {
        biased;
        name = signals.next() => {
            // Nothing was confirmed to anybody yet.
            tracing::info!("{name} came before hulse was ready: ending at once");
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
        "hulse is ready: {} {} (data in {data}, started in {} ms)",
        hulse_broker::url("pulsar", &host, broker.binary_address().port()),
        hulse_broker::url("http", &host, broker.web_address().port()),
        started.elapsed().as_millis(),
    ));
    let name = tokio::select! {
        biased;
        error = broker.failed() => return exit::with_error(exit::FAILED, &error),
        name = signals.next() => name,
    };
    tracing::info!(
        "{name} came: telling clients, saving cursors; once more, after a second, and the process ends at once"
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
                &"time ran out before all cursors were saved (brokerShutdownTimeoutMs); what was confirmed is safe, \
                  but some messages may come again",
            ),
        },
        name = signals.next_debounced() => exit::with_error(
            exit::FAILED,
            &format!("{name} came again: ending at once; what was confirmed is safe"),
        ),
    }
}

/// One line on stdout, for people and scripts that wait for it.
fn announce(line: &str) {
    // Whoever reads both has what came before it.
    log::flush();
    let mut out = std::io::stdout().lock();
    // Nobody may be listening; the broker serves all the same.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// The signals that end a process in good order.
struct Signals {
    _file_size: Signal,
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> std::io::Result<Signals> {
        Ok(Signals {
            _file_size: signal(SignalKind::from_raw(SIGXFSZ))?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for one that is not the first one's echo: who stops a process group, or stops a container the second way
    /// in a hurry, sends it twice within moments and means one stop.
    async fn next_debounced(&mut self) -> &'static str {
        let started = Instant::now();
        loop {
            let name = self.next().await;
            if started.elapsed() >= SIGNAL_DEBOUNCE {
                return name;
            }
        }
    }

    /// Waits for the next one and names it.
    async fn next(&mut self) -> &'static str {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
