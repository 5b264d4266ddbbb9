//! Exit codes and final output.

use crate::escape::escape;
use crate::log;
use hulse_client::ErrorKind;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;
use tracing::Level;

/// The command failed.
pub const FAILED: u8 = 1;

/// Invalid arguments or configuration. clap uses the same code.
pub const USAGE: u8 = 2;

/// What the command names does not exist.
pub const NOT_FOUND: u8 = 3;

/// It exists already, or is in a state that forbids the change.
pub const CONFLICT: u8 = 4;

/// The credentials are missing or not sufficient.
pub const DENIED: u8 = 5;

/// The broker cannot be reached or is not ready.
pub const UNAVAILABLE: u8 = 6;

/// The code for an error of the binary protocol.
pub fn of_client(error: &hulse_client::Error) -> u8 {
    match error.kind() {
        ErrorKind::NotFound => NOT_FOUND,
        ErrorKind::Busy | ErrorKind::Fenced => CONFLICT,
        ErrorKind::Authentication | ErrorKind::Authorization => DENIED,
        ErrorKind::Unreachable | ErrorKind::Unavailable => UNAVAILABLE,
        _ => FAILED,
    }
}

/// The code for an HTTP status that is no success, with the broker's reason.
pub fn of_status(status: u16, reason: &str) -> u8 {
    let has = |texts: &[&str]| texts.iter().any(|it| reason.contains(it));
    match status {
        404 => NOT_FOUND,
        409 => CONFLICT,
        // Pulsar answers so both to an invalid value and to something that is in use.
        412 if has(&["not empty", "connected", "has active"]) => CONFLICT,
        // Waiting would not help.
        503 if has(&["transactionCoordinatorEnabled"]) => FAILED,
        401 | 403 => DENIED,
        503 => UNAVAILABLE,
        _ => FAILED,
    }
}

/// Prints the error to stderr, on one line, and returns the exit code.
pub fn with_error(code: u8, error: &dyn Display) -> ExitCode {
    with_errors(code, &[error])
}

/// Prints each error on its own line and returns the exit code.
pub fn with_errors(code: u8, errors: &[impl Display]) -> ExitCode {
    for error in errors {
        log::print_line(Level::ERROR, &format!("hulse: {error}"));
    }
    ExitCode::from(code)
}

/// Prints the output of a successful command with control characters escaped, and returns its exit
/// code.
pub fn print_lines(lines: &[String]) -> ExitCode {
    let lines: Vec<String> = lines.iter().map(|line| escape(line)).collect();
    print_text(&lines.join("\n"))
}

/// Prints trusted text and a line feed, and returns the exit code. A broken pipe is not an error.
pub fn print_text(text: &str) -> ExitCode {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            with_error(FAILED, &format!("cannot write to stdout: {error}"))
        }
        _ => ExitCode::SUCCESS,
    }
}
