//! A caller's share of a shard: its part of the credit, and its place in the order of commands.

use super::shard_inbox::ShardClosed;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A shard's total credit: the bytes of commands that may be queued.
pub const COMMAND_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// What one caller may hold or wait for. The others get the rest at once.
pub const SHARE_BYTES_MAX: u32 = COMMAND_BYTES_MAX / 4 * 3;

/// The shares of one shard.
pub struct Shares {
    credit: Arc<Semaphore>,
    by_caller: Mutex<BTreeMap<String, Weak<Share>>>,
    own: Arc<Share>,
}

/// What all connections of one role or tenant use together.
pub struct Share {
    credit: Arc<Semaphore>,
    shard_credit: Arc<Semaphore>,
    /// The turn of its last batch. It changes only under the lock of the shard's queue.
    last_turn: AtomicU64,
}

/// Capacity of the inbox, which is acquired for commands and submitted with them.
pub struct Credit {
    share: Arc<Share>,
    of_share: OwnedSemaphorePermit,
    _of_shard: OwnedSemaphorePermit,
}

impl Default for Shares {
    fn default() -> Shares {
        let credit = Arc::new(Semaphore::new(COMMAND_BYTES_MAX as usize));
        Shares {
            own: Share::new(&credit),
            credit,
            by_caller: Mutex::default(),
        }
    }
}

impl Shares {
    /// The share of the broker itself: admin requests and replicators.
    pub fn own(&self) -> Arc<Share> {
        Arc::clone(&self.own)
    }

    /// A caller's share lasts as long as one of its connections has it.
    pub fn of(&self, caller: &str) -> Arc<Share> {
        let mut by_caller = self
            .by_caller
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = by_caller.get(caller).and_then(Weak::upgrade) {
            return share;
        }
        by_caller.retain(|_, share| share.strong_count() > 0);
        let share = Share::new(&self.credit);
        by_caller.insert(caller.to_owned(), Arc::downgrade(&share));
        share
    }

    /// Fails all requests for credit.
    pub(super) fn close(&self) {
        self.credit.close();
    }
}

impl Share {
    fn new(shard_credit: &Arc<Semaphore>) -> Arc<Share> {
        Arc::new(Share {
            credit: Arc::new(Semaphore::new(SHARE_BYTES_MAX as usize)),
            shard_credit: Arc::clone(shard_credit),
            last_turn: AtomicU64::new(0),
        })
    }

    /// Acquires credit if it is available and no other request is waiting.
    pub fn try_credit(self: &Arc<Share>, cost: u32) -> Option<Credit> {
        let acquire = |from: &Arc<Semaphore>| Arc::clone(from).try_acquire_many_owned(cost).ok();
        Some(Credit {
            of_share: acquire(&self.credit)?,
            _of_shard: acquire(&self.shard_credit)?,
            share: Arc::clone(self),
        })
    }

    /// Waits for credit; first come, first served.
    pub async fn credit(self: Arc<Share>, cost: u32) -> Result<Credit, ShardClosed> {
        let acquire = |from: &Arc<Semaphore>| Arc::clone(from).acquire_many_owned(cost);
        Ok(Credit {
            of_share: acquire(&self.credit).await.map_err(|_| ShardClosed)?,
            _of_shard: acquire(&self.shard_credit).await.map_err(|_| ShardClosed)?,
            share: self,
        })
    }
}

impl Credit {
    pub(super) fn bytes(&self) -> usize {
        self.of_share.num_permits()
    }

    /// The place of its batch in the queue. A share's batches follow each other by their cost, from the
    /// turn that the shard has reached. So each share gets as much done as any other that has work.
    pub(super) fn take_turn(&self, current_turn: u64) -> u64 {
        let last_turn = &self.share.last_turn;
        let turn = last_turn.load(Relaxed).max(current_turn) + self.bytes() as u64;
        last_turn.store(turn, Relaxed);
        turn
    }
}
