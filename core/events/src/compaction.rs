//! The part of the topic log interface that stores a topic's compacted ledger.

use crate::log::OpId;
use bytes::Bytes;
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// The subscription that keeps entries from being trimmed until they are compacted.
pub const COMPACTION_SUBSCRIPTION: &str = "__compaction";

/// A step in replacing the compacted ledger. A log writes one such ledger at a time. Requests with
/// an id get the reply `LogReply::Compaction`, and an error ends the write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum CompactionRequest {
    /// Creates an empty ledger. The logs of a shard take turns, so the reply may take long.
    Create { op_id: OpId },
    /// Appends a block to the ledger.
    Append { op_id: OpId, block: Bytes },
    /// Atomically makes the ledger the compacted ledger, and deletes the previous one. It must have
    /// a block, and no append in flight. If the log is closed or lost before the reply, reopening
    /// finds either of the two.
    Commit {
        op_id: OpId,
        summary: CompactedSummary,
    },
    /// Deletes the ledger that is being written, unless it is being committed. Its pending requests
    /// get no reply.
    Abort,
    /// Like `Abort`, and also deletes the compacted ledger.
    Delete,
}

/// A ledger with the latest message of each key. Its blocks are read with `LogRequest::ReadBlock`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactedLedger {
    /// The ledger id.
    pub ledger: i64,
    /// What it contains.
    pub summary: CompactedSummary,
}

/// The contents of a compacted ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactedSummary {
    /// The ledger stands for the topic's entries up to this position.
    pub horizon: Position,
    /// The number of blocks.
    pub blocks: u32,
    /// The number of the topic's entries that a new consumer receives from them.
    pub entries: u64,
    /// The size of the blocks.
    pub bytes: u64,
    /// The last message that a new consumer receives from it.
    pub last: Option<LastCompacted>,
    /// The last of the tombstones that only consumers with older values receive.
    #[serde(default)]
    pub last_tombstone: Option<LastCompacted>,
}

/// The last message of a compacted ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastCompacted {
    /// The entry's original position.
    pub position: Position,
    /// The message's index, if the entry is a batch.
    pub batch_index: Option<u32>,
    /// The entry's publish time, in Unix milliseconds.
    pub publish_time_ms: u64,
}
