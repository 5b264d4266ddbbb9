//! The queue through which other threads reach a driver.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use hulse_ledger_store::LedgerRequest;
use hulse_metadata_store::MetadataReply;

pub(crate) enum Message {
    Requests(Vec<LedgerRequest>),
    Metadata(Vec<MetadataReply>),
    Ping(Ping),
    /// A driver has found the bookie with this id unresponsive.
    Unresponsive(String),
    /// The shard has room for more read results.
    ReadCapacity,
    Stop,
}

/// Calls a function once every clone has been answered.
#[derive(Clone)]
pub(crate) struct Ping(Arc<Mutex<Box<dyn FnOnce() + Send>>>);

impl Ping {
    pub(crate) fn new(on_alive: Box<dyn FnOnce() + Send>) -> Ping {
        Ping(Arc::new(Mutex::new(on_alive)))
    }

    pub(crate) fn answer(self) {
        if let Some(Ok(on_alive)) = Arc::into_inner(self.0).map(Mutex::into_inner) {
            on_alive();
        }
    }
}

#[derive(Default)]
pub(crate) struct Inbox(Mutex<(Vec<Message>, Option<Waker>)>);

impl Inbox {
    pub(crate) fn push(&self, message: Message) {
        let mut queue = lock(&self.0);
        queue.0.push(message);
        let waker = queue.1.take();
        drop(queue);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Moves all messages to `into`. The next one wakes `waker`.
    pub(crate) fn take(&self, into: &mut Vec<Message>, waker: &Waker) {
        let mut queue = lock(&self.0);
        into.append(&mut queue.0);
        queue.1.get_or_insert_with(|| waker.clone());
    }
}

/// Ignores poisoning, because a panic ends the process.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
