//! The memory that a consumer holds over all its partitions, and its limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// What staging leaves each partition under any pressure.
const STAGED_SHARE_MIN: u64 = 64 * 1024;

/// The bounds of what waiting dead letters may hold, which is a quarter of the budget.
const DEAD_LETTER_BYTES: (u64, u64) = (1024 * 1024, 16 * 1024 * 1024);

/// How far the rest of a chunked message may exceed the hard limit.
pub(crate) const RESERVE_BYTES: u64 = 1024 * 1024;

/// What holds memory.
#[derive(Clone, Copy)]
pub(crate) enum Use {
    /// Entries as they arrived.
    Queued,
    /// Open batches, chunked messages in assembly, and messages for `receive_batch`.
    Unpacked,
    DeadLetters,
    /// The chunks that assemblies still expect.
    Reserved,
    /// Entries that were asked for and are expected soon.
    Promised,
}

pub(crate) struct Budget {
    /// `prefetch_bytes`; `u64::MAX` is no limit.
    fixed: u64,
    /// The values of `limit` and `hard_limit` that staging allows.
    staged: Option<[AtomicU64; 2]>,
    open_partitions: AtomicU64,
    held: [AtomicU64; 5],
}

impl Budget {
    pub fn new(fixed: Option<u64>, is_staged: bool) -> Budget {
        Budget {
            fixed: fixed.unwrap_or(u64::MAX),
            staged: is_staged.then(Default::default),
            open_partitions: AtomicU64::new(0),
            held: Default::default(),
        }
    }

    pub(super) fn set_staged_limits(&self, limit: u64, hard_limit: u64) {
        for (stored, value) in self.staged.iter().flatten().zip([limit, hard_limit]) {
            stored.store(value, Relaxed);
        }
    }

    pub(super) fn add_partition(&self) {
        self.open_partitions.fetch_add(1, Relaxed);
    }

    pub(super) fn remove_partition(&self) {
        self.open_partitions.fetch_sub(1, Relaxed);
    }

    /// The memory up to which permits are granted.
    pub fn limit(&self) -> u64 {
        let floor = || STAGED_SHARE_MIN * self.partitions();
        (self.staged.as_ref()).map_or(self.fixed, |[limit, _]| {
            limit.load(Relaxed).max(floor()).min(self.fixed)
        })
    }

    /// The memory above which entries are dropped when they arrive.
    fn hard_limit(&self) -> u64 {
        let with_margin = |bytes: u64| bytes.saturating_add(bytes / 8);
        let staged = self.staged.as_ref().map_or(u64::MAX, |[_, it]| {
            (it.load(Relaxed)).max(with_margin(STAGED_SHARE_MIN * self.partitions()))
        });
        staged.min(with_margin(self.fixed))
    }

    /// A partition's part of the limit.
    pub fn share(&self) -> u64 {
        self.limit() / self.partitions()
    }

    /// The bytes that a partition which has queued `queued` may still ask for. It can always use an
    /// eighth of its share, so that others do not starve it.
    pub fn room(&self, queued: u64) -> u64 {
        let (share, free) = (self.share(), self.free());
        (share.saturating_sub(queued).min(free)).max((share / 8).saturating_sub(queued))
    }

    pub(super) fn free(&self) -> u64 {
        self.limit().saturating_sub(self.used())
    }

    /// Whether one more entry of any size may be asked for.
    pub fn has_room(&self) -> bool {
        self.used() + self.held(Use::Promised) < self.limit()
    }

    /// Whether to keep an entry that raises its partition's queue to `queued` bytes.
    pub fn admits(&self, queued: u64) -> bool {
        self.used() < self.hard_limit() || queued <= self.share() / 8
    }

    /// Whether to keep the rest of a chunked message that was admitted.
    pub fn has_reserve(&self) -> bool {
        self.used() < self.hard_limit().saturating_add(RESERVE_BYTES)
    }

    pub(super) fn has_room_for_dead_letters(&self) -> bool {
        let (held, (least, most)) = (self.held(Use::DeadLetters), DEAD_LETTER_BYTES);
        held < least || held < (self.limit() / 4).min(most)
    }

    pub fn held(&self, by: Use) -> u64 {
        self.held[by as usize].load(Relaxed)
    }

    /// What is held besides the queued entries.
    pub(super) fn unpacked(&self) -> u64 {
        self.held(Use::Unpacked) + self.held(Use::DeadLetters)
    }

    pub(super) fn hold(&self, by: Use, bytes: u64) {
        self.held[by as usize].fetch_add(bytes, Relaxed);
    }

    pub(super) fn release(&self, by: Use, bytes: u64) {
        self.held[by as usize].fetch_sub(bytes, Relaxed);
    }

    pub fn charge(self: &Arc<Budget>, by: Use, bytes: u64) -> Charge {
        self.hold(by, bytes);
        Charge {
            budget: self.clone(),
            by,
            bytes,
        }
    }

    /// A single message can be larger than the limit, so a quarter always remains for the queue.
    fn used(&self) -> u64 {
        let others = self.unpacked() + self.held(Use::Reserved);
        self.held(Use::Queued) + others.min(self.limit() / 4 * 3)
    }

    fn partitions(&self) -> u64 {
        self.open_partitions.load(Relaxed).max(1)
    }
}

/// Memory that counts against a budget until this is dropped.
pub(crate) struct Charge {
    budget: Arc<Budget>,
    by: Use,
    bytes: u64,
}

impl Charge {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn set(&mut self, bytes: u64) {
        self.budget.hold(self.by, bytes);
        (self.budget).release(self.by, std::mem::replace(&mut self.bytes, bytes));
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.release(self.by, self.bytes);
    }
}
