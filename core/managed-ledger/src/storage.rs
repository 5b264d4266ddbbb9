//! The lower face: what a machine asks of storage, and how storage answers.
//!
//! Every call gets exactly one answer. Calls with a [`CallId`] are answered with it, in any order;
//! appends are answered in the order of their entries within one ledger.

use bytes::Bytes;
use hulse_events::LogError;

/// Numbers the calls of one log.
pub type CallId = u32;

/// One thing asked of storage.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum StorageCall {
    /// Make a ledger. Answer: `Created`.
    CreateLedger {
        call_id: CallId,
        custom: Vec<(String, Vec<u8>)>,
    },
    /// Fence whoever writes to it, find its end, seal it. Answer: `Recovered`.
    RecoverLedger { call_id: CallId, ledger: i64 },
    /// Add an entry; see the ledger store's seam. Answer: `Appended`.
    Append {
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    },
    /// Read entries. Answer: `Read`.
    ReadLedger {
        call_id: CallId,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    },
    /// Seal a ledger that this log wrote. Answer: `Sealed`.
    SealLedger {
        call_id: CallId,
        ledger: i64,
        last_entry: i64,
        length: u64,
    },
    /// Forget a ledger. Answer: `Deleted`.
    DeleteLedger { call_id: CallId, ledger: i64 },
    /// Read a metadata node. Answer: `Got`.
    GetNode { call_id: CallId, path: String },
    /// Write a node that is at version `expect` (`None`: that is absent), if these others are at theirs at that very moment.
    /// Answer: `Put`; `Taken` if any of them is not.
    PutNode {
        call_id: CallId,
        path: String,
        value: Bytes,
        expect: Option<i64>,
        only_if: Vec<(String, Option<i64>)>,
    },
    /// Remove a node that is at version `expect`. Answer: `NodeDeleted`.
    DeleteNode {
        call_id: CallId,
        path: String,
        expect: i64,
    },
    /// The names below a node. Answer: `Listed`.
    ListNodes { call_id: CallId, path: String },
}

/// How a call went.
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
    /// The bodies from the first entry asked for on, at least one.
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
    /// The value and its version; `None`: certainly no such node.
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

/// Why a call failed, sorted by what follows from it. The texts come from the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// Certain: it does not exist.
    #[error("{0}")]
    NotFound(String),
    /// Certain: somebody else wrote here (a fenced ledger, a node at another version).
    #[error("{0}")]
    Fenced(String),
    /// No space.
    #[error("{0}")]
    Full(String),
    /// It may or may not have happened.
    #[error("{0}")]
    Timeout(String),
    /// What is stored does not match its checksum.
    #[error("{0}")]
    Corrupt(String),
    /// Against the store's rules.
    #[error("{0}")]
    Rejected(String),
    /// The store said no.
    #[error("{0}")]
    Io(String),
}

impl StorageError {
    /// As a topic hears it. `of` names what was in the works.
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
    /// The number of the call it answers; none for an append.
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
