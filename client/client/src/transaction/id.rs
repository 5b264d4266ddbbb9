//! Transaction ids.

use crate::{Error, Result};
use std::fmt;
use std::str::FromStr;

/// Identifies a transaction within a cluster. It is displayed and parsed as Pulsar prints it:
/// `(coordinator,sequence)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionId {
    coordinator: u64,
    sequence: u64,
}

impl TransactionId {
    /// The id with these halves.
    pub fn new(coordinator: u64, sequence: u64) -> TransactionId {
        TransactionId {
            coordinator,
            sequence,
        }
    }

    /// The number of its coordinator: Java's `mostSigBits`.
    pub fn coordinator(self) -> u64 {
        self.coordinator
    }

    /// Its number at that coordinator: Java's `leastSigBits`.
    pub fn sequence(self) -> u64 {
        self.sequence
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.coordinator, self.sequence)
    }
}

impl FromStr for TransactionId {
    type Err = Error;

    fn from_str(text: &str) -> Result<TransactionId> {
        let parse = || {
            let (most, least) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
            Some(TransactionId::new(most.parse().ok()?, least.parse().ok()?))
        };
        parse()
            .ok_or_else(|| Error::invalid(format!("{text:?} is not a transaction id like (0,7)")))
    }
}
