//! The set of ledgers that this client writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hulse_model::Instant;
use hulse_model::ledger::LedgerError;

use crate::context::Context;
use crate::ledger::Ledger;
use crate::writer::Writer;

/// Requests for older fenced ledgers fail as not allowed.
const FENCED_MAX: usize = 4096;

/// A writer that is idle for this long may have been abandoned by its caller.
const IDLE_TIME: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Writers {
    /// Boxed, because rising ids leave the nodes of the tree half empty.
    writers: BTreeMap<i64, Box<Writer>>,
    fenced: BTreeSet<i64>,
    /// The writers that need the timer.
    timed: BTreeSet<i64>,
    last_checked: i64,
}

impl Writers {
    pub(crate) fn insert(&mut self, ledger: Arc<Ledger>, ctx: &Context) {
        self.writers
            .insert(ledger.id, Box::new(Writer::new(ledger, ctx)));
    }

    pub(crate) fn get(&self, ledger: i64) -> Option<&Writer> {
        self.writers.get(&ledger).map(Box::as_ref)
    }

    /// Runs `action` on a ledger's writer, and removes the writer if it has ended. Returns whether
    /// there was one.
    pub(crate) fn with(&mut self, ledger: i64, action: impl FnOnce(&mut Writer)) -> bool {
        let Some(writer) = self.writers.get_mut(&ledger) else {
            return false;
        };
        action(writer);
        if writer.needs_timer() {
            self.timed.insert(ledger);
        } else if writer.is_sealed() {
            self.writers.remove(&ledger);
        } else if writer.is_fenced() {
            self.writers.remove(&ledger);
            self.fenced.insert(ledger);
            if self.fenced.len() > FENCED_MAX {
                self.fenced.pop_first();
            }
        }
        true
    }

    /// The error for writing to a ledger that has no writer.
    pub(crate) fn not_writable(&self, ledger: i64) -> LedgerError {
        match self.fenced.contains(&ledger) {
            true => LedgerError::Fenced(ledger),
            false => LedgerError::NotAllowed(ledger, "it is not open for writing here".into()),
        }
    }

    pub(crate) fn need_timer(&self) -> bool {
        !self.timed.is_empty()
    }

    pub(crate) fn for_each(&mut self, mut action: impl FnMut(&mut Writer)) {
        for ledger in Vec::from_iter(self.writers.keys().copied()) {
            self.with(ledger, &mut action);
        }
    }

    pub(crate) fn for_each_timed(&mut self, mut action: impl FnMut(&mut Writer)) {
        for ledger in std::mem::take(&mut self.timed) {
            self.with(ledger, &mut action);
        }
    }

    /// Visits the writers in turn, one per call, and returns the ledger of a long idle one.
    pub(crate) fn next_idle(&mut self, now: Instant) -> Option<i64> {
        let later = self.writers.range(self.last_checked.saturating_add(1)..);
        let (ledger, writer) = later.chain(&self.writers).next()?;
        self.last_checked = *ledger;
        (now.since(writer.used_at()) >= IDLE_TIME).then_some(*ledger)
    }
}
