//! The requests to the driver of the object stores. Each gets exactly one reply.

use super::OffloadedCopy;
use hulse_events::LogError;
use hulse_events::offload::AccessKey;
use hulse_model::OpId;
use hulse_model::ledger::Entry;

/// The data object and the index object of one copy of a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerObjects {
    /// The ledger id.
    pub ledger: i64,
    /// The copy's id and location.
    pub copy: OffloadedCopy,
    /// The policy's credentials. Without them, only the broker's own store can be reached.
    pub access_key: Option<AccessKey>,
    /// Tried in order if access is denied, except by an upload. `None`: the broker's credentials.
    pub fallback_keys: Vec<Option<AccessKey>>,
}

impl LedgerObjects {
    /// The data object's key, as in Pulsar: `UUID-ledger-ID`.
    #[must_use]
    pub fn data_key(&self) -> String {
        let (high, low) = self.copy.id;
        format!(
            "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}-ledger-{}",
            high >> 32,
            (high >> 16) & 0xFFFF,
            high & 0xFFFF,
            low >> 48,
            low & 0xFFFF_FFFF_FFFF,
            self.ledger
        )
    }

    /// The index object's key.
    #[must_use]
    pub fn index_key(&self) -> String {
        format!("{}-index", self.data_key())
    }
}

/// A copy that has objects in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundCopy {
    /// The ledger id.
    pub ledger: i64,
    /// The copy's id.
    pub id: (u64, u64),
    /// Its entries and their bytes, if it is complete.
    pub size: Option<(i64, u64)>,
}

/// A request to the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum OffloadRequest {
    /// Copies the first `entries` entries of the ledger, `bytes` in total, from the ledger store.
    /// Reply: `Done`, once both objects are durable.
    Upload {
        op_id: OpId,
        objects: Box<LedgerObjects>,
        entries: i64,
        bytes: u64,
        log_name: String,
    },
    /// Checks in the store that the index has `entries` entries and that the data has the indexed
    /// size. Reply: `Done`.
    Verify {
        op_id: OpId,
        objects: Box<LedgerObjects>,
        entries: i64,
    },
    /// Lists the copies in the same store whose id has the same first half. Reply: `Found`.
    ///
    /// With `must_be_complete`, what is not listed counts as deleted. The request then fails for a
    /// directory that may only be a mount point.
    Find {
        op_id: OpId,
        like: Box<LedgerObjects>,
        must_be_complete: bool,
    },
    /// Cancels the uploads of these copies, and deletes whatever exists of them. Reply: `Done`.
    Delete {
        op_id: OpId,
        objects: Vec<LedgerObjects>,
    },
    /// Reads entries from `first` up to at most `last`: at least one, and then no more than
    /// `bytes_max` of bodies. Reply: `Read`.
    Read {
        op_id: OpId,
        objects: Box<LedgerObjects>,
        first: i64,
        last: i64,
        bytes_max: usize,
    },
}

/// A reply from the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum OffloadReply {
    /// Reply to `Upload`, `Verify` and `Delete`.
    Done {
        op_id: OpId,
        result: Result<(), OffloadError>,
    },
    /// Reply to `Find`.
    Found {
        op_id: OpId,
        result: Result<Vec<FoundCopy>, OffloadError>,
    },
    /// Reply to `Read`.
    Read {
        op_id: OpId,
        result: Result<Vec<Entry>, OffloadError>,
    },
}

impl OffloadRequest {
    /// The reply if the request fails.
    #[must_use]
    pub fn failed(&self, error: OffloadError) -> OffloadReply {
        match *self {
            OffloadRequest::Read { op_id, .. } => OffloadReply::Read {
                op_id,
                result: Err(error),
            },
            OffloadRequest::Find { op_id, .. } => OffloadReply::Found {
                op_id,
                result: Err(error),
            },
            OffloadRequest::Upload { op_id, .. }
            | OffloadRequest::Verify { op_id, .. }
            | OffloadRequest::Delete { op_id, .. } => OffloadReply::Done {
                op_id,
                result: Err(error),
            },
        }
    }
}

impl OffloadReply {
    /// The operation id of the request.
    #[must_use]
    pub fn op_id(&self) -> OpId {
        match self {
            OffloadReply::Done { op_id, .. }
            | OffloadReply::Found { op_id, .. }
            | OffloadReply::Read { op_id, .. } => *op_id,
        }
    }
}

/// Why a request failed. The texts hold no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OffloadError {
    /// The store failed or cannot be reached. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The broker's configuration or the store denies access.
    #[error("{0}")]
    Refused(String),
    /// An object is missing or does not match its checksum.
    #[error("{0}")]
    Damaged(String),
    /// An upload's first request was rejected or never sent, so there is nothing to delete.
    #[error("{0}")]
    NothingWritten(String),
}

impl OffloadError {
    /// The error reported to the topic. `subject` says what failed.
    #[must_use]
    pub fn to_log_error(&self, subject: &str) -> LogError {
        let text = format!("{subject}: {self}");
        match self {
            OffloadError::Damaged(_) => LogError::Damaged(text),
            OffloadError::Unavailable(_)
            | OffloadError::Refused(_)
            | OffloadError::NothingWritten(_) => LogError::Io(text),
        }
    }
}
