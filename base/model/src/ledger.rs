//! The requests and replies of a ledger store.
//!
//! As in BookKeeper, a ledger is an append-only sequence of entries 0, 1, 2, ... with a single
//! writer, and is immutable once sealed. Each request gets exactly one reply, in any order across
//! ledgers. Append replies for one ledger arrive in entry order, and `Ok` means that the entry
//! survives a power failure.

use crate::OpId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// How a ledger is replicated. Valid if `ensemble >= write >= ack >= 1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    /// The number of bookies that the ledger is striped over.
    pub ensemble: u32,
    /// The number of bookies that each entry is written to.
    pub write: u32,
    /// The number of bookies that must confirm an entry.
    pub ack: u32,
}

/// A request to the store.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's doc explains its fields")]
pub enum LedgerRequest {
    /// Creates an empty ledger with a new id. `quorum` overrides the store's default replication; a
    /// store with a single disk ignores it. `custom` is BookKeeper's custom metadata.
    Create {
        op_id: OpId,
        quorum: Option<Quorum>,
        custom: Vec<(String, Vec<u8>)>,
    },
    /// Opens a ledger that some earlier writer may have left open: fences that writer (its later
    /// appends fail with [`LedgerError::Fenced`]), finds the last entry, seals it.
    Recover { op_id: OpId, ledger: i64 },
    /// Adds entry `entry` (the number after the last one) to an open ledger. `last_confirmed` is the
    /// highest entry already confirmed to the application (-1: none), `length` the sum of body bytes
    /// up to and including this entry: both are part of a stored BookKeeper entry.
    Append {
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    },
    /// Reads entries `first..=last`, at least one and then no more than `bytes_max` of bodies.
    Read {
        op_id: OpId,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    },
    /// Seals a ledger that the caller wrote, after the reply to its last append.
    Seal {
        op_id: OpId,
        ledger: i64,
        last_entry: i64,
        length: u64,
    },
    /// Deletes a ledger. Succeeds if it does not exist.
    Delete { op_id: OpId, ledger: i64 },
}

/// A reply from the store.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's doc explains its fields")]
pub enum LedgerReply {
    /// Reply to `Create`: the ledger id.
    Created {
        op_id: OpId,
        result: Result<i64, LedgerError>,
    },
    /// Reply to `Recover`: the last entry (-1 if empty) and the total body bytes.
    Recovered {
        op_id: OpId,
        ledger: i64,
        result: Result<(i64, u64), LedgerError>,
    },
    /// Reply to `Append`.
    Appended {
        ledger: i64,
        entry: i64,
        result: Result<(), LedgerError>,
    },
    /// Reply to `Read`: contiguous entries from `first`, up to the first damaged one. If `first`
    /// itself is damaged, the result is [`LedgerError::Corrupt`].
    Read {
        op_id: OpId,
        ledger: i64,
        first: i64,
        result: Result<Vec<Entry>, LedgerError>,
    },
    /// Reply to `Seal`.
    Sealed {
        op_id: OpId,
        ledger: i64,
        result: Result<(), LedgerError>,
    },
    /// Reply to `Delete`.
    Deleted {
        op_id: OpId,
        ledger: i64,
        result: Result<(), LedgerError>,
    },
}

impl LedgerRequest {
    /// The reply that reports `error` for this request.
    #[must_use]
    pub fn failed(&self, error: LedgerError) -> LedgerReply {
        match *self {
            LedgerRequest::Create { op_id, .. } => LedgerReply::Created {
                op_id,
                result: Err(error),
            },
            LedgerRequest::Recover { op_id, ledger } => LedgerReply::Recovered {
                op_id,
                ledger,
                result: Err(error),
            },
            LedgerRequest::Append { ledger, entry, .. } => LedgerReply::Appended {
                ledger,
                entry,
                result: Err(error),
            },
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                ..
            } => LedgerReply::Read {
                op_id,
                ledger,
                first,
                result: Err(error),
            },
            LedgerRequest::Seal { op_id, ledger, .. } => LedgerReply::Sealed {
                op_id,
                ledger,
                result: Err(error),
            },
            LedgerRequest::Delete { op_id, ledger } => LedgerReply::Deleted {
                op_id,
                ledger,
                result: Err(error),
            },
        }
    }
}

impl LedgerReply {
    /// The operation id of the request, or `None` for an append.
    #[must_use]
    pub fn op_id(&self) -> Option<OpId> {
        match self {
            LedgerReply::Created { op_id, .. }
            | LedgerReply::Recovered { op_id, .. }
            | LedgerReply::Read { op_id, .. }
            | LedgerReply::Sealed { op_id, .. }
            | LedgerReply::Deleted { op_id, .. } => Some(*op_id),
            LedgerReply::Appended { .. } => None,
        }
    }
}

/// An entry as read back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry id.
    pub entry: i64,
    /// The bytes that were appended.
    pub body: Bytes,
}

/// Why a request failed. As in BookKeeper, only `NoSuchLedger` and `NoSuchEntry` prove that data is
/// absent; after any other error that is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    /// The ledger definitely does not exist.
    #[error("ledger {0} does not exist")]
    NoSuchLedger(i64),
    /// The ledger definitely ends before this entry.
    #[error("entry {0}:{1} does not exist")]
    NoSuchEntry(i64, i64),
    /// The ledger was recovered, so this writer can no longer write to it.
    #[error("ledger {0} is fenced: another writer took over")]
    Fenced(i64),
    /// The stored bytes do not match their checksum. The rest of the ledger is readable.
    #[error("entry {0}:{1} is damaged on disk: {2}")]
    Corrupt(i64, i64, String),
    /// Every bookie that should have this confirmed entry has answered that it lacks it or cannot read it.
    /// A repair or another disk may bring it back, so only an operator may give it up.
    #[error("no bookie supplied entry {0}:{1} ({2})")]
    NoIntactCopy(i64, i64, String),
    /// The store is out of space. Reads and deletes still work.
    #[error("no space left for ledger data: {0}")]
    Full(String),
    /// The request violates the interface (wrong entry id, sealed ledger).
    #[error("not allowed on ledger {0}: {1}")]
    NotAllowed(i64, String),
    /// The outcome is unknown.
    #[error("ledger request timed out: {0}")]
    Timeout(String),
    /// The disk or the store failed.
    #[error("ledger storage failed: {0}")]
    Io(String),
}

/// The counters of a store on a cluster of bookies, since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationStats {
    /// Ensemble changes written to the metadata store.
    pub ensemble_changes: u64,
    /// Appends that failed.
    pub add_errors: u64,
    /// Reads that failed.
    pub read_errors: u64,
    /// Reads sent to another replica because the first was slow.
    pub speculative_reads: u64,
    /// Confirmed appends per latency bucket, not cumulative. The last bucket is the overflow.
    pub add_latency_buckets: [u64; ReplicationStats::ADD_LATENCY_BOUNDS_MICROS.len() + 1],
    /// The total latency of the confirmed appends.
    pub add_latency_sum_micros: u64,
    /// Bookies now registered as writable.
    pub writable_bookies: u64,
    /// Bookies now registered as read-only.
    pub read_only_bookies: u64,
    /// Bookies now avoided after repeated errors.
    pub quarantined_bookies: u64,
}

impl ReplicationStats {
    /// The inclusive upper bounds of the latency buckets, as in Pulsar's managed ledger metrics.
    pub const ADD_LATENCY_BOUNDS_MICROS: [u64; 9] = [
        500, 1_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 1_000_000,
    ];
}
