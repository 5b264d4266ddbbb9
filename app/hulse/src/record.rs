//! `hulse record`: a proxy that records the protocol traffic between clients and a broker.

use crate::{RecordArguments, exit, log};
use hulse_connection::ConnectionSettings;
use hulse_lens::{RecordError, RecordSettings, RecordSummary, Recorder};
use std::fs::OpenOptions;
use std::io::{BufWriter, Write, stdout};
use std::path::Path;
use std::process::ExitCode;
use thiserror::Error;
use tokio::signal::unix::{SignalKind, signal};
use tracing::Level;

/// A failure to create the output file.
#[derive(Debug, Error)]
pub enum FileError {
    #[error("{0} already exists and will not be overwritten; choose another --file")]
    Exists(String),
    #[error("cannot write {0}: {1}")]
    Unwritable(String, std::io::Error),
}

/// Records until it is interrupted.
pub fn run(arguments: &RecordArguments) -> ExitCode {
    let (to, connection) = match crate::endpoint::direct(&arguments.to, &arguments.connection) {
        Ok(found) => found,
        Err(error) => return exit::with_error(exit::USAGE, &error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .worker_threads(2)
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return exit::with_error(exit::FAILED, &format!("cannot start: {error}")),
    };
    match runtime.block_on(record(arguments, to, connection)) {
        Ok(ExitCode::SUCCESS) => ExitCode::SUCCESS,
        Ok(code) => code,
        Err(error @ RecordError::BadUrl(_)) => exit::with_error(exit::USAGE, &error),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

async fn record(
    arguments: &RecordArguments,
    to: String,
    connection: ConnectionSettings,
) -> Result<ExitCode, RecordError> {
    let recorder = Recorder::bind(&RecordSettings {
        listen: arguments.listen.clone(),
        to: to.clone(),
        tls: connection.tls,
        credentials: connection.credentials,
        named: connection.named,
    })
    .await?;
    let transcript = match open(arguments) {
        Ok(transcript) => transcript,
        Err(error) => return Ok(exit::with_error(exit::FAILED, &error)),
    };
    // Install the handlers first, because a script may send a signal as soon as it reads the line
    // below.
    let stop = shutdown_signal()?;
    log::print_line(
        Level::INFO,
        &format!(
            "Recording traffic between clients of {} and {}; press Ctrl-C to stop.",
            recorder.url(),
            to
        ),
    );
    let RecordSummary { lines, connections } = recorder.run(transcript, stop).await?;
    log::print_line(
        Level::INFO,
        &format!("Recorded {lines} lines of {connections} connections."),
    );
    Ok(ExitCode::SUCCESS)
}

fn open(arguments: &RecordArguments) -> Result<Box<dyn Write + Send>, FileError> {
    match &arguments.file {
        Some(path) => create(path),
        None => Ok(Box::new(BufWriter::new(stdout()))),
    }
}

/// Creates the file of a recording, which must not exist.
pub fn create(path: &Path) -> Result<Box<dyn Write + Send>, FileError> {
    let name = path.display().to_string();
    match OpenOptions::new().write(true).create_new(true).open(path) {
        Ok(file) => Ok(Box::new(BufWriter::new(file))),
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            Err(FileError::Exists(name))
        }
        Err(error) => Err(FileError::Unwritable(name, error)),
    }
}

/// Completes on the first SIGINT or SIGTERM.
pub fn shutdown_signal() -> Result<impl Future<Output = ()>, std::io::Error> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
