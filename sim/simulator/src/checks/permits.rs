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
pub struct Account {
    granted: u64,
    sent: u64,
}

/// What the house says of a consumer's permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Statement {
    /// `availablePermits`.
    pub available: i64,
    /// Granted while it held too many messages, and not to be used before it no longer does.
    pub parked: u64,
    /// Whether it does.
    pub is_blocked: bool,
}

impl Account {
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
        left: Option<&AckSet>,
        said: u32,
    ) -> Result<(), Violation> {
        let price = price(entry, left);
        if said != price {
            let text = format!("{price} messages were sent, and the house says {said}");
            return Err(Violation::new(CHECK, text));
        }
        let Account { granted, sent } = *self;
        self.sent += u64::from(price);
        if sent >= granted {
            let text = format!("{price} more messages were sent after {sent} of {granted} granted");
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
    pub fn compare(&self, said: Statement) -> Result<(), Violation> {
        let is_parked_rightly = said.is_blocked || said.parked == 0;
        if is_parked_rightly && said.available + said.parked as i64 == self.available() {
            return Ok(());
        }
        let Account { granted, sent } = self;
        let text =
            format!("{granted} were granted and {sent} are sent, and the house says {said:?}");
        Err(Violation::new(CHECK, text))
    }
}

/// Each message that is still to be delivered costs one, and an entry at least that.
fn price(entry: &Entry, left: Option<&AckSet>) -> u32 {
    let is_left = |index: &u32| left.is_none_or(|left| left.contains(*index));
    let messages = (0..entry.messages).filter(is_left).count();
    u32::try_from(messages).unwrap_or(u32::MAX).max(1)
}
