//! Admin operations on a topic.

use crate::{SeekTarget, StoredEntry};
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// An admin operation. Loads the topic if it exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum AdminOp {
    /// Only loads the topic. Result: `Done`.
    Open,
    /// Replaces lag estimates with exact counts, for at most a few seconds. Result: `Done`.
    ComputeLag,
    /// Creates a durable subscription, and the topic if auto-creation allows. Result: `Done` once
    /// durable, or `NotDone` if it exists.
    Subscribe {
        subscription: String,
        start: SeekTarget,
        properties: Vec<(String, String)>,
        is_replicated: bool,
    },
    /// Deletes a subscription. Needs `force` if it has consumers. Result: `Done`.
    Unsubscribe { subscription: String, force: bool },
    /// Same as SEEK. Result: `Done`.
    Seek {
        subscription: String,
        target: SeekTarget,
    },
    /// Acknowledges the next `entries` entries, or all for `None`. Result: `Done` once durable.
    Skip {
        subscription: String,
        entries: Option<u64>,
    },
    /// Result: `Done` once durable.
    Control {
        subscription: String,
        control: Control,
    },
    /// Starts to return this topic's dead letters. Result: `Done` once that is durable.
    Redrive(Box<crate::dead_letter::RedriveRequest>),
    /// Lists, returns or discards one subscription's dead letters in this topic. Result: `DeadLetters`,
    /// once any change is durable.
    DeadLetters(
        Box<crate::dead_letter::RedriveRequest>,
        crate::dead_letter::DeadLetterAction,
    ),
    /// Acknowledges all entries up to `until`. Result: `Done` once durable, or `NotDone` if there
    /// is nothing to expire.
    Expire { subscription: String, until: Expiry },
    /// Gets a subscription's properties. Result: `Properties`.
    Properties { subscription: String },
    /// Replaces a subscription's properties. Result: `Done` once durable.
    SetProperties {
        subscription: String,
        properties: Vec<(String, String)>,
    },
    /// Stores a subscription's replicated flag. Result: `Done` once durable.
    SetReplicated {
        subscription: String,
        is_replicated: bool,
    },
    /// Gets the topic's properties. Result: `Properties`.
    TopicProperties,
    /// Sets or removes (`None`) topic properties. Result: `Done` once durable.
    ChangeTopicProperties {
        changes: Vec<(String, Option<String>)>,
    },
    /// Reads one entry. Result: `Entry`.
    Read(EntrySelector),
    /// Reads a subscription's backlog, from the start or from a position, and counts its messages.
    /// Result: `BacklogAnalysis`.
    AnalyzeBacklog {
        subscription: String,
        from: Option<Position>,
    },
    /// Finds the first entry published at or after a Unix time in milliseconds. Result: `Position`.
    FindTime { time_ms: u64 },
    /// Gets the last message id. Responds with the `LastMessageId` event instead of `AdminDone`.
    LastMessage,
    /// Starts offloading the sealed ledgers before the ledger of `before`. Result: `Done`, or
    /// `NotDone` if an earlier request is still running.
    Offload { before: Position },
    /// The topic's schema versions are deleted, and keep their numbers. Makes the replicators to it
    /// register their schemas again. Result: `Done`.
    DisconnectLinkProducers,
    /// Disconnects all clients, persists state and closes the log. Result: `Done`.
    ///
    /// Release 0.2.0 sends the alias after it has freed a topic's schema versions, so that links start again.
    #[serde(alias = "ForgetSchemaVersions")]
    Unload,
    /// Unloads a topic that is closing, so that no client can join it. Fails with `NotAllowedError` if it
    /// has clients, or if it `must_be_inactive` and was used since it reported that. Result: `Done`.
    UnloadUnused { must_be_inactive: bool },
    /// Terminates the topic. Result: the last entry's `Position`, once durable.
    Terminate,
    /// Starts a compaction. Result: `Done` at once, or `NotDone` if one is running.
    Compact,
    /// Explains why a message is not delivered: `message` (position and batch index), or else the
    /// first unacknowledged one. Without `subscription`, covers all subscriptions and blocked
    /// producers. Result: `Explanations`.
    Explain {
        subscription: Option<String>,
        message: Option<(Position, Option<u32>)>,
    },
    /// Asks the stores whether the topic could start a new ledger. Result: `Explanations`, empty if
    /// it could.
    CheckWrites,
    /// Deletes fully consumed ledgers now; with `ignore_retention`, also retained ones. Result:
    /// `Done`.
    Trim { ignore_retention: bool },
    /// A request to a transaction coordinator or participant. Result: `Transaction`.
    Transaction(crate::transactions::TxnRequest),
    /// Reads the state of transactions. Result: `TxnReport`.
    QueryTransactions(crate::transaction_reports::TxnQuery),
}

/// Selects the messages to expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiry {
    /// Published more than this many seconds ago. 0 expires nothing.
    OlderThanSeconds(u64),
    /// Up to and including this entry, if it is not beyond the last one.
    To(Position),
}

/// Selects an entry to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum EntrySelector {
    /// The entry at this position.
    At(Position),
    /// A subscription's nth unacknowledged entry (from 1). As in Pulsar, a missing subscription is
    /// created at the earliest position.
    Unacked { subscription: String, n: u64 },
    /// The topic's nth entry (from 1), clamped to the last one.
    FromFirst(u64),
    /// The nth (from 1) from the end.
    FromLast(u64),
}

/// The result of an admin operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminResult {
    /// The operation succeeded.
    Done,
    /// There was nothing to do; see the operation's documentation.
    NotDone,
    /// The entry, if it exists.
    Entry(Option<StoredEntry>),
    /// A position in the log.
    Position(Position),
    /// The reply of a transaction coordinator or participant.
    Transaction(crate::transactions::TxnReply),
    /// The state of transactions.
    TxnReport(crate::transaction_reports::TxnReport),
    /// The dead letters that an action has selected.
    DeadLetters(Box<crate::dead_letter::DeadLetterReport>),
    /// The contents of a backlog.
    BacklogAnalysis(Box<BacklogAnalysis>),
    /// The reasons for stalled delivery or publishing.
    Explanations(Vec<Explanation>),
    /// The properties of a subscription or topic.
    Properties {
        /// The key-value pairs.
        properties: Vec<(String, String)>,
        /// The subscription's replicated flag.
        is_replicated: bool,
    },
}

/// The unacknowledged entries of a subscription, and how many its entry filters reject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BacklogAnalysis {
    /// Entries read.
    pub entries: u64,
    /// The messages in them.
    pub messages: u64,
    /// Entries of which every message is rejected.
    pub rejected_entries: u64,
    /// Rejected messages.
    pub rejected_messages: u64,
    /// The first and the last entry read.
    pub range: Option<(Position, Position)>,
    /// A limit ended the scan before the end of the backlog.
    pub is_aborted: bool,
}

/// Why a subscription, producer or topic is not making progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The subject: `subscription 'name'`, `producer 'name'`, or `topic` if the topic is not open.
    pub about: String,
    /// The entry in question.
    pub position: Option<Position>,
    /// A stable machine-readable code, such as `no-permits`.
    pub reason: String,
    /// A human-readable sentence.
    pub text: String,
}

/// What an operator does to the delivery of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// Pauses it, or with `false` resumes it.
    Pause(bool),
    /// Acknowledges an entry or a chunked message, or of a batch the message with this index and size.
    Skip(Position, Option<(u32, u32)>),
    /// Makes a delayed or backed-off message due, or all of them.
    Release(Option<Position>),
}
