//! The `topic-log` seam: what a topic needs from storage, as values.
//!
//! A topic has at most one log. Requests are answered as their text says; replies to appends come in
//! the order of the appends. Positions are given by the log. A reply that an entry or a cursor record
//! is stored means that it survives a power cut.

use bytes::Bytes;
use hulse_model::{Instant, Position};
use serde::{Deserialize, Serialize};

/// Chosen by the topic, echoed in the reply, never interpreted.
pub type OpId = u64;

/// Names a bucket of a log: blocks of bytes that are written once, read one by one, and forgotten together.
pub type BucketId = i64;

/// One thing asked of a topic's log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum LogRequest {
    /// Answer `Found`: whether the topic is there, and its partitions. May be asked of a log that is not open.
    Find { op_id: OpId },
    /// Opens the log; creates it if `create` and its namespace exists. Answer: `Opened` or `OpenFailed`.
    Open { create: bool },
    /// Adds an entry. Answer: `Stored` or `NotStored`, in the order asked.
    Append {
        op_id: OpId,
        body: Bytes,
        messages: u32,
        #[serde(default)]
        deliver_at_ms: Option<u64>,
    },
    /// Reads existing entries from `from` (the first existing one at or after it) up to and including
    /// `until`, at least one if there is any, then at most so many and so many bytes. Answer: `Read`.
    Read {
        op_id: OpId,
        from: Position,
        until: Position,
        entries_max: u32,
        bytes_max: usize,
    },
    /// Reads exactly these entries (those trimmed meanwhile are left out). Answer: `Read`.
    ReadAt {
        op_id: OpId,
        positions: Vec<Position>,
    },
    /// Makes a cursor with this first record (a snapshot, as the cursor room writes it). Answer: `CursorSaved`.
    CreateCursor {
        op_id: OpId,
        name: String,
        snapshot: Bytes,
    },
    /// Keeps a change of a cursor. Answer: `CursorSaved`, when it is on disk. After a failed one the next
    /// record of that cursor must be a snapshot.
    SaveCursor {
        op_id: OpId,
        name: String,
        record: CursorRecord,
    },
    /// Forgets a cursor. Answer: `CursorDeleted`.
    DeleteCursor { op_id: OpId, name: String },
    /// Keeps properties of the topic, each in place of an older one of its key, or forgets one (`None`). Answer:
    /// `PropertiesSet`, when all are on disk. After a failed one either value may come back when the log is opened again.
    SetProperties {
        op_id: OpId,
        changes: Vec<(String, Option<String>)>,
    },
    /// Keeps these blocks (at least one) beside the log as one bucket, all or none of them. Answer: `BucketWritten`, when it
    /// is on disk.
    WriteBucket { op_id: OpId, blocks: Vec<Bytes> },
    /// Reads a block of a bucket, by its number from 0 on. Answer: `BlockRead`.
    ReadBlock {
        op_id: OpId,
        bucket: BucketId,
        block: u32,
    },
    /// Nobody needs these buckets any more. No answer.
    DeleteBuckets { buckets: Vec<BucketId> },
    /// Nobody needs entries at or before this position any more: whole ledgers below may go, when the
    /// retention rules agree. A lower position than said before takes that back, for what has not gone yet: a
    /// subscription went back. No answer but `Trimmed` if something went.
    Trim {
        up_to: Position,
        /// Nobody has subscribed so far: what could go is kept for a while for whoever comes first.
        no_subscription: bool,
    },
    /// The same, once, for somebody who waits until what may go has gone; with `regardless`, also what the retention
    /// rules would keep. What `Trim` said counts on. Answer: `TrimDone`, after `Trimmed` if something went.
    TrimNow {
        op_id: OpId,
        up_to: Position,
        ignore_retention: bool,
        /// The ledger that is open goes too, if nobody needs anything in it: the next entry begins another.
        include_open_ledger: bool,
    },
    /// The log grows no more: what was asked for before is stored, appends asked for later are refused. Answer:
    /// `Terminated`, when that is on disk. After a failed one it grows no more either, but may again when it is opened
    /// next; asking again may help.
    Terminate,
    /// Deletes the log with its entries, cursors and properties; it must be open, and is not afterwards. Answer: `Deleted`.
    /// What a crash interrupts is finished when the log is next opened, which then finds nothing.
    Delete,
    /// Deletes a log that is not open without reading what it holds: for one that cannot be opened any more. Answer: `Deleted`.
    DeleteUnopened,
    /// Seals what is open. Answer: `Closed`; after it the log may be opened again.
    Close,
}

/// A change of a cursor as bytes of the cursor room's own format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CursorRecord {
    /// The whole state; all earlier records are obsolete.
    Snapshot(Bytes),
    /// The whole state, which may say less than earlier records did: acks were taken back (a seek), or nobody knows
    /// what was kept. No earlier record may count again, not even on the day on which this one cannot be read.
    Reset(Bytes),
    /// What changed since the record before.
    Delta(Bytes),
}

/// One answer of a log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum LogReply {
    /// To `Find`. `partitions`: from the partitioned-topic metadata, `None` if there is none.
    Found {
        op_id: OpId,
        result: Result<TopicExistence, LogError>,
    },
    /// To `Open`: the ledgers that hold entries, each with its last entry, in order, and the bytes of each; how many messages
    /// those hold of which that is known (not of one that a dead process left open); the latest time, milliseconds since 1970,
    /// that messages of those name that have any to be delivered later; when each was sealed, milliseconds since 1970; the cursors;
    /// its buckets; the topic's properties; where it ended, if it was terminated.
    Opened {
        entry_ranges: Vec<(i64, i64)>,
        bytes: Vec<(i64, u64)>,
        #[serde(default)]
        messages: Vec<(i64, u64)>,
        #[serde(default)]
        delayed: Vec<(i64, u64)>,
        #[serde(default)]
        sealed: Vec<(i64, u64)>,
        cursors: Vec<SavedCursor>,
        buckets: Vec<SavedBucket>,
        properties: Vec<(String, String)>,
        terminated: Option<Position>,
    },
    /// To `Open`.
    OpenFailed { error: LogError },
    /// To `Append`.
    Stored { op_id: OpId, position: Position },
    /// To `Append`. All appends still waiting behind it fail too (each with its own reply); later ones may succeed.
    NotStored { op_id: OpId, error: LogError },
    /// To `Read` and `ReadAt`: entries in order. Damaged ones are listed apart, so that one bad entry stops nobody.
    Read {
        op_id: OpId,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: Vec<Position>,
    },
    /// To `CreateCursor` and `SaveCursor`.
    CursorSaved {
        op_id: OpId,
        name: String,
        result: Result<(), LogError>,
    },
    /// To `DeleteCursor`.
    CursorDeleted {
        op_id: OpId,
        name: String,
        result: Result<(), LogError>,
    },
    /// To `SetProperties`.
    PropertiesSet {
        op_id: OpId,
        result: Result<(), LogError>,
    },
    /// To `WriteBucket`. After an error it may be there all the same when the log is opened again.
    BucketWritten {
        op_id: OpId,
        result: Result<BucketId, LogError>,
    },
    /// To `ReadBlock`.
    BlockRead {
        op_id: OpId,
        result: Result<Bytes, LogError>,
    },
    /// To `Delete` and `Raze`. After an error part of it may be gone, and the next opening takes the rest away or finds it whole.
    Deleted { result: Result<(), LogError> },
    /// Ledgers before `first` are gone.
    Trimmed { first: Position },
    /// To `TrimNow`.
    TrimDone {
        op_id: OpId,
        result: Result<(), LogError>,
    },
    /// To `Terminate`: the last entry, or where there is none what stands for it.
    Terminated { result: Result<Position, LogError> },
    /// To `Close`.
    Closed {
        /// Then more of it may go, if nothing else happens: it is kept for its age alone. To open the log will do.
        due: Option<Instant>,
    },
    /// Another owner has taken the log, or it is beyond use: nothing more can be done with it here. All that was
    /// asked and not answered has been answered with an error before; to a `Close` or
    /// `Delete` this is the answer.
    Lost { error: LogError },
}

/// What is known of a topic without opening it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicExistence {
    /// Its log exists.
    pub exists: bool,
    /// Its namespace exists.
    pub namespace_exists: bool,
    /// Number of partitions, if it is a partitioned topic; of a partition, how many its topic has, if that is known.
    pub partitions: Option<u32>,
}

/// An entry as read from a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEntry {
    /// Where it lies.
    pub position: Position,
    /// The bytes that were appended.
    pub body: Bytes,
}

/// A cursor as it was kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedCursor {
    /// Its name, which is the subscription's.
    pub name: String,
    /// The newest snapshot.
    pub snapshot: Bytes,
    /// The deltas after it, in order.
    pub deltas: Vec<Bytes>,
    /// Newer records are lost, and why: what is here is older (its snapshot may be empty: nothing is known). The next
    /// record must be a snapshot.
    pub lost: Option<String>,
}

/// A bucket as it was kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedBucket {
    /// Its name.
    pub bucket: BucketId,
    /// How many blocks it has.
    pub blocks: u32,
    /// The last of them.
    pub last: Bytes,
}

/// Why a log said no.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum LogError {
    /// The topic does not exist and was not to be created.
    #[error("Topic {0} does not exist")]
    NoSuchTopic(String),
    /// The namespace does not exist.
    #[error("Namespace {0} does not exist")]
    NoSuchNamespace(String),
    /// The topic has partitions, and no log of its own.
    #[error(
        "Topic {0} is a partitioned topic: its partitions are used instead. A client that does not know of them asks when it is \
         started again"
    )]
    IsPartitioned(String),
    /// Someone else owns the log now.
    #[error("the log of {0} is fenced: another owner took over")]
    Fenced(String),
    /// The log grows no more.
    #[error("Topic {0} is terminated")]
    Terminated(String),
    /// No space for entries.
    #[error("no space left to store entries: {0}")]
    Full(String),
    /// Unknown whether it happened; asking again may help.
    #[error("storage did not answer in time: {0}")]
    Timeout(String),
    /// What is stored cannot be understood.
    #[error("what is stored is damaged: {0}")]
    Damaged(String),
    /// The storage said no; asking again may help.
    #[error("storage failed: {0}")]
    Io(String),
}
