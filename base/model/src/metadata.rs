//! The metadata store interface. It follows ZooKeeper's model as used by Pulsar's `MetadataStore`:
//! slash-separated paths, opaque values, a per-key version that starts at 0 and increases with each
//! write, and ephemeral and sequential keys.
//!
//! Each request gets exactly one reply. One caller's requests on the same path are applied in
//! order. A successful reply to a change means that it is durable.

mod rules;

pub use rules::check_expect;

use crate::OpId;
use bytes::Bytes;

/// The expected state of a key for a conditional change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// No condition.
    Anything,
    /// The key must not exist.
    Absent,
    /// The key must exist at this version.
    Version(i64),
}

/// A precondition on a path other than the one being changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Another key is as expected.
    Key(String, Expect),
    /// There are no keys below this path.
    NoChildren(String),
}

/// The creation mode of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Stays until deleted.
    Persistent,
    /// Deleted when the caller's session ends (for the embedded store, with the process).
    Ephemeral,
    /// A number is appended to the path: unique and growing, at least ten digits, zero-padded.
    Sequential,
    /// Ephemeral and sequential.
    EphemeralSequential,
    /// The same, for a caller that wants only the number. A store may give it without creating the
    /// key. The reply's [`Stat::ephemeral`] says whether there is one to delete.
    SequenceNumber,
}

/// A key's version, timestamps and kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// 0 when created, one more with every write.
    pub version: i64,
    /// Differs from that of an earlier key with this path. It is the creation time, or on etcd the revision.
    pub incarnation: u64,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// Milliseconds since 1970.
    pub modified_ms: u64,
    /// Bound to a session.
    pub ephemeral: bool,
}

/// A request to the store.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum MetadataRequest {
    /// Reads a key.
    Get { op_id: OpId, path: String },
    /// Writes a key. `kind` applies only on creation. Parents need not exist.
    Put {
        op_id: OpId,
        path: String,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
    },
    /// Removes a key. It must have no children (ZooKeeper's rule).
    Delete {
        op_id: OpId,
        path: String,
        expect: Expect,
    },
    /// The names directly below a path, sorted (also those that exist only as a parent of a deeper key).
    Children { op_id: OpId, path: String },
    /// Atomically applies a `Put` or `Delete` if all conditions hold (ZooKeeper's multi). The reply
    /// is that of the change. An unmet condition fails it with `BadVersion` or `NotEmpty`, naming
    /// the condition's path.
    OnlyIf {
        conditions: Vec<Condition>,
        change: Box<MetadataRequest>,
    },
}

/// A reply or a notification.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum MetadataReply {
    /// Reply to `Get`. `Ok(None)` means that the key definitely does not exist.
    Got {
        op_id: OpId,
        path: String,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
    },
    /// Reply to `Put`: the written path, including any sequence number, and the new stat.
    Put {
        op_id: OpId,
        result: Result<(String, Stat), MetadataError>,
    },
    /// Reply to `Delete`. A missing key is an error only if a version was expected.
    Deleted {
        op_id: OpId,
        path: String,
        result: Result<(), MetadataError>,
    },
    /// Reply to `Children`. Empty for a path that does not exist.
    Children {
        op_id: OpId,
        path: String,
        result: Result<Vec<String>, MetadataError>,
    },
    /// A key under a watched prefix was created, changed or deleted. May arrive early, late or
    /// twice; read the key for its state.
    Changed { path: String },
    /// The session expired. Its ephemeral keys have been or will be deleted.
    SessionLost,
    /// A new session exists.
    SessionEstablished,
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// The key was modified concurrently. Read it again before retrying.
    #[error("{0} was changed by another writer (expected {1})")]
    BadVersion(String, String),
    /// The key has children and cannot be removed.
    #[error("{0} has keys below it")]
    NotEmpty(String),
    /// The path is invalid.
    #[error("{0} is not a valid metadata path: {1}")]
    BadPath(String, String),
    /// The request got no answer and may or may not take effect.
    #[error("metadata request for {0} timed out or lost its connection")]
    Timeout(String),
    /// A storage error occurred.
    #[error("metadata storage failed at {0}: {1}")]
    Io(String, String),
}
