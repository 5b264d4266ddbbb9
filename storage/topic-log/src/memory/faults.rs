//! What may go wrong.

/// How much trouble it makes; all numbers are chances out of 1000.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// A topic's requests, or its answers, wait one more turn. More than 900 counts as 900.
    pub delay: u64,
    /// An append fails, and with it all that wait behind it.
    pub not_stored: u64,
    /// A cursor record fails; it may be there or not.
    pub not_saved: u64,
    /// A read fails.
    pub not_read: u64,
    /// An entry goes to a new ledger.
    pub rollover: u64,
    /// The log is lost, per turn in which it is asked something.
    pub lost: u64,
}

impl Faults {
    /// Late, with many ledgers, but every answer is a straight one.
    #[must_use]
    pub fn delays_only() -> Faults {
        Faults {
            delay: 400,
            rollover: 200,
            ..Faults::default()
        }
    }

    /// All of it.
    #[must_use]
    pub fn all() -> Faults {
        Faults {
            delay: 400,
            not_stored: 50,
            not_saved: 50,
            not_read: 50,
            rollover: 200,
            lost: 10,
        }
    }
}
