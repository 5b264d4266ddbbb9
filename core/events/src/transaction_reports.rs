//! What admins can read about transactions. Reading changes nothing, and may show what is not
//! durable yet.

use crate::transactions::{Outcome, Participant, TxnId, TxnInfo};
use hulse_model::TopicName;
use hulse_model::{Position, WallTime};
use serde::{Deserialize, Serialize};

/// A question to a coordinator or a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnQuery {
    /// One of a coordinator's transactions. Report: `Unfinished`.
    Unfinished(TxnId),
    /// Those that were opened at least this many milliseconds ago. Report: `Unfinished`.
    OlderThan(u64),
    /// How one has ended. Report: `Outcome`.
    Outcome(TxnId),
    /// An open transaction's first entry in a topic. Report: `Position`.
    FirstEntry(TxnId),
    /// Its cumulative ack on a subscription. Report: `Position`.
    CumulativeAck(String, TxnId),
    /// How many transactions have acks on a subscription. Report: `Count`.
    Acknowledging(String),
    /// An entry, or a message of its batch, on a subscription. Report: `Ack`.
    Ack(String, Position, Option<u32>),
    /// An entry of a topic. Report: `Entry`.
    Entry(Position),
}

impl TxnQuery {
    /// The subscription that must exist.
    #[must_use]
    pub fn subscription(&self) -> Option<&str> {
        match self {
            TxnQuery::CumulativeAck(name, _)
            | TxnQuery::Acknowledging(name)
            | TxnQuery::Ack(name, ..) => Some(name),
            _ => None,
        }
    }
}

/// The answer to a [`TxnQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnReport {
    /// There is no such transaction, ack or entry.
    Nothing,
    /// Oldest first.
    Unfinished(Vec<UnfinishedTxn>),
    /// How it has ended.
    Outcome(Outcome),
    /// An entry.
    Position(Position),
    /// A number of transactions.
    Count(usize),
    /// The state of an ack.
    Ack(AckState),
    /// The state of an entry.
    Entry(EntryState),
}

/// A transaction that is open, or whose outcome has not reached all its topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct UnfinishedTxn {
    pub id: TxnId,
    pub info: TxnInfo,
    pub outcome: Option<Outcome>,
    pub participants: Vec<Participant>,
    /// The short forms in which the client has named topics.
    #[serde(default)]
    pub short_names: Vec<(TopicName, String)>,
}

/// Pulsar's `PositionInPendingAckStats.State`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants have Pulsar's names")]
pub enum AckState {
    PendingAck,
    MarkDelete,
    NotInPendingAck,
    InvalidPosition,
}

/// What transactions mean for a stored entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryState {
    /// Its own transaction is open.
    pub is_open: bool,
    /// Its transaction was aborted.
    pub is_aborted: bool,
    /// It is not before the first entry of every open transaction.
    pub is_held_back: bool,
}

impl EntryState {
    /// Why the entry is not delivered, if that is so.
    #[must_use]
    pub fn label(self) -> Option<&'static str> {
        [
            (self.is_aborted, "aborted"),
            (self.is_open, "open"),
            (self.is_held_back, "held-back"),
        ]
        .into_iter()
        .find_map(|(applies, label)| applies.then_some(label))
    }
}

/// The transactions with entries in a topic. Counters run from when it was loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BufferStats {
    /// Open transactions.
    pub open: u64,
    /// Committed transactions.
    pub committed: u64,
    /// Aborted transactions.
    pub aborted: u64,
    /// The one that holds the topic back, its first entry, and what its coordinator has said.
    pub oldest: Option<(TxnId, Position, Option<TxnInfo>)>,
    /// When the state was last stored.
    pub saved_at: Option<WallTime>,
    /// When the replay began.
    pub loaded_at: Option<WallTime>,
    /// When it ended.
    pub recovered_at: Option<WallTime>,
}

/// The upper bounds of Pulsar's buckets for the duration of transactions, in milliseconds.
pub const DURATION_BOUNDS_MS: [u64; 13] = [
    10, 20, 50, 100, 500, 1000, 5000, 15_000, 30_000, 60_000, 300_000, 1_500_000, 3_000_000,
];

/// A coordinator. Counters run from when it was loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CoordinatorStats {
    /// Its number.
    pub id: u64,
    /// Open transactions.
    pub open: u64,
    /// Opened transactions.
    pub created: u64,
    /// Committed transactions.
    pub committed: u64,
    /// Aborted transactions, including those that timed out.
    pub aborted: u64,
    /// Transactions that timed out.
    pub timed_out: u64,
    /// Ended transactions by [`DURATION_BOUNDS_MS`], and last those that took longer.
    pub durations: [u64; 14],
    /// All transactions have lower sequence numbers.
    pub next_sequence: u64,
    /// All with lower sequence numbers are finished.
    pub first_unfinished: u64,
    /// When it was loaded.
    pub loaded_at: Option<WallTime>,
}
