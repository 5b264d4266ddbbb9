//! `hulse standalone --ephemeral`: a throwaway broker for tests.
//!
//! Its files have no names, and its binary ports are behind the fault proxy. For a crash or a reset the
//! process executes itself again, and hands over the ports and, for a crash, the files.

mod defaults;
mod process;

use crate::config::Deployment;
use crate::server::{self, Signals};
use crate::{ConfigurationArguments, config_command, exit};
use hulse_broker::{Broker, BrokerSettings};
use hulse_os_io::exec;
use process::Process;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::FileType;
use serde_json::{Value, json};
use std::error::Error;
use std::io;
use std::process::ExitCode;
use tokio::sync::oneshot;

/// Runs until stdin closes, a signal or a fatal error.
pub fn run(arguments: &ConfigurationArguments) -> ExitCode {
    let config = config_command::load_config(arguments, Deployment::Standalone);
    let config = config.and_then(|config| Ok(defaults::apply(config)?));
    let settings = match server::validate(config) {
        Ok(checked) => checked.settings,
        Err(errors) => {
            announce(&json!({"error": errors.to_string()}));
            return exit::with_errors(exit::USAGE, &errors.0);
        }
    };
    server::block_on(settings.socket_threads, async {
        match serve(settings).await {
            Ok(reason) => {
                tracing::info!("stopping after {reason}");
                ExitCode::SUCCESS
            }
            Err(error) => exit::with_error(exit::FAILED, &error),
        }
    })
}

/// Returns why it ends. Nothing is saved.
async fn serve(settings: BrokerSettings) -> Result<&'static str, Box<dyn Error>> {
    let mut signals = Signals::listen()?;
    let broker = start(settings).await;
    let broker = broker.inspect_err(|error| announce(&json!({"error": error.to_string()})))?;
    let stdin_closed = watch_stdin();
    announce(&ready_line(&broker.urls()));
    tokio::select! {
        error = broker.failed() => Err(error.into()),
        name = signals.next() => Ok(name),
        () = broker.shutdown_requested() => Ok("a shutdown request"),
        Ok(()) = stdin_closed => Ok("the end of stdin"),
    }
}

async fn start(settings: BrokerSettings) -> Result<Broker, Box<dyn Error>> {
    let (process, ports) = Process::start(&settings).await?;
    let (disk, instance) = (process.disk(), process.instance());
    let start_http = |handle, ports| hulse_admin::start_ephemeral(handle, ports, process);
    Ok(Broker::start_ephemeral(settings, disk, ports, instance, start_http).await?)
}

/// Prints the one line of stdout, which a restart does not repeat. An error goes there too, because test
/// runners often hide stderr.
fn announce(line: &Value) {
    if exec::inherited_state().is_none() {
        server::announce(&line.to_string());
    }
}

fn ready_line(urls: &[&str]) -> Value {
    let mut line = json!({"serviceUrl": urls[0], "webServiceUrl": urls[1]});
    for (field, scheme) in [
        ("serviceUrlTls", "pulsar+ssl:"),
        ("webServiceUrlTls", "https:"),
    ] {
        if let Some(url) = urls.iter().find(|url| url.starts_with(scheme)) {
            line[field] = json!(url);
        }
    }
    line
}

/// Completes when stdin closes, and fails at once unless that is a pipe. Node.js uses a socket as one.
fn watch_stdin() -> oneshot::Receiver<()> {
    let (closed, receiver) = oneshot::channel();
    let kind = rustix::fs::fstat(io::stdin()).map(|it| FileType::from_raw_mode(it.st_mode));
    if let Ok(FileType::Fifo | FileType::Socket) = kind {
        if poll_stdin(Some(&Timespec::default())).contains(PollFlags::HUP) {
            tracing::warn!(
                "stopping, because stdin is a closed pipe; to keep running, add </dev/null"
            );
        }
        std::thread::spawn(move || {
            // Another process may have made it non-blocking.
            while io::copy(&mut io::stdin(), &mut io::sink())
                .is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock)
            {
                poll_stdin(None);
            }
            closed.send(())
        });
    }
    receiver
}

fn poll_stdin(timeout: Option<&Timespec>) -> PollFlags {
    let stdin = io::stdin();
    let mut readable = [PollFd::new(&stdin, PollFlags::IN)];
    poll(&mut readable, timeout).map_or(PollFlags::empty(), |_| readable[0].revents())
}
