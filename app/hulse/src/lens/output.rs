//! Buffered output to stdout that is safe for a terminal.

use crate::escape::{escape, is_unsafe};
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

    /// Prints a line of compact JSON. JSON allows some control characters unescaped.
    pub fn json(&mut self, json: &str) {
        let mut text = String::with_capacity(json.len());
        for character in json.chars() {
            match is_unsafe(character) {
                true => text.push_str(&format!("\\u{:04x}", u32::from(character))),
                false => text.push(character),
            }
        }
        self.write(&text);
    }

    fn write(&mut self, text: &str) {
        if self.error.is_none() {
            self.error = writeln!(self.out, "{text}").err();
        }
        if self.is_terminal {
            self.flush();
        }
    }

    fn flush(&mut self) {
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
