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
use serde_json::json;
use std::error::Error;
use std::fmt::Display;
use std::io::{self, Write};
use std::net::TcpStream;
use std::process::ExitCode;
use tokio::sync::oneshot;

const RESTARTED: &[u8] = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";

/// Runs until stdin closes, a signal or a fatal error.
pub fn run(arguments: &ConfigurationArguments) -> ExitCode {
    let config = config_command::load_config(arguments, Deployment::Standalone);
    let config = config.and_then(|config| Ok(defaults::apply(config)?));
    let settings = match server::validate(config) {
        Ok(checked) => checked.settings,
        Err(errors) => {
            announce_failure(&errors);
            return exit::with_errors(exit::USAGE, &errors.0);
        }
    };
    server::block_on(async {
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
    let (broker, requester) = start(settings)
        .await
        .inspect_err(|error| announce_failure(error))?;
    let stdin_closed = watch_stdin();
    match requester {
        // It may have given up.
        Some(mut requester) => drop(requester.write_all(RESTARTED)),
        None => server::announce(&ready_line(&broker.urls())),
    }
    tokio::select! {
        error = broker.failed() => Err(error.into()),
        name = signals.next() => Ok(name),
        () = broker.shutdown_requested() => Ok("a shutdown request"),
        Ok(()) = stdin_closed => Ok("the end of stdin"),
    }
}

/// Also returns the connection that has asked for a restart.
async fn start(settings: BrokerSettings) -> Result<(Broker, Option<TcpStream>), Box<dyn Error>> {
    let (process, ports, requester) = Process::start(&settings).await?;
    let (disk, instance) = (process.disk(), process.instance());
    let start_http = |handle, ports| hulse_admin::start_ephemeral(handle, ports, process);
    let broker = Broker::start_ephemeral(settings, disk, ports, instance, start_http).await?;
    Ok((broker, requester))
}

/// Takes the place of the ready line, because test runners often hide stderr.
fn announce_failure(error: &dyn Display) {
    if exec::inherited_state().is_none() {
        server::announce(&json!({"error": error.to_string()}).to_string());
    }
}

fn ready_line(urls: &[&str]) -> String {
    let mut line = json!({"serviceUrl": urls[0], "webServiceUrl": urls[1]});
    for (field, scheme) in [
        ("serviceUrlTls", "pulsar+ssl:"),
        ("webServiceUrlTls", "https:"),
    ] {
        if let Some(url) = urls.iter().find(|url| url.starts_with(scheme)) {
            line[field] = json!(url);
        }
    }
    line.to_string()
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
