//! Waits out a metadata outage in a cluster: pending operations stay queued while the ledger list's
//! step is retried with backoff, instead of failing and disconnecting all producers.

use crate::state_machine::{ManagedLedger, Phase};
use hulse_model::{Instant, Now};
use std::time::Duration;

const DELAY_MIN: Duration = Duration::from_millis(50);

/// The failures since the ledger list was last written.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    since: Option<Instant>,
    /// The current pause also applies to operations that arrive during it.
    pub(crate) is_waiting: bool,
}

impl ManagedLedger {
    /// Schedules a retry and returns true, unless the outage has lasted too long.
    pub(crate) fn wait_for_metadata(&mut self, now: Now) -> bool {
        let duration = now
            .instant
            .since(*self.outage.since.get_or_insert(now.instant));
        self.outage.is_waiting = self.settings.is_clustered
            && matches!(self.phase, Phase::Open)
            && duration < self.settings.outage_timeout;
        if self.outage.is_waiting {
            let delay = duration.max(DELAY_MIN).min(self.settings.retry_pause);
            self.paused_until = Some(now.instant.after(delay));
        }
        self.outage.is_waiting
    }
}
