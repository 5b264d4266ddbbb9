//! Why a handshake or a request fails.

use hulse_client::{Error, ErrorKind};
use std::fmt::Display;

/// An HTTP error.
#[derive(Debug)]
pub struct Refusal {
    /// The status.
    pub status: u16,
    /// The cause.
    pub reason: String,
}

impl Refusal {
    pub(crate) fn new(status: u16, reason: impl Display) -> Refusal {
        let reason = reason.to_string();
        Refusal { status, reason }
    }

    pub(crate) fn invalid(reason: impl Display) -> Refusal {
        Refusal::new(400, reason)
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let status = match error.kind() {
            ErrorKind::InvalidInput => 400,
            ErrorKind::Authorization => 403,
            ErrorKind::NotFound => 404,
            ErrorKind::Busy | ErrorKind::Fenced | ErrorKind::Schema => 409,
            ErrorKind::NotAllowed => 412,
            ErrorKind::Timeout => 504,
            _ => 503,
        };
        Refusal::new(status, error)
    }
}
