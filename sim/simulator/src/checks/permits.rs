//! Checks that every permit granted by a consumer is either used or still available, and that the
//! broker reports the same balance. The simulator counts FLOW commands itself and computes each
//! entry's cost from its metadata (PIP-491), rather than trusting the broker's value.

use super::entries::Entry;
use crate::violation::Violation;
use hulse_model::AckSet;

/// The name of this check.
pub const CHECK: &str = "permits";

/// The permit balance of one consumer.
#[derive(Clone, Copy, Debug, Default)]
pub struct PermitAccount {
    granted: u64,
    sent: u64,
}

/// A consumer's permits as reported by the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedPermits {
    /// `availablePermits`.
    pub available: i64,
    /// Permits granted while blocked on unacked messages, unusable until the consumer is unblocked.
    pub parked: u64,
    /// Whether the consumer is blocked on unacked messages.
    pub is_blocked: bool,
}

impl PermitAccount {
    /// Records a FLOW.
    pub fn granted(&mut self, permits: u32) {
        self.granted += u64::from(permits);
    }

    /// Records the delivery of the messages in `ack_set`, for which the broker charged `reported`
    /// permits.
    ///
    /// # Errors
    /// The cost is wrong, or the consumer had no permits left.
    pub fn sent(
        &mut self,
        entry: &Entry,
        ack_set: Option<&AckSet>,
        reported: u32,
    ) -> Result<(), Violation> {
        let permit_cost = permit_cost(entry, ack_set);
        if reported != permit_cost {
            let text = format!(
                "{permit_cost} messages were sent, but the broker charged {reported} permits"
            );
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

    /// Available permits; negative if the last batch exceeded them.
    #[must_use]
    pub fn available(&self) -> i64 {
        self.granted as i64 - self.sent as i64
    }

    /// Compares the reported permits with this account.
    ///
    /// # Errors
    /// They differ.
    pub fn compare(&self, reported: ReportedPermits) -> Result<(), Violation> {
        let is_parked_valid = reported.is_blocked || reported.parked == 0;
        if is_parked_valid && reported.available + reported.parked as i64 == self.available() {
            return Ok(());
        }
        let PermitAccount { granted, sent } = self;
        let text = format!(
            "{granted} permits were granted and {sent} used, but the broker reports {reported:?}"
        );
        Err(Violation::new(CHECK, text))
    }
}

/// One permit per unacked message, and at least one per entry.
fn permit_cost(entry: &Entry, ack_set: Option<&AckSet>) -> u32 {
    let is_unacked = |index: &u32| ack_set.is_none_or(|ack_set| ack_set.contains(*index));
    let messages = (0..entry.messages).filter(is_unacked).count();
    u32::try_from(messages).unwrap_or(u32::MAX).max(1)
}
