//! What the process says when it ends.

use crate::log;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

/// Something did not work.
pub const FAILED: u8 = 1;

/// What was asked for makes no sense (clap uses the same number).
pub const USAGE: u8 = 2;

/// Says why, and gives the code to end with.
pub fn with_error(code: u8, error: &dyn Display) -> ExitCode {
    log::print_line(&format!("hulse: {error}"));
    ExitCode::from(code)
}

/// A line on stdout. Whoever reads may have seen enough: that is no failure.
pub fn print(line: &dyn Display) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{line}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        printed => printed,
    }
}

/// The end of a command that has done its work and has these lines to show for it.
pub fn print_lines(lines: &[String]) -> ExitCode {
    match lines.iter().try_for_each(|line| print(line)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => with_error(FAILED, &format!("cannot write to stdout: {error}")),
    }
}
