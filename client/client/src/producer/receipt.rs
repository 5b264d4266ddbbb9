//! The outcome of a send. The messages of an entry share one.

use super::hooks::Observer;
use crate::message_id::Origin;
use crate::stats::{Counter, LatencyRecorder};
use crate::transaction::Operation;
use crate::util::lock;
use crate::{Error, MessageId, ProducerStats, Result};
use hulse_model::Position;
use hulse_pulsar_wire::client::ClusterId;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Instant;
use tokio::sync::Semaphore;

/// The future of a queued message's id, which completes when the broker has stored it. Dropping it
/// does not affect the message.
pub struct Receipt {
    outcome: Arc<Outcome>,
    batch_index: Option<u32>,
    /// Its place in `Waiting::wakers`.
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

    pub(super) fn observe(&self, observer: Observer) {
        let mut waiting = lock(&self.outcome.waiting);
        let Some(result) = self.outcome.result.get() else {
            return waiting.observers.push((self.batch_index, observer));
        };
        drop(waiting);
        observer.finish(&self.outcome.id(result, self.batch_index));
    }
}

impl Future for Receipt {
    type Output = Result<MessageId>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<MessageId>> {
        let this = self.get_mut();
        let outcome = &*this.outcome;
        let result = outcome.result.get().or_else(|| {
            let wakers = &mut lock(&outcome.waiting).wakers;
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
        Poll::Ready(outcome.id(result, this.batch_index))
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
    messages_sent: Counter,
    bytes_sent: Counter,
    messages_failed: Counter,
    latency: LatencyRecorder,
}

impl Pending {
    pub fn new(max_bytes: usize) -> Pending {
        Pending {
            memory: Semaphore::new(max_bytes),
            failure: Mutex::default(),
            messages_sent: Counter::default(),
            bytes_sent: Counter::default(),
            messages_failed: Counter::default(),
            latency: LatencyRecorder::default(),
        }
    }

    pub fn stats(&self, max_bytes: usize, queued: impl FnOnce() -> u64) -> ProducerStats {
        let (messages_sent, messages_failed) =
            (self.messages_sent.get(), self.messages_failed.get());
        ProducerStats {
            messages_sent,
            bytes_sent: self.bytes_sent.get(),
            messages_failed,
            pending_messages: queued().saturating_sub(messages_sent + messages_failed),
            pending_bytes: max_bytes.saturating_sub(self.memory.available_permits()) as u64,
            latency: self.latency.snapshot(),
        }
    }
}

pub(super) struct Outcome {
    partition: Option<u32>,
    result: OnceLock<Result<Position>>,
    first_chunk: OnceLock<Position>,
    origin: OnceLock<Origin>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    wakers: Vec<Waker>,
    /// Each with its message's index in the batch.
    observers: Vec<(Option<u32>, Observer)>,
}

impl Outcome {
    pub fn new(partition: Option<u32>) -> Arc<Outcome> {
        Arc::new(Outcome {
            partition,
            result: OnceLock::new(),
            first_chunk: OnceLock::new(),
            origin: OnceLock::new(),
            waiting: Mutex::default(),
        })
    }

    pub fn is_complete(&self) -> bool {
        self.result.get().is_some()
    }

    fn id(&self, result: &Result<Position>, batch_index: Option<u32>) -> Result<MessageId> {
        result.clone().map(|position| MessageId {
            position,
            batch_index,
            partition: self.partition,
            first_chunk: self.first_chunk.get().copied(),
            context: crate::message_id::Context {
                origin: self.origin.get().copied(),
                ..Default::default()
            },
        })
    }

    fn set(&self, result: Result<Position>) {
        let mut waiting = lock(&self.waiting);
        while !waiting.observers.is_empty() {
            let observers = std::mem::take(&mut waiting.observers);
            drop(waiting);
            for (batch_index, observer) in observers {
                observer.finish(&self.id(&result, batch_index));
            }
            waiting = lock(&self.waiting);
        }
        let _ = self.result.set(result);
        let wakers = std::mem::take(&mut waiting.wakers);
        drop(waiting);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// An entry without a receipt. It always completes its outcome and returns its memory.
pub(crate) struct PendingSend {
    pending: Arc<Pending>,
    pub(super) outcome: Arc<Outcome>,
    /// That of its transaction.
    pub cluster: Option<ClusterId>,
    bytes: usize,
    /// 0 for all chunks of a message but the last.
    messages: u32,
    payload_bytes: usize,
    queued_at: Instant,
    result: Option<Result<Position>>,
    operation: Option<Operation>,
}

impl PendingSend {
    pub(super) fn new(pending: &Arc<Pending>, outcome: Arc<Outcome>) -> PendingSend {
        PendingSend {
            pending: pending.clone(),
            outcome,
            cluster: None,
            bytes: 0,
            messages: 0,
            payload_bytes: 0,
            queued_at: Instant::now(),
            result: None,
            operation: None,
        }
    }

    pub(super) fn add_message(&mut self, payload_bytes: usize, reserved: usize) {
        self.messages += 1;
        self.payload_bytes += payload_bytes;
        self.bytes += reserved;
    }

    pub(super) fn earlier_chunk(&self) -> PendingSend {
        let mut chunk = PendingSend::new(&self.pending, self.outcome.clone());
        chunk.cluster = self.cluster;
        chunk
    }

    /// Has the transaction of `operation` wait for the outcome.
    pub(super) fn part_of(mut self, operation: Option<&Operation>) -> PendingSend {
        self.operation = operation.map(Operation::fork);
        self.cluster = operation.map(|it| it.progress().cluster());
        self
    }

    /// Notes where it is stored.
    pub fn set_origin(&self, origin: Origin) {
        if self.messages > 0 {
            let _ = self.outcome.origin.set(origin);
        }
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
        // An earlier chunk may have failed.
        let result = self.outcome.result.get().cloned().or(self.result.take());
        let (pending, messages) = (&self.pending, u64::from(self.messages));
        match result.unwrap_or_else(|| Err(Error::closed("client"))) {
            Ok(position) if messages == 0 => drop(self.outcome.first_chunk.set(position)),
            Ok(position) => {
                pending.messages_sent.add(messages);
                pending.bytes_sent.add(self.payload_bytes as u64);
                pending.latency.record(self.queued_at.elapsed(), messages);
                self.outcome.set(Ok(position));
            }
            Err(error) => {
                pending.messages_failed.add(messages);
                if !self.outcome.is_complete() {
                    lock(&pending.failure).get_or_insert_with(|| error.clone());
                }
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
