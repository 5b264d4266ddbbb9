//! How the managed ledger reads the replies and errors of the ledger and metadata stores.

use crate::offload::OffloadReply;
use bytes::Bytes;
use hulse_events::LogError;
use hulse_model::OpId;
use hulse_model::ledger::{Entry, LedgerError, LedgerReply};
use hulse_model::metadata::{MetadataError, MetadataReply};

/// The op id of a store request, as opposed to that of a topic's request.
pub(crate) type CallId = OpId;

/// A reply from a store.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreReply {
    /// From the ledger store.
    Ledger(LedgerReply),
    /// From the metadata store.
    Metadata(MetadataReply),
    /// From the driver of the object stores.
    Offload(OffloadReply),
}

impl StoreReply {
    /// The op id of the request, or `None` for an append or a notification.
    pub(crate) fn op_id(&self) -> Option<OpId> {
        match self {
            StoreReply::Ledger(reply) => reply.op_id(),
            StoreReply::Metadata(reply) => reply.op_id(),
            StoreReply::Offload(reply) => Some(reply.op_id()),
        }
    }
}

/// An error of either store.
pub trait StoreError {
    /// The error reported to the topic. `subject` names the topic or node concerned.
    fn to_log_error(&self, subject: &str) -> LogError;
}

impl StoreError for LedgerError {
    fn to_log_error(&self, subject: &str) -> LogError {
        match self {
            LedgerError::Fenced(_) => LogError::Fenced(subject.to_owned()),
            LedgerError::Full(_) => LogError::Full(self.to_string()),
            LedgerError::Timeout(_) => LogError::Timeout(self.to_string()),
            LedgerError::Corrupt(..) => LogError::Damaged(self.to_string()),
            LedgerError::NoIntactCopy(..) => LogError::Io(format!(
                "{self}. Repair it, or set autoSkipNonRecoverableData=true to give it up"
            )),
            LedgerError::NoSuchLedger(_)
            | LedgerError::NoSuchEntry(..)
            | LedgerError::NotAllowed(..)
            | LedgerError::Io(_) => LogError::Io(self.to_string()),
        }
    }
}

impl StoreError for MetadataError {
    fn to_log_error(&self, subject: &str) -> LogError {
        match self {
            MetadataError::BadVersion(..) => LogError::Fenced(subject.to_owned()),
            MetadataError::Timeout(_) => LogError::Timeout(self.to_string()),
            MetadataError::NotEmpty(_) | MetadataError::BadPath(..) | MetadataError::Io(..) => {
                LogError::Io(self.to_string())
            }
        }
    }
}

/// Whether the error proves that the data is missing or corrupt, so that a retry cannot help.
pub(crate) fn is_data_lost(error: &LedgerError) -> bool {
    matches!(
        error,
        LedgerError::NoSuchLedger(_) | LedgerError::NoSuchEntry(..) | LedgerError::Corrupt(..)
    )
}

/// The bodies of the consecutive entries that start at `first`.
pub(crate) fn bodies(first: i64, entries: Vec<Entry>) -> Vec<Bytes> {
    (first..)
        .zip(entries)
        .take_while(|(id, entry)| entry.entry == *id)
        .map(|(_, entry)| entry.body)
        .collect()
}
