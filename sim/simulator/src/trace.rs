//! The trace of a run: its last lines, a hash of all lines and an optional sink. Tracing costs more
//! than the simulation itself, so most seeds run without it and are rerun if they fail.

use foldhash::fast::FixedState;
use hulse_model::Now;
use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher, Hasher};

/// Lines kept for a report.
const LAST_LINES: usize = 60;

/// Receives each trace line.
pub type LineSink = Box<dyn FnMut(&str) + Send>;

/// How much is recorded.
pub enum TraceMode {
    /// Nothing.
    Off,
    /// The last lines and a hash of all lines.
    Summary,
    /// Like `Summary`, and each line is also passed to the sink.
    Sink(LineSink),
}

/// The trace of a run.
pub struct Trace {
    last: VecDeque<String>,
    lines: u64,
    hash: u64,
    mode: TraceMode,
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trace({} lines)", self.lines)
    }
}

impl Trace {
    /// Creates an empty trace.
    #[must_use]
    pub fn new(mode: TraceMode) -> Trace {
        Trace {
            last: VecDeque::new(),
            lines: 0,
            hash: 0,
            mode,
        }
    }

    /// Whether lines are recorded.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !matches!(self.mode, TraceMode::Off)
    }

    /// Records a line.
    pub fn log(&mut self, now: Now, message: fmt::Arguments<'_>) {
        if !self.is_enabled() {
            return;
        }
        let nanos = now.instant.0;
        let line = format!(
            "{:>7}.{:06} ms  {message}",
            nanos / 1_000_000,
            nanos % 1_000_000
        );
        self.lines += 1;
        let mut hasher = FixedState::with_seed(self.hash).build_hasher();
        hasher.write(line.as_bytes());
        self.hash = hasher.finish();
        if let TraceMode::Sink(sink) = &mut self.mode {
            sink(&line);
        }
        if self.last.len() == LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }

    /// Hash of all lines.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Number of lines recorded.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.lines
    }

    /// The last lines, joined by newlines.
    #[must_use]
    pub fn tail(&self) -> String {
        let lines: Vec<&str> = self.last.iter().map(String::as_str).collect();
        lines.join("\n")
    }
}
