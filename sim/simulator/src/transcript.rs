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
pub enum Telling {
    /// Nothing.
    Silent,
    /// The last lines, and the sum of all.
    Sum,
    /// Each line goes there, too.
    To(LineSink),
}

/// What happened so far.
pub struct Transcript {
    last: VecDeque<String>,
    lines: u64,
    sum: u64,
    telling: Telling,
}

impl fmt::Debug for Transcript {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transcript({} lines)", self.lines)
    }
}

impl Transcript {
    /// An empty one.
    #[must_use]
    pub fn new(telling: Telling) -> Transcript {
        Transcript {
            last: VecDeque::new(),
            lines: 0,
            sum: 0,
            telling,
        }
    }

    /// Whether anybody wants lines.
    #[must_use]
    pub fn is_told(&self) -> bool {
        !matches!(self.telling, Telling::Silent)
    }

    /// Something happened.
    pub fn say(&mut self, now: Now, what: fmt::Arguments<'_>) {
        if !self.is_told() {
            return;
        }
        let nanos = now.moment.0;
        let line = format!(
            "{:>7}.{:06} ms  {what}",
            nanos / 1_000_000,
            nanos % 1_000_000
        );
        self.lines += 1;
        let mut hasher = FixedState::with_seed(self.sum).build_hasher();
        hasher.write(line.as_bytes());
        self.sum = hasher.finish();
        if let Telling::To(sink) = &mut self.telling {
            sink(&line);
        }
        if self.last.len() == LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }

    /// A number that depends on every line.
    #[must_use]
    pub fn sum(&self) -> u64 {
        self.sum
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
