//! What happened, line by line: the last lines for people, all of them where somebody wants them, and a sum over all.
//! Most seeds are lived without one: writing lines takes longer than living. What led to a broken promise is told by
//! living the seed again.

use foldhash::fast::FixedState;
use hulse_model::Now;
use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher, Hasher};

/// Lines kept for a report.
const LAST_LINES: usize = 60;

/// Where lines go.
pub type LineSink = Box<dyn FnMut(&str) + Send>;

/// How much is told.
pub enum TraceMode {
    /// Nothing.
    Off,
    /// The last lines, and the sum of all.
    Summary,
    /// Each line goes there, too.
    Sink(LineSink),
}

/// What happened so far.
pub struct Trace {
    last: VecDeque<String>,
    lines: u64,
    hash: u64,
    mode: TraceMode,
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transcript({} lines)", self.lines)
    }
}

impl Trace {
    /// An empty one.
    #[must_use]
    pub fn new(mode: TraceMode) -> Trace {
        Trace {
            last: VecDeque::new(),
            lines: 0,
            hash: 0,
            mode,
        }
    }

    /// Whether anybody wants lines.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !matches!(self.mode, TraceMode::Off)
    }

    /// Something happened.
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

    /// A number that depends on every line.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// How many lines there were.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.lines
    }

    /// The last lines, one below the other.
    #[must_use]
    pub fn tail(&self) -> String {
        let lines: Vec<&str> = self.last.iter().map(String::as_str).collect();
        lines.join("\n")
    }
}
