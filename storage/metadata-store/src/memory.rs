//! An in-memory store that provides exactly the guarantees of the interface.
//!
//! [`MemoryStore::reliable`] replies immediately and in order. [`MemoryStore::with_faults`] injects
//! what a real store may do: delays, reordering across paths, timeouts of requests that take effect
//! earlier, later or never, concurrent writers and session loss. Faults are deterministic for a
//! given RNG seed.

use crate::api::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use crate::tree::{SessionId, Tree};
use crate::watch::Watches;
use bytes::Bytes;
use hulse_io::Rng;
use hulse_model::WallTime;
use std::collections::{BTreeMap, VecDeque};

/// The session used by [`MemoryStore::write_externally`].
const OTHER_WRITER: SessionId = SessionId::MAX;

/// Fault probabilities, each out of 1000.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Faults {
    /// A request, reply or notification is delayed by one more step. Capped at 900.
    pub delay: u64,
    /// A request fails with `Timeout`. Two thirds of these still take effect, before any later
    /// request on the same path.
    pub timeout: u64,
    /// Another writer rewrites the key with the same value just before a change is applied.
    pub other_writer: u64,
    /// The session is lost, per step.
    pub session_loss: u64,
    /// A notification is delivered again.
    pub duplicate_notification: u64,
}

impl Faults {
    /// Delays, reordering and duplicate notifications, but no failures.
    #[must_use]
    pub fn delays_only() -> Faults {
        Faults {
            delay: 400,
            timeout: 0,
            other_writer: 0,
            session_loss: 0,
            duplicate_notification: 200,
        }
    }

    /// All kinds of fault.
    #[must_use]
    pub fn all() -> Faults {
        Faults {
            delay: 400,
            timeout: 150,
            other_writer: 100,
            session_loss: 10,
            duplicate_notification: 200,
        }
    }
}

struct PendingRequest {
    request: MetadataRequest,
    /// A `Timeout` was already sent, but the request has yet to take effect.
    replied: bool,
}

/// An in-memory store for one client. [`MemoryStore::write_externally`] simulates other clients.
pub struct MemoryStore {
    tree: Tree,
    /// `None` disables fault injection.
    faults: Option<Faults>,
    watches: Watches,
    wall: WallTime,
    session: SessionId,
    connected: bool,
    /// Lost sessions whose ephemeral keys still exist.
    expiring: Vec<SessionId>,
    /// Requests in arrival order (without fault injection).
    inbox: Vec<MetadataRequest>,
    /// Pending requests by path (with fault injection).
    queues: BTreeMap<String, VecDeque<PendingRequest>>,
    /// Undelivered replies by path.
    pending_replies: BTreeMap<String, VecDeque<MetadataReply>>,
    /// Paths with undelivered change notifications.
    notifications: Vec<String>,
    /// `SessionLost` and `SessionEstablished` events for the next step.
    session_events: Vec<MetadataReply>,
}

impl MemoryStore {
    /// Creates a store that replies to all requests in the next step, in order.
    #[must_use]
    pub fn reliable() -> MemoryStore {
        MemoryStore::new(None)
    }

    /// Creates a store that injects faults.
    #[must_use]
    pub fn with_faults(faults: Faults) -> MemoryStore {
        MemoryStore::new(Some(Faults {
            delay: faults.delay.min(900),
            ..faults
        }))
    }

    fn new(faults: Option<Faults>) -> MemoryStore {
        MemoryStore {
            tree: Tree::default(),
            faults,
            watches: Watches::default(),
            wall: WallTime(0),
            session: 1,
            connected: true,
            expiring: Vec::new(),
            inbox: Vec::new(),
            queues: BTreeMap::new(),
            pending_replies: BTreeMap::new(),
            notifications: Vec::new(),
            session_events: Vec::new(),
        }
    }

    /// Sets the timestamp for subsequent writes. Initially 0.
    pub fn set_time(&mut self, wall: WallTime) {
        self.wall = wall;
    }

    /// Watches a prefix; see [`Watches`].
    pub fn watch(&mut self, prefix: &str) -> Result<(), MetadataError> {
        self.watches.watch(prefix)
    }

    /// Queues requests. A later [`step`](MemoryStore::step) returns their replies.
    pub fn submit(&mut self, requests: Vec<MetadataRequest>) {
        if self.faults.is_none() {
            self.inbox.extend(requests);
            return;
        }
        for request in requests {
            let queue = self.queues.entry(request.path().to_owned()).or_default();
            queue.push_back(PendingRequest {
                request,
                replied: false,
            });
        }
    }

    /// Processes requests and returns the replies that are due. `rng` is used only for fault
    /// injection.
    pub fn step(&mut self, rng: &mut dyn Rng) -> Vec<MetadataReply> {
        match self.faults {
            None => self.step_reliably(),
            Some(faults) => self.step_with_faults(faults, rng),
        }
    }

    /// Whether no requests, replies, notifications or session changes are pending.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let is_drained =
            self.inbox.is_empty() && self.queues.is_empty() && self.pending_replies.is_empty();
        is_drained
            && self.notifications.is_empty()
            && self.session_events.is_empty()
            && self.connected
            && self.expiring.is_empty()
    }

    /// The actual contents, for test assertions.
    #[must_use]
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Writes (`Some`) or deletes (`None`) a key immediately and unconditionally, as another
    /// client.
    pub fn write_externally(
        &mut self,
        path: &str,
        value: Option<Bytes>,
    ) -> Result<(), MetadataError> {
        match value {
            Some(value) => {
                self.tree.put(
                    path,
                    value,
                    Expect::Anything,
                    KeyKind::Persistent,
                    OTHER_WRITER,
                    self.wall,
                )?;
                self.notify_change(path.to_owned());
            }
            None => {
                if self.tree.delete(path, Expect::Anything)? {
                    self.notify_change(path.to_owned());
                }
            }
        }
        Ok(())
    }

    /// Expires the session. Pending requests time out without effect, the ephemeral keys are
    /// removed (with a delay under fault injection), and a new session follows.
    pub fn lose_session(&mut self) {
        if !self.connected {
            return;
        }
        self.connected = false;
        self.expiring.push(self.session);
        self.session_events.push(MetadataReply::SessionLost);
        for (path, queue) in std::mem::take(&mut self.queues) {
            for pending in queue.into_iter().filter(|pending| !pending.replied) {
                self.queue_reply(&path, timed_out(&pending.request));
            }
        }
        for request in std::mem::take(&mut self.inbox) {
            let path = request.path().to_owned();
            self.queue_reply(&path, timed_out(&request));
        }
    }

    fn step_reliably(&mut self) -> Vec<MetadataReply> {
        let mut replies: Vec<MetadataReply> = std::mem::take(&mut self.pending_replies)
            .into_values()
            .flatten()
            .collect();
        if !self.connected {
            self.expire_sessions(|_| true);
            self.establish_session();
        }
        replies.append(&mut self.session_events);
        for request in std::mem::take(&mut self.inbox) {
            replies.push(self.apply(&request));
        }
        replies.extend(
            std::mem::take(&mut self.notifications)
                .into_iter()
                .map(|path| MetadataReply::Changed { path }),
        );
        replies
    }

    fn step_with_faults(&mut self, faults: Faults, rng: &mut dyn Rng) -> Vec<MetadataReply> {
        if self.connected && rng.chance(faults.session_loss, 1000) {
            self.lose_session();
        } else if !self.connected && !rng.chance(faults.delay, 1000) {
            self.establish_session();
        }
        self.expire_sessions(|_| !rng.chance(faults.delay, 1000));
        let mut paths: Vec<String> = self.queues.keys().cloned().collect();
        shuffle(&mut paths, rng);
        for path in paths {
            self.process_queue(&path, faults, rng);
        }
        let mut replies = std::mem::take(&mut self.session_events);
        self.deliver_replies(&mut replies, faults, rng);
        self.deliver_notifications(&mut replies, faults, rng);
        replies
    }

    fn process_queue(&mut self, path: &str, faults: Faults, rng: &mut dyn Rng) {
        let mut queue = self.queues.remove(path).unwrap_or_default();
        while !rng.chance(faults.delay, 1000) {
            let Some(mut pending) = queue.pop_front() else {
                break;
            };
            if pending.replied {
                self.apply(&pending.request);
            } else if !self.connected {
                self.queue_reply(path, timed_out(&pending.request));
            } else if rng.chance(faults.timeout, 1000) {
                self.queue_reply(path, timed_out(&pending.request));
                if rng.chance(2, 3) {
                    // The request still takes effect, possibly in this step.
                    pending.replied = true;
                    queue.push_front(pending);
                }
            } else {
                if pending.request.is_change() && rng.chance(faults.other_writer, 1000) {
                    self.bump_version(path);
                }
                let reply = self.apply(&pending.request);
                self.queue_reply(path, reply);
            }
        }
        if !queue.is_empty() {
            self.queues.insert(path.to_owned(), queue);
        }
    }

    fn bump_version(&mut self, path: &str) {
        if let Ok(Some((value, _))) = self.tree.get(path) {
            // The key exists and its path is valid, so this cannot fail.
            let _ = self.write_externally(path, Some(value));
        }
    }

    fn deliver_replies(
        &mut self,
        replies: &mut Vec<MetadataReply>,
        faults: Faults,
        rng: &mut dyn Rng,
    ) {
        let mut paths: Vec<String> = self.pending_replies.keys().cloned().collect();
        shuffle(&mut paths, rng);
        for path in paths {
            let mut pending_replies = self.pending_replies.remove(&path).unwrap_or_default();
            while !rng.chance(faults.delay, 1000) {
                let Some(reply) = pending_replies.pop_front() else {
                    break;
                };
                replies.push(reply);
            }
            if !pending_replies.is_empty() {
                self.pending_replies.insert(path, pending_replies);
            }
        }
    }

    fn deliver_notifications(
        &mut self,
        replies: &mut Vec<MetadataReply>,
        faults: Faults,
        rng: &mut dyn Rng,
    ) {
        let mut notifications = std::mem::take(&mut self.notifications);
        shuffle(&mut notifications, rng);
        for path in notifications {
            if rng.chance(faults.delay, 1000) {
                self.notifications.push(path);
                continue;
            }
            if rng.chance(faults.duplicate_notification, 1000) {
                self.notifications.push(path.clone());
            }
            replies.push(MetadataReply::Changed { path });
        }
    }

    fn apply(&mut self, request: &MetadataRequest) -> MetadataReply {
        let (reply, changed) = self.tree.apply(request, self.session, self.wall);
        if let Some(path) = changed {
            self.notify_change(path);
        }
        reply
    }

    fn establish_session(&mut self) {
        self.session += 1;
        self.connected = true;
        self.session_events.push(MetadataReply::SessionEstablished);
    }

    fn expire_sessions(&mut self, mut is_due: impl FnMut(SessionId) -> bool) {
        for session in std::mem::take(&mut self.expiring) {
            if !is_due(session) {
                self.expiring.push(session);
                continue;
            }
            for path in self.tree.end_session(session) {
                self.notify_change(path);
            }
        }
    }

    fn queue_reply(&mut self, path: &str, reply: MetadataReply) {
        self.pending_replies
            .entry(path.to_owned())
            .or_default()
            .push_back(reply);
    }

    fn notify_change(&mut self, path: String) {
        if self.watches.covers(&path) {
            self.notifications.push(path);
        }
    }
}

fn timed_out(request: &MetadataRequest) -> MetadataReply {
    request.failed(MetadataError::Timeout(request.path().to_owned()))
}

fn shuffle<T>(items: &mut [T], rng: &mut dyn Rng) {
    for upper in (1..items.len()).rev() {
        let other = usize::try_from(rng.below(upper as u64 + 1)).unwrap_or(0);
        items.swap(upper, other);
    }
}

#[cfg(test)]
mod tests;
