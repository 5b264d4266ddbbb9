//! The outcome of a send. The messages of an entry share one.

use crate::transaction::Operation;
use crate::util::lock;
use crate::{Error, MessageId, Result};
use hulse_model::Position;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};
use tokio::sync::Semaphore;

/// The future of a queued message's id, which completes when the broker has stored it. Dropping it
/// does not affect the message.
pub struct Receipt {
    outcome: Arc<Outcome>,
    batch_index: Option<u32>,
    /// Its place in `Outcome::wakers`.
    waker_index: Option<usize>,
}

impl Receipt {
    pub(super) fn new(outcome: Arc<Outcome>, batch_index: Option<u32>) -> Receipt {
        Receipt {
            outcome,
            batch_index,
            waker_index: None,
        }
    }
}

impl Future for Receipt {
    type Output = Result<MessageId>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<MessageId>> {
        let this = self.get_mut();
        let outcome = &*this.outcome;
        let result = outcome.result.get().or_else(|| {
            let mut wakers = lock(&outcome.wakers);
            match this.waker_index.and_then(|index| wakers.get_mut(index)) {
                Some(waker) => waker.clone_from(cx.waker()),
                None => {
                    this.waker_index = Some(wakers.len());
                    wakers.push(cx.waker().clone());
                }
            }
            outcome.result.get()
        });
        let Some(result) = result else {
            return Poll::Pending;
        };
        Poll::Ready(result.clone().map(|position| MessageId {
            position,
            batch_index: this.batch_index,
            partition: outcome.partition,
            first_chunk: outcome.first_chunk.get().copied(),
            context: Default::default(),
        }))
    }
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receipt").finish_non_exhaustive()
    }
}

/// What all sends of a producer share.
pub(super) struct Pending {
    /// A permit for each byte of `max_pending_bytes`.
    pub memory: Semaphore,
    /// The first failure since the last flush.
    pub failure: Mutex<Option<Error>>,
}

pub(super) struct Outcome {
    partition: Option<u32>,
    result: OnceLock<Result<Position>>,
    first_chunk: OnceLock<Position>,
    wakers: Mutex<Vec<Waker>>,
}

impl Outcome {
    pub fn new(partition: Option<u32>) -> Arc<Outcome> {
        Arc::new(Outcome {
            partition,
            result: OnceLock::new(),
            first_chunk: OnceLock::new(),
            wakers: Mutex::default(),
        })
    }

    pub fn is_complete(&self) -> bool {
        self.result.get().is_some()
    }

    fn set(&self, result: Result<Position>) {
        let _ = self.result.set(result);
        let wakers = std::mem::take(&mut *lock(&self.wakers));
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// An entry without a receipt. It always completes its outcome and returns its memory.
pub(crate) struct PendingSend {
    pub(super) pending: Arc<Pending>,
    pub(super) outcome: Arc<Outcome>,
    pub(super) bytes: usize,
    /// False for all chunks of a message but the last.
    pub(super) is_last: bool,
    result: Option<Result<Position>>,
    operation: Option<Operation>,
}

impl PendingSend {
    pub(super) fn new(pending: &Arc<Pending>, outcome: Arc<Outcome>, bytes: usize) -> PendingSend {
        PendingSend {
            pending: pending.clone(),
            outcome,
            bytes,
            is_last: true,
            result: None,
            operation: None,
        }
    }

    /// Has the transaction of `operation` wait for the outcome.
    pub(super) fn part_of(mut self, operation: Option<&Operation>) -> PendingSend {
        self.operation = operation.map(Operation::fork);
        self
    }

    pub fn complete(mut self, result: Result<Position>) {
        self.result = Some(result);
    }

    /// Takes over its share of the pending memory, which then outlives the send.
    pub fn take_memory(&mut self) -> Reservation {
        Reservation {
            pending: self.pending.clone(),
            bytes: std::mem::take(&mut self.bytes),
        }
    }
}

/// A share of `max_pending_bytes`, returned when it is dropped.
pub(crate) struct Reservation {
    pending: Arc<Pending>,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.pending.memory.add_permits(self.bytes);
    }
}

impl Drop for PendingSend {
    fn drop(&mut self) {
        self.pending.memory.add_permits(self.bytes);
        let result = self.result.take();
        match result.unwrap_or_else(|| Err(Error::closed("client"))) {
            Ok(position) if !self.is_last => drop(self.outcome.first_chunk.set(position)),
            Ok(position) => self.outcome.set(Ok(position)),
            Err(error) => {
                lock(&self.pending.failure).get_or_insert_with(|| error.clone());
                self.outcome.set(Err(error));
            }
        }
        if let Some(operation) = self.operation.take()
            && let Some(result) = self.outcome.result.get()
        {
            operation.finish(result);
        }
    }
}
