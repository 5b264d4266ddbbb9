//! The known ways in which delivery breaks a promise. Those of restores are in `restores`.
//!
//! A check names one only if it has seen the event that the cause describes, and only for the
//! messages that this event concerns.

/// A known way to violate an invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Known {
    /// The name under which searches count it.
    pub name: &'static str,
    /// What happens, and why.
    pub cause: &'static str,
    /// Whether it is a fault of Hulse that is still to be fixed.
    pub is_pinned: bool,
}

impl Known {
    /// A violation that Hulse cannot prevent.
    pub const fn exception(name: &'static str, cause: &'static str) -> Known {
        Known {
            name,
            cause,
            is_pinned: false,
        }
    }

    /// A fault of Hulse. Its fix deletes the pin.
    pub const fn pin(name: &'static str, cause: &'static str) -> Known {
        Known {
            name,
            cause,
            is_pinned: true,
        }
    }
}

impl std::fmt::Display for Known {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.pad(self.name)
    }
}

/// Explains a repeat or a backlog, and never a loss.
pub const ACK_IN_DOUBT: Known = Known::exception(
    "AckInDoubt",
    "A cumulative ack does not say which copy it names. If that can be one from before an abort, it leaves what the abort has given back.",
);

pub(crate) const ACK_NEVER_ARRIVED: Known = Known::exception(
    "AckNeverArrived",
    "If a transaction's cumulative ack is lost with its connection, a plain one on the next connection takes its messages.",
);

pub(crate) const FORMER_OWNER: Known = Known::exception(
    "FormerOwner",
    "A broker that has not noticed the end of its lease delivers what was acknowledged at the new owner.",
);
