//! Permits balance, for each consumer from its subscribing to its leaving: what was granted is either sent or still
//! available, and the house says the same. The books are the city's own: grants as they pass the door, and for each entry
//! the price that its own metadata comes to (PIP-491), not the one that the house names.

use super::entries::Entry;
use crate::violation::Violation;
use hulse_model::AckSet;

/// The name of this check.
pub const CHECK: &str = "permits";

/// The account of one consumer.
#[derive(Clone, Copy, Debug, Default)]
pub struct PermitAccount {
    granted: u64,
    sent: u64,
}

/// What the house says of a consumer's permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedPermits {
    /// `availablePermits`.
    pub available: i64,
    /// Granted while it held too many messages, and not to be used before it no longer does.
    pub parked: u64,
    /// Whether it does.
    pub is_blocked: bool,
}

impl PermitAccount {
    /// FLOW came.
    pub fn granted(&mut self, permits: u32) {
        self.granted += u64::from(permits);
    }

    /// An entry is on its way, with those of its messages that `left` names, and the house says what that costs.
    ///
    /// # Errors
    /// It costs something else, or nothing was left of what had been granted.
    pub fn sent(
        &mut self,
        entry: &Entry,
        ack_set: Option<&AckSet>,
        reported: u32,
    ) -> Result<(), Violation> {
        let permit_cost = permit_cost(entry, ack_set);
        if reported != permit_cost {
            let text = format!("{permit_cost} messages were sent, and the house says {reported}");
            return Err(Violation::new(CHECK, text));
        }
        let PermitAccount { granted, sent } = *self;
        self.sent += u64::from(permit_cost);
        if sent >= granted {
            let text =
                format!("{permit_cost} more messages were sent after {sent} of {granted} granted");
            return Err(Violation::new(CHECK, text));
        }
        Ok(())
    }

    /// What it may still get; less than nothing after the rest of a batch.
    #[must_use]
    pub fn available(&self) -> i64 {
        self.granted as i64 - self.sent as i64
    }

    /// Holds what the house says against this account.
    ///
    /// # Errors
    /// They differ.
    pub fn compare(&self, reported: ReportedPermits) -> Result<(), Violation> {
        let is_parked_valid = reported.is_blocked || reported.parked == 0;
        if is_parked_valid && reported.available + reported.parked as i64 == self.available() {
            return Ok(());
        }
        let PermitAccount { granted, sent } = self;
        let text =
            format!("{granted} were granted and {sent} are sent, and the house says {reported:?}");
        Err(Violation::new(CHECK, text))
    }
}

/// Each message that is still to be delivered costs one, and an entry at least that.
fn permit_cost(entry: &Entry, ack_set: Option<&AckSet>) -> u32 {
    let is_unacked = |index: &u32| ack_set.is_none_or(|ack_set| ack_set.contains(*index));
    let messages = (0..entry.messages).filter(is_unacked).count();
    u32::try_from(messages).unwrap_or(u32::MAX).max(1)
}
