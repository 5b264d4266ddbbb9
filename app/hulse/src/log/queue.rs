//! A bounded queue in front of stderr, so that a blocked stderr does not block other threads.

use super::format_line;
use std::io::{self, Write};
use std::mem::take;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::Level;

/// Queue capacity in bytes. Further lines are dropped and counted.
const WAITING_BYTES_MAX: usize = 1024 * 1024;

/// Lines waiting for the writer thread.
pub struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// Whole lines.
    waiting: Vec<u8>,
    /// Lines dropped because the queue was full. All are newer than the queued lines.
    dropped: u64,
    is_writing: bool,
    /// Without a writer thread, lines are written synchronously.
    has_writer: bool,
}

impl Queue {
    pub const fn new() -> Queue {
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

    /// Starts the thread that writes the queue to stderr.
    pub fn start_writer(&'static self) {
        let writing = std::thread::Builder::new()
            .name("hulse-log".to_owned())
            .stack_size(64 * 1024)
            .spawn(|| {
                loop {
                    self.write_waiting(&mut io::stderr());
                }
            });
        self.lock().has_writer = writing.is_ok();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a whole line, or drops it if the queue is full.
    pub fn push(&self, line: &[u8]) {
        let mut state = self.lock();
        if !state.has_writer {
            // stderr may be closed.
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
                format!("hulse: {dropped} log lines were dropped because stderr was blocked");
            lines.extend(format_line(Level::WARN, &missing).bytes());
        }
        // Write line by line, because other processes may share stderr.
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let _ = out.write_all(line);
        }
        self.lock().is_writing = false;
        self.changed.notify_all();
    }

    /// Waits until the queue is written, for at most `timeout`.
    pub fn flush(&self, timeout: Duration) {
        let is_busy = |state: &mut State| {
            state.has_writer && (state.is_writing || !state.waiting.is_empty() || state.dropped > 0)
        };
        let _ = self
            .changed
            .wait_timeout_while(self.lock(), timeout, is_busy);
    }
}

#[cfg(test)]
mod tests;
