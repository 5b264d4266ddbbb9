//! Exit codes and final output.

use crate::escape::escape;
use crate::log;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;
use tracing::Level;

/// The command failed.
pub const FAILED: u8 = 1;

/// Invalid arguments or configuration. clap uses the same code.
pub const USAGE: u8 = 2;

/// Of the admin commands: what the command names does not exist.
pub const NOT_FOUND: u8 = 3;

/// It exists already, or is in a state that forbids the change.
pub const CONFLICT: u8 = 4;

/// The credentials are missing or not sufficient.
pub const DENIED: u8 = 5;

/// The broker cannot be reached or is not ready.
pub const UNAVAILABLE: u8 = 6;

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
