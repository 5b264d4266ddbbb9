//! Shares the socket threads among callers.
//!
//! The runtime runs all ready connections in order, so a caller with a thousand busy ones would get a thousand
//! times as much. A connection therefore waits for a turn after each [`BYTES_PER_TURN`] that it reads, and only
//! a few of one caller's connections have a turn at once.

use crate::keyed_limiter::KeyedLimiter;
use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;

/// A turn ends with the read that reaches this.
const BYTES_PER_TURN: usize = 32 * 1024;

/// The turns of all callers.
pub struct ReadTurns(Arc<KeyedLimiter>);

impl ReadTurns {
    /// One caller can keep all `threads` busy.
    pub fn new(threads: usize) -> ReadTurns {
        ReadTurns(Arc::new(KeyedLimiter::new(threads)))
    }
}

/// One connection's turn.
#[derive(Default)]
pub struct ReadTurn {
    bytes_read: usize,
    next: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl ReadTurn {
    pub fn record_read(&mut self, bytes: usize, turns: &ReadTurns, caller: &str) {
        self.bytes_read += bytes;
        if self.bytes_read < BYTES_PER_TURN {
            return;
        }
        self.bytes_read = 0;
        let (limiter, caller) = (Arc::clone(&turns.0), caller.to_owned());
        self.next = Some(Box::pin(async move {
            let _permit = limiter.acquire(&caller).await;
            // The runtime now runs every other ready task, and looks for new network events.
            tokio::task::yield_now().await;
        }));
    }

    /// Whether the connection must wait for [`Self::begin_next`] before it reads.
    pub fn is_over(&self) -> bool {
        self.next.is_some()
    }

    /// Never completes during a turn. Cancel safe: the place in the queue is kept, so the connection must
    /// await this whenever it waits, or its caller's other connections stall behind it.
    pub async fn begin_next(&mut self) {
        match &mut self.next {
            Some(next) => next.await,
            None => pending().await,
        }
        self.next = None;
    }

    /// Call when the connection will read no more.
    pub fn leave_queue(&mut self) {
        self.next = None;
    }
}

#[cfg(test)]
mod tests;
