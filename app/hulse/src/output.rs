//! Buffered output to stdout that is safe for a terminal.

use crate::escape::{escape, escape_json};
use crate::exit;
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};
use std::process::ExitCode;

/// Stdout. After a write error, further output is dropped.
pub struct Output {
    out: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
    error: Option<io::Error>,
}

impl Output {
    pub fn new() -> Output {
        Output {
            out: BufWriter::new(io::stdout().lock()),
            is_terminal: io::stdout().is_terminal(),
            error: None,
        }
    }

    /// Prints a line with its control characters escaped.
    pub fn line(&mut self, text: &str) {
        self.write(&escape(text));
    }

    /// Prints a line of compact JSON.
    pub fn json(&mut self, json: &str) {
        self.write(&escape_json(json));
    }

    /// Replaces what the terminal shows. The last line has no line feed, which would scroll.
    pub fn screen(&mut self, lines: &[String]) {
        let lines = Vec::from_iter(lines.iter().map(|line| escape(line)));
        // Each line erases its old end, and the last also what is below.
        let text = format!("\x1b[H{}\x1b[J", lines.join("\x1b[K\n"));
        if self.error.is_none() {
            self.error = self.out.write_all(text.as_bytes()).err();
        }
        self.flush();
    }

    fn write(&mut self, text: &str) {
        if self.error.is_none() {
            self.error = writeln!(self.out, "{text}").err();
        }
        if self.is_terminal {
            self.flush();
        }
    }

    pub fn flush(&mut self) {
        if self.error.is_none() {
            self.error = self.out.flush().err();
        }
    }

    /// Whether a write has failed, so that further work is useless.
    pub fn is_closed(&self) -> bool {
        self.error.is_some()
    }

    /// Flushes and returns `code`, unless a write failed. A broken pipe is not an error.
    pub fn finish(mut self, code: ExitCode) -> ExitCode {
        self.flush();
        match self.error {
            Some(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                exit::with_error(exit::FAILED, &format!("cannot write to stdout: {error}"))
            }
            _ => code,
        }
    }
}

/// `1 frame`, `2 frames`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
