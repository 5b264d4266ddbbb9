//! The session registry, which routes events to sessions and counts connections per address.

use crate::memory_manager::{MemoryManager, OutboundGuard};
use hulse_events::{SessionEvent, ToSession};
use hulse_model::SessionId;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// A session's ordered queue of event batches. The channel has no limit of its own; the session's
/// outstanding requests bound it (see `threads::shard_inbox`).
pub type Mailbox = UnboundedReceiver<EventBatch>;

/// Events for one session.
#[derive(Debug)]
pub struct EventBatch {
    /// The events, in order.
    pub events: Vec<SessionEvent>,
    /// Permissions have changed, so the session must check its own again.
    pub permissions_changed: bool,
    /// Counts the events' entries as outbound memory until dropped.
    pub memory_guard: OutboundGuard,
}

/// All sessions of this process.
#[derive(Default)]
pub struct SessionRegistry {
    /// Shards only read it, so they do not wait for each other.
    sessions: RwLock<Sessions>,
    memory: Arc<MemoryManager>,
    connection_closed: Notify,
}

#[derive(Default)]
struct Sessions {
    mailboxes: HashMap<SessionId, UnboundedSender<EventBatch>, foldhash::fast::FixedState>,
    connections: u32,
    by_address: BTreeMap<IpAddr, u32>,
    last_id: u64,
}

/// Limits for [`SessionRegistry::register`]; 0 means unlimited.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Total connections.
    pub connections_max: u32,
    /// Connections from one address.
    pub per_address_max: u32,
}

impl SessionRegistry {
    /// Creates a registry that accounts queued entries to `memory`.
    pub fn new(memory: Arc<MemoryManager>) -> SessionRegistry {
        SessionRegistry {
            memory,
            ..SessionRegistry::default()
        }
    }

    /// Registers a connection, or returns the reason for rejecting it.
    pub fn register(
        &self,
        address: IpAddr,
        limits: ConnectionLimits,
    ) -> Result<(SessionId, Mailbox), String> {
        let mut sessions = self.write();
        if limits.connections_max != 0 && sessions.connections >= limits.connections_max {
            return Err(format!(
                "Reached the maximum number of connections: {} are open (brokerMaxConnections)",
                sessions.connections
            ));
        }
        let address_count = sessions.by_address.get(&address).copied().unwrap_or(0);
        if limits.per_address_max != 0 && address_count >= limits.per_address_max {
            return Err(format!(
                "Reached the maximum number of connections from {address}: {address_count} are open (brokerMaxConnectionsPerIp)"
            ));
        }
        sessions.connections += 1;
        *sessions.by_address.entry(address).or_insert(0) += 1;
        Ok(sessions.add())
    }

    /// Registers a session without a connection, for the broker's own requests to topics.
    pub fn register_internal(&self) -> (SessionId, Mailbox) {
        self.write().add()
    }

    /// Removes a closed connection. Later events for it are dropped.
    pub fn unregister(&self, session: SessionId, address: IpAddr) {
        let mut sessions = self.write();
        sessions.mailboxes.remove(&session);
        sessions.connections = sessions.connections.saturating_sub(1);
        if let Some(count) = sessions.by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                sessions.by_address.remove(&address);
            }
        }
        drop(sessions);
        self.connection_closed.notify_waiters();
    }

    /// Waits until no connection is left.
    pub async fn wait_until_empty(&self) {
        loop {
            let left = self.connection_closed.notified();
            tokio::pin!(left);
            left.as_mut().enable();
            if self.connections() == 0 {
                return;
            }
            left.await;
        }
    }

    /// How many connections there are.
    pub fn connections(&self) -> u32 {
        self.read().connections
    }

    /// Sends events to their mailboxes as one ordered batch per session.
    pub fn dispatch(&self, events: impl Iterator<Item = ToSession>) {
        let mut batches: Vec<(SessionId, Vec<SessionEvent>)> = Vec::new();
        let mut indexes: HashMap<SessionId, usize, foldhash::fast::FixedState> = HashMap::default();
        for ToSession { session, event } in events {
            let index = *indexes.entry(session).or_insert_with(|| {
                batches.push((session, Vec::new()));
                batches.len() - 1
            });
            if let Some((_, batch)) = batches.get_mut(index) {
                batch.push(event);
            }
        }
        if batches.is_empty() {
            return;
        }
        let sessions = self.read();
        for (session, events) in batches {
            if let Some(mailbox) = sessions.mailboxes.get(&session) {
                let memory_guard =
                    OutboundGuard::new(&self.memory, events.iter().map(entry_bytes).sum());
                // Events for a closing session are dropped.
                let _ = mailbox.send(EventBatch {
                    events,
                    permissions_changed: false,
                    memory_guard,
                });
            }
        }
    }

    /// Tells every session that permissions have changed.
    pub fn recheck_permissions(&self) {
        for mailbox in self.read().mailboxes.values() {
            let _ = mailbox.send(EventBatch {
                events: Vec::new(),
                permissions_changed: true,
                memory_guard: OutboundGuard::new(&self.memory, 0),
            });
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, Sessions> {
        // Nothing that can panic runs under this lock.
        self.sessions.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Sessions> {
        (self.sessions.write()).unwrap_or_else(PoisonError::into_inner)
    }
}

fn entry_bytes(event: &SessionEvent) -> u64 {
    match event {
        SessionEvent::Deliver { deliveries, .. } => deliveries
            .iter()
            .map(|delivery| delivery.entry.len() as u64)
            .sum(),
        _ => 0,
    }
}

impl Sessions {
    fn add(&mut self) -> (SessionId, Mailbox) {
        self.last_id += 1;
        let session = SessionId(self.last_id);
        let (sender, receiver) = unbounded_channel();
        self.mailboxes.insert(session, sender);
        (session, receiver)
    }
}

#[cfg(test)]
mod tests;
