//! Decides when the current ledger makes way for the next.
//!
//! In a cluster the next ledger is created first, while the current one keeps taking writes. If the
//! metadata store is unreachable or too few bookies are left, the rollover is postponed. It is also
//! postponed while the ledger list is too large for another ledger.

use crate::context::{Caller, Context, Effect};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger};
use hulse_events::LogError;
use hulse_model::ledger::LedgerReply;
use hulse_model::{Instant, Now};

/// A postponed rollover is tried again after this many retry pauses.
const POSTPONED_PAUSES: u32 = 10;

/// The most that a ledger's limits are multiplied by, as a power of two.
const DOUBLINGS_MAX: usize = 8;

/// The ledger that will follow the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NextLedger {
    #[default]
    NotNeeded,
    Creating,
    PostponedUntil(Instant),
    /// Created but not listed yet.
    Ready(i64),
}

impl ManagedLedger {
    /// Starts the rollover of the current ledger, which is full or too old.
    pub(crate) fn roll_over(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(current) = &mut self.current else {
            return;
        };
        if !self.settings.is_clustered {
            return current.start_closing();
        }
        let caller = Caller::NextLedger {
            after: current.ledger,
        };
        match self.next_ledger {
            NextLedger::Creating | NextLedger::Ready(_) => {}
            NextLedger::PostponedUntil(at) if now.instant < at => {}
            _ if self.check_list_size(0).is_err() => self.postpone_rollover(now),
            _ => {
                self.next_ledger = NextLedger::Creating;
                self.request_ledger(now, &caller, self.settings.quorum, effects);
            }
        }
    }

    /// When the current ledger rolls over by age.
    pub(crate) fn rollover_deadline(&self) -> Option<Instant> {
        let current = self.current.as_ref()?;
        let at = current.rollover_at()?;
        match self.next_ledger {
            // Otherwise an idle topic would replace one empty ledger with another forever.
            _ if self.settings.is_clustered && current.is_empty() => None,
            NextLedger::NotNeeded => Some(at),
            NextLedger::PostponedUntil(retry_at) => Some(at.max(retry_at)),
            NextLedger::Creating | NextLedger::Ready(_) => None,
        }
    }

    fn postpone_rollover(&mut self, now: Now) {
        let delay = self.settings.retry_pause * POSTPONED_PAUSES;
        self.next_ledger = NextLedger::PostponedUntil(now.instant.after(delay));
    }

    pub(crate) fn on_next_ledger_created(
        &mut self,
        now: Now,
        after: i64,
        reply: &StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let is_open = matches!(self.phase, Phase::Open);
        match (reply, &mut self.current) {
            (
                Ledger(LedgerReply::Created {
                    result: Ok(ledger), ..
                }),
                Some(current),
            ) if is_open && current.ledger == after && *ledger > after => {
                current.start_closing();
                self.next_ledger = NextLedger::Ready(*ledger);
                self.advance(now, effects);
            }
            _ => {
                self.delete_orphan(now, reply, effects);
                self.postpone_rollover(now);
            }
        }
    }

    /// Takes the prepared ledger, once the current one is sealed, unless nothing would be written
    /// to it.
    pub(crate) fn take_next_ledger(&mut self, now: Now, effects: &mut Vec<Effect>) -> Option<i64> {
        let NextLedger::Ready(ledger) = self.next_ledger else {
            return None;
        };
        let is_writable = matches!(self.phase, Phase::Open) && !self.is_terminated();
        if !is_writable && self.queued_appends.is_empty() {
            self.discard_next_ledger(now, effects);
            return None;
        }
        self.next_ledger = NextLedger::NotNeeded;
        Some(ledger)
    }

    /// Deletes the prepared ledger, which nothing refers to.
    pub(crate) fn discard_next_ledger(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let NextLedger::Ready(ledger) = self.next_ledger {
            self.next_ledger = NextLedger::NotNeeded;
            let calls = &mut self.calls;
            Context {
                now,
                calls,
                effects,
            }
            .delete_in_background(ledger, 0);
        }
    }

    /// The factor for a new ledger's size and age limits. From a quarter of the list's capacity on,
    /// it doubles with every sixteenth, so that a topic with long retention rarely fills the list.
    pub(crate) fn ledger_stretch(&self) -> u32 {
        if !self.settings.is_clustered {
            return 1;
        }
        let sixteenths = self.list.encode().len() * 16 / self.settings.list_bytes_max.max(1);
        1 << sixteenths.saturating_sub(3).min(DOUBLINGS_MAX)
    }

    /// Fails if the ledger list is more than `tolerance` bytes over its limit.
    pub(crate) fn check_list_size(&self, tolerance: isize) -> Result<(), LogError> {
        let max = self
            .settings
            .list_bytes_max
            .saturating_add_signed(tolerance);
        if !self.settings.is_clustered || self.list.encode().len() < max {
            return Ok(());
        }
        Err(LogError::Full(format!(
            "the ledger list of {} has reached the size limit of a metadata node, with {} ledgers: \
             reduce the topic's retention, backlog or properties",
            self.topic,
            self.list.ledgers.len()
        )))
    }
}
