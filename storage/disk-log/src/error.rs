//! Error types.

use std::io;

/// An error from opening or writing the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// No space for another segment. Nothing was written, and a retry may succeed.
    #[error("no space for another log segment: {0}")]
    Full(String),
    /// An earlier write or sync failed. The disk state is unknown, so all writes are rejected.
    #[error(
        "the log accepts no more entries because a write failed ({0}); confirmed entries are \
         readable; fix the disk and restart"
    )]
    Poisoned(String),
    /// The entry exceeds the maximum size.
    #[error(
        "an entry of {bytes} bytes is too large: the limit for this segment size is {bytes_max}"
    )]
    TooLarge {
        /// The body size.
        bytes: usize,
        /// The maximum body size.
        bytes_max: usize,
    },
    /// The directory or the settings are invalid or incompatible.
    #[error("{0}")]
    Rejected(String),
    /// An I/O error occurred.
    #[error("log storage failed: {0}")]
    Io(String),
}

impl LogError {
    /// Classifies an I/O error. A full disk is retryable.
    pub(crate) fn from_disk(context: &str, error: &io::Error) -> LogError {
        let text = format!("{context}: {error}");
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => LogError::Full(text),
            _ => LogError::Io(text),
        }
    }
}

/// An error from reading an entry. Other entries are unaffected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The stored bytes are corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The file could not be opened, for example at the open file limit. Its contents may be
    /// intact, so retry later.
    #[error("{0}")]
    OpenFailed(String),
    /// An I/O error occurred.
    #[error("{0}")]
    Io(String),
}
