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

/// The counters of a store on a cluster of bookies, since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationStats {
    /// Ensemble changes written to the metadata store.
    pub ensemble_changes: u64,
    /// Appends that failed.
    pub add_errors: u64,
    /// Reads that failed.
    pub read_errors: u64,
    /// Reads sent to another replica because the first was slow.
    pub speculative_reads: u64,
    /// Confirmed appends per latency bucket, not cumulative. The last bucket is the overflow.
    pub add_latency_buckets: [u64; ReplicationStats::ADD_LATENCY_BOUNDS_MICROS.len() + 1],
    /// The total latency of the confirmed appends.
    pub add_latency_sum_micros: u64,
    /// Bookies now registered as writable.
    pub writable_bookies: u64,
    /// Bookies now registered as read-only.
    pub read_only_bookies: u64,
    /// Bookies now avoided after repeated errors.
    pub quarantined_bookies: u64,
}

impl ReplicationStats {
    /// The inclusive upper bounds of the latency buckets, as in Pulsar's managed ledger metrics.
    pub const ADD_LATENCY_BOUNDS_MICROS: [u64; 9] = [
        500, 1_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 1_000_000,
    ];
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
