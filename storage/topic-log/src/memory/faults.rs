//! Fault injection settings for in-memory logs.

/// Fault probabilities, per thousand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// A topic's requests or replies wait one more step. Capped at 900.
    pub delay: u64,
    /// An append fails, along with all queued after it.
    pub not_stored: u64,
    /// Saving a cursor record fails with an unknown outcome.
    pub not_saved: u64,
    /// A read fails.
    pub not_read: u64,
    /// An entry goes to a new ledger.
    pub rollover: u64,
    /// The log is fenced; drawn for each request.
    pub lost: u64,
}

impl Faults {
    /// Delays and frequent rollovers, but no errors.
    #[must_use]
    pub fn delays_only() -> Faults {
        Faults {
            delay: 400,
            rollover: 200,
            ..Faults::default()
        }
    }

    /// Every kind of fault.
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
