//! The interface between the broker and a ledger store.
//!
//! Each shard opens one [`LedgerClient`]. The store does its I/O on its own threads or tasks and
//! hands the replies to the shard's [`ReplySink`].

pub use hulse_model::OpId;
pub use hulse_model::ledger::*;
use std::sync::Arc;

/// A ledger store shared by all shards of a broker.
pub trait LedgerStore: Send + Sync {
    /// Opens a client whose replies go to `sink`.
    fn connect(&self, sink: Arc<dyn ReplySink>) -> Box<dyn LedgerClient>;

    /// Calls `on_alive` once the store's write path has responded. For health checks.
    fn ping(&self, on_alive: Box<dyn FnOnce() + Send>);

    /// The store's counters, or `None` if it does not replicate.
    fn stats(&self) -> Option<ReplicationStats> {
        None
    }
}

/// One shard's access to a ledger store. Operation ids are scoped to the client, and must leave the
/// highest bit clear.
pub trait LedgerClient: Send + Sync {
    /// Submits requests in order. Never waits for I/O; errors are reported as replies.
    fn submit(&self, requests: Vec<LedgerRequest>);

    /// Whether the caller should stop accepting publishes. True only while this client has
    /// unconfirmed appends, so that a reply is certain to wake the caller.
    fn is_saturated(&self) -> bool;
}

/// The queue that receives one client's replies.
pub trait ReplySink: Send + Sync {
    /// Queues replies in order, without blocking or waking their receiver. A store may call this
    /// under its own lock.
    fn push(&self, replies: Vec<LedgerReply>);

    /// Has the queued replies processed. The store must hold no lock, because the receiver may
    /// submit new requests from within this call.
    fn wake(&self, wakeup: Wakeup);

    /// Blocks while too many bytes of read results are queued.
    fn wait_for_read_capacity(&self);
}

/// How the receiver of replies is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakeup {
    /// Signal the receiver's thread.
    Signal,
    /// The calling thread is idle, so the receiver may process a few replies on it.
    Inline,
}
