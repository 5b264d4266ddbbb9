//! The prefetched entries of all partitions of a consumer, in the order of their arrival.
//!
//! They stay compressed and encrypted until the application asks for a message.

use super::permits::{Credit, Lease};
use crate::Error;
use crate::util::lock;
use hulse_client_core::Received;
use hulse_model::Position;
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::Notify;

/// The memory that an entry takes besides its encoded bytes.
const ENTRY_OVERHEAD: usize =
    size_of::<Entry>() + size_of::<Received>() + size_of::<MessageMetadata>() + 64;

pub(crate) struct Entry {
    pub lease: Lease,
    /// See `Partition::generation`.
    pub(super) generation: u64,
    pub(super) position: Position,
    /// `None` if the entry was unreadable and is already acknowledged.
    pub(super) received: Option<Box<Received>>,
    /// How many of its first messages precede the position that was asked for.
    pub(super) skip: u32,
}

impl Entry {
    pub fn new(
        credit: &Arc<Credit>,
        position: Position,
        received: Option<Box<Received>>,
        skip: u32,
    ) -> Entry {
        let (permits, bytes) = received.as_ref().map_or((0, 0), |it| {
            let properties = it.metadata.properties.len() * size_of::<KeyValue>();
            let metadata = it.metadata.encoded_len() + properties;
            (it.permits, it.payload.len() + metadata)
        });
        let lease = Lease::new(credit, permits.into(), (bytes + ENTRY_OVERHEAD) as u64);
        Entry {
            generation: lease.partition().generation(),
            lease,
            position,
            received,
            skip,
        }
    }

    pub(super) fn is_stale(&self) -> bool {
        self.generation != self.lease.partition().generation()
    }
}

#[derive(Default)]
pub(crate) struct Queue {
    entries: Mutex<VecDeque<Entry>>,
    /// Wakes all waiting receivers when there may be a message, or the consumer has ended.
    pub(super) changed: Arc<Notify>,
    /// Why the consumer has ended.
    end: OnceLock<Error>,
    ended: Notify,
    pub(super) open_partitions: AtomicU64,
    pub(super) is_paused: AtomicBool,
}

impl Queue {
    pub(super) fn append(&self, entries: &mut Vec<Entry>) {
        lock(&self.entries).extend(entries.drain(..));
        self.changed.notify_waiters();
    }

    pub(super) fn pop(&self) -> Option<Entry> {
        lock(&self.entries).pop_front()
    }

    pub(super) fn remove_stale(&self) {
        lock(&self.entries).retain(|entry| !entry.is_stale());
    }

    /// Makes every receive fail from now on. The first error is kept.
    pub(super) fn end(&self, error: Error) {
        let _ = self.end.set(error);
        self.changed.notify_waiters();
        self.ended.notify_one();
    }

    pub(super) fn end_error(&self) -> Option<&Error> {
        self.end.get()
    }

    /// For one waiter only.
    pub(super) async fn ended(&self) {
        self.ended.notified().await;
    }
}
