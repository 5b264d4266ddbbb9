//! The topic log interface: the requests a topic sends to storage, and their replies.
//!
//! A topic has at most one log. The log assigns positions and replies to appends in order. An entry
//! or cursor record reported as stored survives a power loss.

use crate::compaction::{CompactedLedger, CompactionRequest};
use crate::offload::OffloadEvent;
use crate::source_stamp::LogHistory;
use bytes::Bytes;
use hulse_model::{Instant, Position};
use serde::{Deserialize, Serialize};

/// An opaque correlation id, chosen by the topic and echoed in the reply.
pub type OpId = u64;

/// Identifies a bucket: blocks that are written once, read individually and deleted together.
pub type BucketId = i64;

/// A request to a topic log.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum LogRequest {
    /// Looks up whether the topic exists and its partition count. The log need not be open. Reply:
    /// `Found`.
    Find { op_id: OpId },
    /// Like `Find`, but if the log does not exist, also counts the logs of its namespace.
    FindAndCount { op_id: OpId },
    /// Opens the log, creating it if `create` is set and the namespace exists. Reply: `Opened` or
    /// `OpenFailed`.
    Open { create: bool },
    /// Appends an entry. Reply: `Stored` or `NotStored`, in request order. `messages` is 0 for an
    /// [auxiliary entry](LedgerMessages::auxiliary_entries).
    Append {
        op_id: OpId,
        body: Bytes,
        messages: u32,
        deliver_at_ms: Option<u64>,
    },
    /// Reads the existing entries in `from..=until`, limited by `entries_max` and `bytes_max`, but
    /// at least one if any exists. Reply: `Read`.
    Read {
        op_id: OpId,
        from: Position,
        until: Position,
        entries_max: u32,
        bytes_max: usize,
    },
    /// Reads the given entries, omitting trimmed ones. Reply: `Read`.
    ReadAt {
        op_id: OpId,
        positions: Vec<Position>,
    },
    /// Creates a cursor with an initial snapshot. Reply: `CursorSaved`.
    CreateCursor {
        op_id: OpId,
        name: String,
        snapshot: Bytes,
    },
    /// Persists a cursor record. Reply: `CursorSaved`, once durable. After a failure, the cursor's
    /// next record must be a snapshot. A `Reset` never fails with `SnapshotNeeded`.
    SaveCursor {
        op_id: OpId,
        name: String,
        record: CursorRecord,
    },
    /// Deletes a cursor. Reply: `CursorDeleted`.
    DeleteCursor { op_id: OpId, name: String },
    /// Sets or removes (`None`) topic properties. Reply: `PropertiesSet`, once durable. After a
    /// failure, reopening may return the old or the new value.
    SetProperties {
        op_id: OpId,
        changes: Vec<(String, Option<String>)>,
    },
    /// Atomically stores one or more blocks as a bucket. Reply: `BucketWritten`, once durable.
    WriteBucket { op_id: OpId, blocks: Vec<Bytes> },
    /// Reads a block of a bucket or of the compacted ledger by its zero-based index. Reply:
    /// `BlockRead`.
    ReadBlock {
        op_id: OpId,
        bucket: BucketId,
        block: u32,
    },
    /// Deletes buckets. No reply.
    DeleteBuckets { buckets: Vec<BucketId> },
    /// Writes or deletes the compacted ledger.
    Compaction(CompactionRequest),
    /// Allows ledgers entirely at or before `up_to` to be deleted, subject to retention. A lower
    /// position than before (after a seek) protects the ledgers that still exist. Reply: `Trimmed`,
    /// only if something was deleted.
    Trim {
        up_to: Position,
        /// The topic has no subscription yet, so deletable data is kept for a grace period for the
        /// first subscriber.
        no_subscription: bool,
    },
    /// Trims once, immediately; with `ignore_retention`, also retained data. The position set by
    /// `Trim` stays in effect. Reply: `TrimDone`, preceded by `Trimmed` if something was deleted.
    TrimNow {
        op_id: OpId,
        up_to: Position,
        ignore_retention: bool,
        /// Also deletes the open ledger if none of its entries is needed. The next append starts a
        /// new one.
        include_open_ledger: bool,
    },
    /// Checks whether the log could start a new ledger. Reply: `WritesChecked`, unless the log
    /// closes first.
    CheckWrites { op_id: OpId },
    /// Offloads the sealed ledgers before the ledger of `before`. Reply: `Offload` with `Finished`.
    Offload { before: Position },
    /// Terminates the log: pending appends complete and later ones are rejected. Reply:
    /// `Terminated`, once durable. After a failure, appends are still rejected but may be accepted
    /// after reopening. Can be retried.
    Terminate,
    /// Opens an existing log even if its topic is being deleted. Replies like `Open`.
    OpenToDelete,
    /// Deletes and closes an open log, with its entries, cursors and properties. Reply: `Deleted`.
    /// If a crash interrupts the deletion, the next open completes it and finds no log.
    Delete,
    /// Deletes a log without opening or reading it, for logs that can no longer be opened. Reply:
    /// `Deleted`.
    DeleteUnopened,
    /// Seals the open ledgers. Reply: `Closed`, after which the log can be reopened.
    Close,
}

/// A cursor update, serialized by the cursor crate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CursorRecord {
    /// The whole state; all earlier records are obsolete.
    Snapshot(Bytes),
    /// A snapshot that may acknowledge less than earlier records, after a seek or when the stored
    /// state is unknown. Recovery must never fall back to earlier records, even if this one is
    /// unreadable.
    Reset(Bytes),
    /// The changes since the previous record.
    Delta(Bytes),
}

/// What an opened log holds. Pairs are keyed by ledger id; times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogContents {
    /// The last entry id of each non-empty ledger, in order.
    pub entry_ranges: Vec<(i64, i64)>,
    /// Each ledger's size.
    pub bytes: Vec<(i64, u64)>,
    /// Message counts, unknown for a ledger left open by a crash.
    pub messages: Vec<LedgerMessages>,
    /// The latest delivery time in each ledger with delayed messages.
    pub delayed: Vec<(i64, u64)>,
    /// When each ledger was sealed.
    pub sealed: Vec<(i64, u64)>,
    /// What has happened to the log before this opening.
    pub history: Box<LogHistory>,
    /// The durable cursors.
    pub cursors: Vec<SavedCursor>,
    /// The buckets of the delayed index.
    pub buckets: Vec<SavedBucket>,
    /// The result of the last compaction.
    pub compacted: Option<Box<CompactedLedger>>,
    /// The topic's properties.
    pub properties: Vec<(String, String)>,
    /// The last position of a terminated topic.
    pub terminated: Option<Position>,
}

/// A reply from a topic log.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum LogReply {
    /// Reply to `Find`.
    Found {
        op_id: OpId,
        result: Result<TopicExistence, LogError>,
    },
    /// Reply to `Open`. Boxed, because every stored entry moves a reply several times.
    Opened(Box<LogContents>),
    /// Reply to `Open`.
    OpenFailed { error: LogError },
    /// Reply to `Append`.
    Stored { op_id: OpId, position: Position },
    /// Reply to `Append`. All appends queued after it also fail, each with its own reply. New ones
    /// may succeed.
    NotStored { op_id: OpId, error: LogError },
    /// Reply to `Read` and `ReadAt`, in position order. A corrupt or missing entry fails the read,
    /// or with `autoSkipNonRecoverableData` is given up and listed in `damaged`.
    Read {
        op_id: OpId,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: Vec<Position>,
    },
    /// Reply to `CreateCursor` and `SaveCursor`.
    CursorSaved {
        op_id: OpId,
        name: String,
        result: Result<(), LogError>,
    },
    /// Reply to `DeleteCursor`.
    CursorDeleted {
        op_id: OpId,
        name: String,
        result: Result<(), LogError>,
    },
    /// Reply to `SetProperties`.
    PropertiesSet {
        op_id: OpId,
        result: Result<(), LogError>,
    },
    /// Reply to `WriteBucket`. After an error, the bucket may still exist when the log is reopened.
    BucketWritten {
        op_id: OpId,
        result: Result<BucketId, LogError>,
    },
    /// Reply to `ReadBlock`.
    BlockRead {
        op_id: OpId,
        result: Result<Bytes, LogError>,
    },
    /// Reply to `Compaction`: the id of the ledger that is being written.
    Compaction {
        op_id: OpId,
        result: Result<i64, LogError>,
    },
    /// Reply to `Delete` and `DeleteUnopened`. After an error, the next open either completes the
    /// deletion or finds the log intact.
    Deleted { result: Result<(), LogError> },
    /// Ledgers before `first` were deleted.
    Trimmed { first: Position },
    /// Reply to `TrimNow`.
    TrimDone {
        op_id: OpId,
        result: Result<(), LogError>,
    },
    /// Reply to `CheckWrites`.
    WritesChecked {
        op_id: OpId,
        result: Result<(), LogError>,
    },
    /// The progress of offloading.
    Offload(OffloadEvent),
    /// Reply to `Terminate`: the last entry's position, or a placeholder if the log is empty.
    Terminated { result: Result<Position, LogError> },
    /// Reply to `Close`.
    Closed {
        /// When retained data next expires. Opening the log then is enough to trim it.
        due: Option<Instant>,
    },
    /// The log was fenced by another owner or is unusable. All pending requests have already
    /// failed; this is the reply to a pending `Close` or `Delete`.
    Lost { error: LogError },
}

/// Topic metadata that is available without opening the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicExistence {
    /// Its log exists, or it is a non-persistent topic that was created explicitly.
    pub exists: bool,
    /// Its namespace exists.
    pub namespace_exists: bool,
    /// The partition count of a partitioned topic. For a partition, that of its parent, if known.
    pub partitions: Option<u32>,
    /// Tells it from earlier topics of its name; 0 if it does not exist.
    pub incarnation: u64,
    /// The number of logs in its namespace, if `FindAndCount` counted them.
    pub namespace_topics: usize,
    /// It is closing or deleting. Only read for a non-persistent topic: opening a log checks that itself.
    pub is_being_deleted: bool,
}

/// An entry as read from a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEntry {
    /// The entry's position.
    pub position: Position,
    /// The bytes that were appended.
    pub body: Bytes,
}

/// A recovered cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedCursor {
    /// The subscription name.
    pub name: String,
    /// The newest snapshot.
    pub snapshot: Bytes,
    /// The deltas after it, in order.
    pub deltas: Vec<Bytes>,
    /// Set, with the reason, if newer records were lost. The state is then stale, or unknown if the
    /// snapshot is empty. The next record must be a snapshot.
    pub lost: Option<String>,
}

/// What the writer of a ledger has counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LedgerMessages {
    /// The ledger id.
    pub ledger: i64,
    /// The messages as Pulsar's entry index counts them: at least one for each entry.
    pub messages: u64,
    /// The entries that give a consumer no message: markers, and each chunk but the last.
    pub auxiliary_entries: u64,
}

/// A recovered bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedBucket {
    /// The bucket's id.
    pub bucket: BucketId,
    /// The number of blocks.
    pub blocks: u32,
    /// The last block.
    pub last: Bytes,
}

/// A topic log error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// The topic does not exist and creation was not requested.
    #[error("Topic {0} does not exist")]
    NoSuchTopic(String),
    /// The namespace does not exist.
    #[error("Namespace {0} does not exist")]
    NoSuchNamespace(String),
    /// The topic has partitions, and no log of its own.
    #[error(
        "Topic {0} is a partitioned topic: use its partitions instead. Restart the client so \
         that it discovers them"
    )]
    IsPartitioned(String),
    /// A partition cannot be created without its partitioned topic. The text is Pulsar's.
    #[error("Partition metadata not found for the partitioned topic: {0}")]
    NoParent(String),
    /// The topic is closing or deleting.
    #[error("Topic {0} is being deleted; try again")]
    BeingDeleted(String),
    /// Another owner fenced the log.
    #[error(
        "the log of {0} is fenced: this broker no longer owns the topic, or auto-recovery has closed its ledger"
    )]
    Fenced(String),
    /// The log is terminated and accepts no appends.
    #[error("Topic {0} is terminated")]
    Terminated(String),
    /// No space for entries.
    #[error("no space left to store entries: {0}")]
    Full(String),
    /// No ledger took the cursor record. A snapshot needs none, so it can follow at once.
    #[error("the cursor must be stored as a snapshot: {0}")]
    SnapshotNeeded(String),
    /// No ledger took the snapshot, and it does not fit in the cursor's node.
    #[error("the cursor is too large for the metadata store, and no ledger takes it: {0}")]
    CursorTooLarge(String),
    /// The outcome is unknown. A retry may succeed.
    #[error("storage timed out: {0}")]
    Timeout(String),
    /// Stored data cannot be decoded.
    #[error("stored data is corrupt: {0}")]
    Damaged(String),
    /// A storage operation failed. A retry may succeed.
    #[error("storage failed: {0}")]
    Io(String),
}
