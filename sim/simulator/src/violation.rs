//! The error that a check returns.

use std::fmt;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which check found it.
    pub check: &'static str,
    /// The expected and actual behaviour.
    pub text: String,
}

impl Violation {
    /// Creates a violation of the named check.
    pub fn new(check: &'static str, text: impl Into<String>) -> Violation {
        Violation {
            check,
            text: text.into(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.text)
    }
}
