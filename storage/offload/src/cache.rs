//! A least-recently-used cache of downloads, finished or in progress.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use hulse_managed_ledger::offload::OffloadError;
use std::collections::HashMap;
use std::sync::Arc;

/// The copy's id, the ledger id and the block number.
pub(crate) type Key = ((u64, u64), i64, usize);

pub(crate) type Download<T> = Shared<BoxFuture<'static, Result<Arc<T>, OffloadError>>>;

pub(crate) struct Cache<T> {
    slots: HashMap<Key, Slot<T>>,
    weight: u64,
    weight_max: u64,
    /// Counts the uses of all slots.
    clock: u64,
    /// The clock at the last call of [`Cache::evict_idle`].
    idle_before: u64,
}

struct Slot<T> {
    download: Download<T>,
    weight: u64,
    used_at: u64,
    is_read: bool,
}

impl<T: Send + Sync + 'static> Cache<T> {
    pub(crate) fn new(weight_max: u64) -> Cache<T> {
        Cache {
            slots: HashMap::new(),
            weight: 0,
            weight_max,
            clock: 0,
            idle_before: 0,
        }
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.slots.contains_key(key)
    }

    /// The download, and whether this is its first use.
    pub(crate) fn get(&mut self, key: &Key) -> Option<(Download<T>, bool)> {
        let slot = self.slots.get_mut(key)?;
        self.clock += 1;
        slot.used_at = self.clock;
        let is_first = !std::mem::replace(&mut slot.is_read, true);
        Some((slot.download.clone(), is_first))
    }

    /// Starts a download on the current runtime. Returns whether an unused one had to be evicted.
    pub(crate) fn start(
        &mut self,
        key: Key,
        weight: u64,
        download: impl Future<Output = Result<T, OffloadError>> + Send + 'static,
    ) -> bool {
        let mut has_evicted_unused = false;
        while self.weight + weight > self.weight_max
            && let Some((&oldest, slot)) = self.slots.iter().min_by_key(|(_, slot)| slot.used_at)
        {
            has_evicted_unused |= !slot.is_read;
            self.remove(&oldest);
        }
        let task = tokio::spawn(download);
        let download = async move { crate::offloader::joined(task.await).map(Arc::new) };
        self.clock += 1;
        self.weight += weight;
        let slot = Slot {
            download: download.boxed().shared(),
            weight,
            used_at: self.clock,
            is_read: false,
        };
        self.weight -= self.slots.insert(key, slot).map_or(0, |old| old.weight);
        has_evicted_unused
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        self.weight -= self.slots.remove(key).map_or(0, |slot| slot.weight);
    }

    /// Evicts what has not been used since the previous call.
    pub(crate) fn evict_idle(&mut self) {
        let idle_before = std::mem::replace(&mut self.idle_before, self.clock);
        self.slots.retain(|_, slot| slot.used_at > idle_before);
        self.weight = self.slots.values().map(|slot| slot.weight).sum();
    }
}
