//! Exit codes and final output.

use crate::log;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

/// The command failed.
pub const FAILED: u8 = 1;

/// Invalid arguments or configuration. clap uses the same code.
pub const USAGE: u8 = 2;

/// Prints the error to stderr and returns the exit code.
pub fn with_error(code: u8, error: &dyn Display) -> ExitCode {
    log::print_line(&format!("hulse: {error}"));
    ExitCode::from(code)
}

/// Prints a line to stdout. A broken pipe is not an error.
pub fn print(line: &dyn Display) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{line}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        printed => printed,
    }
}

/// Prints the output of a successful command and returns its exit code.
pub fn print_lines(lines: &[String]) -> ExitCode {
    match lines.iter().try_for_each(|line| print(line)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => with_error(FAILED, &format!("cannot write to stdout: {error}")),
    }
}
