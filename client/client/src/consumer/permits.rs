//! Exact permits (PIP-491).
//!
//! Each entry owns a [`Lease`] of the permits that the broker debited for it. Dropping the lease is
//! the only way to return them, so every path returns them exactly once, whatever becomes of the
//! entry's messages. They go to the [`Credit`] of the incarnation that received the entry, which
//! nothing reads once the consumer has subscribed again.

use super::Partition;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The permits returned to one incarnation of a partition's consumer.
pub(crate) struct Credit {
    partition: Arc<Partition>,
    incarnation: u64,
    /// Not yet taken by the driver.
    released: AtomicU64,
    /// The value of `released` at which to wake the driver.
    wanted: AtomicU64,
}

/// A value of `wanted` that is never reached.
const NEVER: u64 = u64::MAX;

impl Credit {
    pub fn new(partition: Arc<Partition>, incarnation: u64) -> Arc<Credit> {
        Arc::new(Credit {
            partition,
            incarnation,
            released: AtomicU64::new(0),
            wanted: AtomicU64::new(NEVER),
        })
    }

    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub fn take_released(&self) -> u64 {
        self.released.swap(0, SeqCst)
    }

    /// Asks to be woken once this many more permits are released. Returns false if they already
    /// are.
    pub fn wait_for(&self, permits: Option<u64>) -> bool {
        let wanted = permits.unwrap_or(NEVER);
        self.wanted.store(wanted, SeqCst);
        self.released.load(SeqCst) < wanted
    }
}

/// The permits and the prefetch memory of one entry.
pub(crate) struct Lease {
    credit: Arc<Credit>,
    permits: u64,
    bytes: u64,
}

impl Lease {
    pub fn new(credit: &Arc<Credit>, permits: u64, bytes: u64) -> Lease {
        credit.partition.hold(permits, bytes);
        Lease {
            credit: credit.clone(),
            permits,
            bytes,
        }
    }

    pub fn permits(&self) -> u64 {
        self.permits
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn partition(&self) -> &Arc<Partition> {
        &self.credit.partition
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let credit = &*self.credit;
        credit.partition.release(self.permits, self.bytes);
        let released = credit.released.fetch_add(self.permits, SeqCst) + self.permits;
        if released >= credit.wanted.load(SeqCst) && credit.wanted.swap(NEVER, SeqCst) != NEVER {
            credit.partition.replenish();
        }
    }
}
