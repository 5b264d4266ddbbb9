//! The managed ledger's calls to the ledger and metadata stores, and their replies.
//!
//! Every call gets exactly one reply. Replies that carry a [`CallId`] arrive in any order. Append
//! replies arrive in entry order within each ledger.

use bytes::Bytes;
use hulse_events::LogError;

/// Correlates a storage call with its reply, within one log.
pub type CallId = u32;

/// A request to the ledger store or the metadata store.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's doc explains its fields")]
pub enum StorageCall {
    /// Creates a ledger. Reply: `Created`.
    CreateLedger {
        call_id: CallId,
        custom: Vec<(String, Vec<u8>)>,
    },
    /// Fences the ledger's writer, finds the last entry and seals the ledger. Reply: `Recovered`.
    RecoverLedger { call_id: CallId, ledger: i64 },
    /// Adds an entry; see `LedgerRequest::Append`. Reply: `Appended`.
    Append {
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    },
    /// Reads entries. Reply: `Read`.
    ReadLedger {
        call_id: CallId,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    },
    /// Seals a ledger that this log wrote. Reply: `Sealed`.
    SealLedger {
        call_id: CallId,
        ledger: i64,
        last_entry: i64,
        length: u64,
    },
    /// Deletes a ledger. Reply: `Deleted`.
    DeleteLedger { call_id: CallId, ledger: i64 },
    /// Reads a metadata node. Reply: `Got`.
    GetNode { call_id: CallId, path: String },
    /// Writes a node if it is at version `expect` (`None`: absent) and, atomically, the `only_if`
    /// nodes are at theirs. Reply: `Put`, with `Fenced` on any mismatch.
    PutNode {
        call_id: CallId,
        path: String,
        value: Bytes,
        expect: Option<i64>,
        only_if: Vec<(String, Option<i64>)>,
    },
    /// Deletes a node that is at version `expect`. Reply: `NodeDeleted`.
    DeleteNode {
        call_id: CallId,
        path: String,
        expect: i64,
    },
    /// Lists a node's children. Reply: `Listed`.
    ListNodes { call_id: CallId, path: String },
}

/// The result of a storage call.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant is named after its call")]
pub enum StorageReply {
    Created {
        call_id: CallId,
        result: Result<i64, StorageError>,
    },
    /// The last entry (-1: none) and the sum of body bytes.
    Recovered {
        call_id: CallId,
        result: Result<(i64, u64), StorageError>,
    },
    Appended {
        ledger: i64,
        entry: i64,
        result: Result<(), StorageError>,
    },
    /// At least one body, starting at the first requested entry.
    Read {
        call_id: CallId,
        result: Result<Vec<Bytes>, StorageError>,
    },
    Sealed {
        call_id: CallId,
        result: Result<(), StorageError>,
    },
    Deleted {
        call_id: CallId,
        result: Result<(), StorageError>,
    },
    /// The value and its version, or `None` if the node definitely does not exist.
    Got {
        call_id: CallId,
        result: Result<Option<(Bytes, i64)>, StorageError>,
    },
    /// The new version.
    Put {
        call_id: CallId,
        result: Result<i64, StorageError>,
    },
    NodeDeleted {
        call_id: CallId,
        result: Result<(), StorageError>,
    },
    Listed {
        call_id: CallId,
        result: Result<Vec<String>, StorageError>,
    },
}

/// Why a call failed, classified by how the caller must react. The messages come from the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The ledger or entry definitely does not exist.
    #[error("{0}")]
    NotFound(String),
    /// Another writer definitely intervened: a fenced ledger or a bad node version.
    #[error("{0}")]
    Fenced(String),
    /// No space.
    #[error("{0}")]
    Full(String),
    /// The outcome is unknown.
    #[error("{0}")]
    Timeout(String),
    /// The stored data does not match its checksum.
    #[error("{0}")]
    Corrupt(String),
    /// The call violates the store's rules.
    #[error("{0}")]
    Rejected(String),
    /// The store failed.
    #[error("{0}")]
    Io(String),
}

impl StorageError {
    /// Converts to the error reported to the topic. `subject` names the topic or node concerned.
    #[must_use]
    pub fn to_log_error(&self, subject: &str) -> LogError {
        match self {
            StorageError::Fenced(_) => LogError::Fenced(subject.to_owned()),
            StorageError::Full(text) => LogError::Full(text.clone()),
            StorageError::Timeout(text) => LogError::Timeout(text.clone()),
            StorageError::Corrupt(text) => LogError::Damaged(text.clone()),
            StorageError::NotFound(text)
            | StorageError::Rejected(text)
            | StorageError::Io(text) => LogError::Io(text.clone()),
        }
    }
}

impl StorageReply {
    /// The id of the call, or `None` for an append.
    #[must_use]
    pub fn call_id(&self) -> Option<CallId> {
        match self {
            StorageReply::Created { call_id, .. }
            | StorageReply::Recovered { call_id, .. }
            | StorageReply::Read { call_id, .. }
            | StorageReply::Sealed { call_id, .. }
            | StorageReply::Deleted { call_id, .. }
            | StorageReply::Got { call_id, .. }
            | StorageReply::Put { call_id, .. }
            | StorageReply::NodeDeleted { call_id, .. }
            | StorageReply::Listed { call_id, .. } => Some(*call_id),
            StorageReply::Appended { .. } => None,
        }
    }
}
