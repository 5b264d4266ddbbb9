//! Reads that wait for a ledger's last-add-confirmed (LAC) to advance.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use hulse_bookie::node::Lookup;
use tokio::sync::watch;

/// The ledgers that long polls wait on.
#[derive(Default)]
pub(crate) struct LongPolls {
    ledgers: Mutex<HashMap<i64, watch::Sender<()>>>,
}

/// One poll's registration.
struct Subscription<'a> {
    polls: &'a LongPolls,
    ledger: i64,
    changes: Option<watch::Receiver<()>>,
}

impl LongPolls {
    /// Wakes the polls of ledgers that were just written.
    pub(crate) fn notify(&self, written: impl Iterator<Item = i64>) {
        let ledgers = self.lock();
        if !ledgers.is_empty() {
            let senders = written.filter_map(|ledger| ledgers.get(&ledger));
            senders.for_each(|sender| sender.send_replace(()));
        }
    }

    /// Returns when the LAC exceeds `previous_lac` or the ledger becomes fenced. A poll of a ledger
    /// that was fenced already waits, so that its client does not spin.
    pub(crate) async fn wait(&self, lookup: &Lookup, ledger: i64, previous_lac: i64) {
        let changes = self.lock().entry(ledger).or_default().subscribe();
        let mut subscription = Subscription {
            polls: self,
            ledger,
            changes: Some(changes),
        };
        let was_fenced = lookup.progress(ledger).is_fenced;
        while let Some(changes) = &mut subscription.changes {
            let progress = lookup.progress(ledger);
            let has_advanced = progress.lac > previous_lac || progress.is_fenced != was_fenced;
            if has_advanced || changes.changed().await.is_err() {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<i64, watch::Sender<()>>> {
        // A panic cannot leave the map inconsistent.
        self.ledgers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let mut ledgers = self.polls.lock();
        self.changes = None;
        if ledgers.get(&self.ledger).is_some_and(|it| it.is_closed()) {
            ledgers.remove(&self.ledger);
        }
    }
}
