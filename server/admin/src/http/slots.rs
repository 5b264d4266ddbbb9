//! The limit on HTTP connections. Kept connections cannot lock a new one out: while it waits, responses close
//! their connections, and so does the one that has waited longest for a request.

use futures_util::FutureExt;
use futures_util::future::Shared;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};

/// How long a connection is safe from eviction after it was accepted, or has taken a part of a response.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The open connections.
#[derive(Debug, Default)]
pub struct Slots {
    table: Mutex<Table>,
    released: Notify,
}

#[derive(Debug, Default)]
struct Table {
    connections: BTreeMap<u64, Connection>,
    last_id: u64,
    has_waiter: bool,
}

#[derive(Debug)]
struct Connection {
    served_at: Instant,
    admitted_requests: usize,
    /// Dropping it evicts the connection.
    keep_open: Option<oneshot::Sender<()>>,
}

/// A connection's place, which is freed on drop.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<Slots>,
    id: u64,
    eviction: Eviction,
}

/// Completes when its connection must close.
pub type Eviction = Shared<oneshot::Receiver<()>>;

impl Slots {
    /// Waits until fewer than `max` connections are open. Only one call may wait at a time.
    pub async fn admit(self: &Arc<Self>, max: usize) -> Slot {
        loop {
            let released = self.released.notified();
            match self.try_admit(max) {
                Ok(slot) => return slot,
                Err(retry_at) => _ = timeout_at(retry_at, released).await,
            }
        }
    }

    pub fn count(&self) -> usize {
        self.table().connections.len()
    }

    fn try_admit(self: &Arc<Self>, max: usize) -> Result<Slot, Instant> {
        let (mut table, now) = (self.table(), Instant::now());
        table.has_waiter = table.connections.len() >= max;
        if table.has_waiter {
            return Err(table.evict_oldest(now));
        }
        let (keep_open, eviction) = oneshot::channel();
        table.last_id += 1;
        let id = table.last_id;
        let connection = Connection {
            served_at: now,
            admitted_requests: 0,
            keep_open: Some(keep_open),
        };
        table.connections.insert(id, connection);
        Ok(Slot {
            slots: Arc::clone(self),
            id,
            eviction: eviction.shared(),
        })
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Returns when to try again, unless a connection closes first.
    fn evict_oldest(&mut self, now: Instant) -> Instant {
        let candidates = self.connections.values_mut().filter(|connection| {
            connection.admitted_requests == 0 && connection.keep_open.is_some()
        });
        if let Some(oldest) = candidates.min_by_key(|connection| connection.served_at) {
            let evictable_at = oldest.served_at + GRACE_PERIOD;
            if now < evictable_at {
                return evictable_at;
            }
            oldest.keep_open = None;
        }
        now + GRACE_PERIOD
    }
}

impl Slot {
    pub fn eviction(&self) -> Eviction {
        self.eviction.clone()
    }

    /// Whether a new connection waits for a slot.
    pub fn is_wanted(&self) -> bool {
        self.slots.table().has_waiter
    }

    /// Call when the peer has taken a part of a response. What it sends does not count, or it could keep
    /// the slot by trickling.
    pub fn on_written(&self) {
        self.update(|connection| connection.served_at = Instant::now());
    }

    /// Protects the connection from eviction until [`Self::on_handled`].
    pub fn on_admitted(&self) {
        self.update(|connection| connection.admitted_requests += 1);
    }

    pub fn on_handled(&self) {
        self.update(|connection| {
            connection.admitted_requests -= 1;
            connection.served_at = Instant::now();
        });
    }

    fn update(&self, change: impl FnOnce(&mut Connection)) {
        if let Some(connection) = self.slots.table().connections.get_mut(&self.id) {
            change(connection);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.table().connections.remove(&self.id);
        self.slots.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
