//! A multi-producer, single-consumer queue that is drained in batches.
//!
//! Pushing never blocks. Each use documents what bounds its queue.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// A thread's work queue.
pub struct Queue<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    waiting: Vec<T>,
    closed: bool,
}

/// The result of [`Queue::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueStatus {
    /// Items were taken or the deadline passed.
    Open,
    /// The queue is closed and nothing is left in it.
    Closed,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue {
            state: Mutex::new(State {
                waiting: Vec::new(),
                closed: false,
            }),
            changed: Condvar::new(),
        }
    }
}

impl<T> Queue<T> {
    /// Adds items in order. Returns false, with the items dropped, if the queue is closed.
    pub fn push_all(&self, items: impl IntoIterator<Item = T>) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        let was_empty = state.waiting.is_empty();
        state.waiting.extend(items);
        let should_wake = was_empty && !state.waiting.is_empty();
        drop(state);
        if should_wake {
            self.changed.notify_one();
        }
        true
    }

    /// Adds one item; see [`Queue::push_all`].
    pub fn push(&self, item: T) -> bool {
        self.push_all([item])
    }

    /// Waits for items, the deadline or closure, then moves all items into `into`.
    pub fn take(&self, into: &mut Vec<T>, deadline: Option<Instant>) -> QueueStatus {
        let mut state = self.lock();
        while state.waiting.is_empty() && !state.closed {
            let Some(deadline) = deadline else {
                state = self
                    .changed
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                break;
            }
            state = self
                .changed
                .wait_timeout(state, remaining)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        let ended = state.closed && state.waiting.is_empty();
        into.append(&mut state.waiting);
        if ended {
            QueueStatus::Closed
        } else {
            QueueStatus::Open
        }
    }

    /// Rejects further pushes. The consumer gets the remaining items before it sees the closure.
    pub fn close(&self) {
        self.lock().closed = true;
        self.changed.notify_all();
    }

    /// Whether [`Queue::close`] was called.
    pub fn is_closed(&self) -> bool {
        self.lock().closed
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        // Nothing that can panic runs under this lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
