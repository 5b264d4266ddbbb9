//! The way to stderr: a queue, and a thread of its own that writes. Who keeps stderr open and does not read it holds up
//! that thread, and not those that have work to do.

use std::io::{self, IsTerminal, Write};
use std::mem::take;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing_subscriber::EnvFilter;

/// What may wait to be written, bytes. Later lines are lost, and counted.
const WAITING_BYTES_MAX: usize = 1024 * 1024;

/// How long the end of the process waits for those who read.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// What is said when nothing else is asked for.
const DEFAULT_FILTER: &str = "info";

static STDERR: Queue = Queue::new();

/// Begins to write the log; `RUST_LOG` says how much of it.
pub fn start() {
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    // Set to nothing is how many scripts unset a variable.
    let filter = match directives.trim() {
        "" => EnvFilter::new(DEFAULT_FILTER),
        directives => {
            EnvFilter::try_new(directives).unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER))
        }
    };
    let writing = std::thread::Builder::new()
        .name("hulse-log".to_owned())
        .stack_size(64 * 1024)
        .spawn(|| {
            loop {
                STDERR.write_waiting(&mut io::stderr());
            }
        });
    STDERR.lock().has_writer = writing.is_ok();
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| QueueWriter)
        .with_ansi(io::stderr().is_terminal())
        // On a full disk, or with nobody at the other end, a line is lost. To say so there would panic.
        .log_internal_errors(false)
        .init();
}

/// A line for people, after those of the log.
pub fn print_line(line: &dyn std::fmt::Display) {
    STDERR.push(format!("{line}\n").as_bytes());
}

/// Waits until everything is written, but not for long.
pub fn flush() {
    STDERR.flush(FLUSH_TIMEOUT);
}

/// Takes lines of the log, each in one piece.
struct QueueWriter;

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// Whole lines.
    waiting: Vec<u8>,
    /// Lines that found no room, all of them after those that wait.
    dropped: u64,
    is_writing: bool,
    /// Without one, lines are written at once.
    has_writer: bool,
}

impl Queue {
    const fn new() -> Queue {
        Queue {
            state: Mutex::new(State {
                waiting: Vec::new(),
                dropped: 0,
                is_writing: false,
                has_writer: false,
            }),
            changed: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: &[u8]) {
        let mut state = self.lock();
        if !state.has_writer {
            // Nobody may be there to hear it.
            let _ = io::stderr().write_all(line);
        } else if state.dropped > 0 || state.waiting.len() + line.len() > WAITING_BYTES_MAX {
            state.dropped += 1;
        } else {
            state.waiting.extend_from_slice(line);
        }
        drop(state);
        self.changed.notify_all();
    }

    /// Waits for lines and writes them.
    fn write_waiting(&self, out: &mut dyn Write) {
        let is_idle = |state: &mut State| state.waiting.is_empty() && state.dropped == 0;
        let state = self.changed.wait_while(self.lock(), is_idle);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        let (mut lines, dropped) = (take(&mut state.waiting), take(&mut state.dropped));
        state.is_writing = true;
        drop(state);
        if dropped > 0 {
            let missing =
                format!("hulse: {dropped} lines of the log are missing here: nobody read them\n");
            lines.extend(missing.bytes());
        }
        // One by one: others may write to the same place.
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let _ = out.write_all(line);
        }
        self.lock().is_writing = false;
        self.changed.notify_all();
    }

    fn flush(&self, timeout: Duration) {
        let is_busy = |state: &mut State| {
            state.has_writer && (state.is_writing || !state.waiting.is_empty() || state.dropped > 0)
        };
        let _ = self
            .changed
            .wait_timeout_while(self.lock(), timeout, is_busy);
    }
}

#[cfg(test)]
mod tests {
    use super::{Queue, WAITING_BYTES_MAX};

    #[test]
    fn dropped_lines_are_reported_in_order() {
        let queue = Queue::new();
        queue.lock().has_writer = true;
        let long = vec![b'x'; WAITING_BYTES_MAX - 5];
        for line in [b"first\n", &long[..], b"late\n", b"\n"] {
            queue.push(line);
        }
        let mut out = Vec::new();
        queue.write_waiting(&mut out);
        queue.push(b"again\n");
        queue.write_waiting(&mut out);
        let text = String::from_utf8(out).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!((lines.len(), lines[0], lines[2]), (3, "first", "again"));
        assert!(
            lines[1].starts_with("hulse: 3 lines of the log are missing"),
            "{text}"
        );
    }
}
