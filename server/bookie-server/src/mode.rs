//! Whether the bookie accepts adds.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use hulse_bookie::node::Admission;
use hulse_bookkeeper_wire::registration::DISK_STALLED;
use tokio::sync::watch;

/// Why a bookie refuses ordinary adds. It still serves reads, fences and ledger recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOnlyReason {
    /// The metadata store was restored from a backup, and that is not accepted yet.
    Suspended,
    /// The log may have lost records.
    Damaged,
    /// The settings say so.
    Configured,
    /// [`Handle::set_read_only`](crate::Handle::set_read_only) was called.
    Requested,
    /// The disk's usage is above the threshold.
    DiskFull,
    /// The journal has not finished a commit for a long time. Adds are still taken, and wait.
    DiskStalled,
}

impl fmt::Display for ReadOnlyReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            ReadOnlyReason::Suspended => "a restore of the metadata store is not accepted yet",
            ReadOnlyReason::Damaged => "the entry log is damaged",
            ReadOnlyReason::Configured => "forceReadOnlyBookie is set",
            ReadOnlyReason::Requested => "an operator asked for it",
            ReadOnlyReason::DiskFull => "the disk is full",
            ReadOnlyReason::DiskStalled => DISK_STALLED,
        })
    }
}

/// Everything that restricts adds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Restrictions {
    /// Lasts until the process exits.
    pub(crate) permanent: Option<ReadOnlyReason>,
    pub(crate) is_suspended: bool,
    pub(crate) is_requested: bool,
    pub(crate) is_disk_full: bool,
    pub(crate) is_disk_stalled: bool,
    /// The remaining space is kept for fences and compaction.
    pub(crate) is_disk_exhausted: bool,
}

impl Restrictions {
    /// Why adds are refused. A stall is no reason: the adds that have waited for its end would fail.
    fn reason(self) -> Option<ReadOnlyReason> {
        let requested = self.is_requested.then_some(ReadOnlyReason::Requested);
        let full = self.is_disk_full.then_some(ReadOnlyReason::DiskFull);
        let suspended = self.is_suspended.then_some(ReadOnlyReason::Suspended);
        suspended.or(self.permanent).or(requested).or(full)
    }
}

/// The current restrictions, shared by all threads.
#[derive(Default)]
pub(crate) struct Mode {
    restrictions: Mutex<Restrictions>,
    reason: watch::Sender<Option<ReadOnlyReason>>,
}

impl Mode {
    pub(crate) fn change(&self, change: impl FnOnce(&mut Restrictions)) {
        let mut restrictions = self.lock();
        change(&mut restrictions);
        let stalled = restrictions
            .is_disk_stalled
            .then_some(ReadOnlyReason::DiskStalled);
        let reason = restrictions.reason().or(stalled);
        let replace = |known: &mut _| std::mem::replace(known, reason) != reason;
        match (self.reason.send_if_modified(replace), reason) {
            (false, _) => {}
            (true, Some(reason)) => tracing::warn!("the bookie is read-only: {reason}"),
            (true, None) => tracing::info!("the bookie is writable again"),
        }
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.lock().is_suspended
    }

    pub(crate) fn admission(&self) -> Admission {
        let restrictions = *self.lock();
        match (restrictions.is_disk_exhausted, restrictions.reason()) {
            (true, _) => Admission::None,
            (false, Some(_)) => Admission::HighPriority,
            (false, None) => Admission::All,
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<ReadOnlyReason>> {
        self.reason.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Restrictions> {
        // A panic cannot leave flags inconsistent.
        let locked = self.restrictions.lock();
        locked.unwrap_or_else(PoisonError::into_inner)
    }
}
