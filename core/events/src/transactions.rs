//! The requests to transaction coordinators, and between them and the topics that take part.
//!
//! A coordinator lives in its partition of [`COORDINATOR_TOPIC`], so both are reached with
//! [`crate::AdminOp::Transaction`].

use crate::{AckId, AckKind};
use hulse_model::{ConsumerId, RequestId, TopicName, WallTime};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The partitioned topic that has one partition per coordinator.
pub const COORDINATOR_TOPIC: &str = "persistent://pulsar/system/transaction_coordinator_assign";

/// The cursor of a coordinator or buffer. Every release has refused this name to clients.
pub const CURSOR_NAME: &str = "transaction.subscription";

/// The most coordinators of a cluster.
pub const COORDINATORS_MAX: u32 = 1024;

/// The partition of a coordinator; `None` if the number is out of range.
#[must_use]
pub fn coordinator_topic(coordinator: u64) -> Option<TopicName> {
    let name = TopicName::parse(&format!("{COORDINATOR_TOPIC}-partition-{coordinator}"));
    name.ok()
        .filter(|_| coordinator < u64::from(COORDINATORS_MAX))
}

/// The coordinator that lives in this topic, if any.
#[must_use]
pub fn coordinator_of(topic: &TopicName) -> Option<u64> {
    let partition = topic
        .partition()
        .filter(|_| topic.base() == COORDINATOR_TOPIC);
    partition.map(u64::from)
}

/// Identifies a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TxnId {
    /// `txnid_most_bits`.
    pub coordinator: u64,
    /// `txnid_least_bits`.
    pub sequence: u64,
}

impl TxnId {
    /// The id in a command or in metadata. A missing half is zero.
    #[must_use]
    pub fn from_wire(most_bits: Option<u64>, least_bits: Option<u64>) -> Option<TxnId> {
        most_bits.or(least_bits).map(|_| TxnId {
            coordinator: most_bits.unwrap_or(0),
            sequence: least_bits.unwrap_or(0),
        })
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "({},{})", self.coordinator, self.sequence)
    }
}

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Outcome {
    /// Its sends and acks take effect.
    Committed,
    /// A client or an admin aborted it.
    Aborted,
    /// Its coordinator aborted it.
    TimedOut,
}

/// Who uses a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// A superuser, or any client of a broker without authentication.
    Unrestricted,
    /// A role that may use only its own transactions.
    Role(String),
}

impl Actor {
    /// Whether it may use a transaction of `owner`. One without an owner is anybody's.
    #[must_use]
    pub fn may_use(&self, owner: Option<&str>) -> bool {
        match self {
            Actor::Unrestricted => true,
            Actor::Role(role) => owner.is_none_or(|owner| owner == role),
        }
    }
}

/// What is fixed when a transaction begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnInfo {
    /// The role that opened it, if authenticated.
    pub owner: Option<String>,
    /// When it was opened.
    pub opened_at: WallTime,
    /// It is aborted this long after it was opened.
    pub timeout_ms: u64,
}

/// A topic that a transaction sends to, or one of its subscriptions that it acknowledges on.
pub type Participant = (TopicName, Option<String>);

/// A request to a coordinator or a participant. All but `Begin` may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum TxnRequest {
    /// Loads the coordinator. With `watch`, the session gets `CoordinatorClosed` when it unloads.
    /// Reply: `Done`.
    Connect { watch: bool },
    /// Opens a transaction. Reply: `Begun`, once durable.
    Begin {
        owner: Option<String>,
        timeout_ms: u64,
    },
    /// Registers participants. Reply: `Done`, once durable.
    Add {
        id: TxnId,
        actor: Actor,
        participants: Vec<Participant>,
        /// The topic names that the client has given in a short form.
        #[serde(default)]
        short_names: Vec<String>,
    },
    /// Commits or aborts. Reply: `Done`, once that is durable and the participants have applied it
    /// or were given some seconds to.
    End {
        id: TxnId,
        actor: Actor,
        commit: bool,
    },
    /// A topic asks a coordinator about transactions. Reply: `Statuses`, in the same order.
    Status { topic: TopicName, ids: Vec<TxnId> },
    /// A coordinator tells a topic an outcome. Reply: `Done`, which promises nothing.
    Apply {
        id: TxnId,
        outcome: Outcome,
        /// The topic's subscriptions on which the client has announced acks.
        #[serde(default)]
        subscriptions: Vec<String>,
    },
    /// A coordinator has a topic apply and store commits. Reply: `Done`, once durable.
    StoreCommits { ids: Vec<TxnId> },
}

/// The reply to a [`TxnRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnReply {
    /// The request succeeded.
    Done,
    /// The id of the new transaction.
    Begun(TxnId),
    /// One status per id.
    Statuses(Vec<TxnStatus>),
}

/// What a coordinator tells a topic about a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnStatus {
    /// It is open, and the topic is registered.
    Open(TxnInfo),
    /// It is open, but the topic is not registered.
    NotRegistered,
    /// It has ended.
    Ended(Outcome),
    /// It never existed, or ended long ago. A commit is kept until all its topics have stored it,
    /// so whatever the topic still holds of it is aborted.
    Unknown,
}

/// A request from one topic to another, which may be on any broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnCall {
    /// Echoed with the result.
    pub op_id: u64,
    /// The recipient.
    pub target: TopicName,
    /// The request.
    pub request: TxnRequest,
}

/// The result of a [`TxnRequest`].
pub type TxnResult = Result<TxnReply, crate::BrokerError>;

/// The transaction of a send or an ack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnUse {
    /// The transaction.
    pub id: TxnId,
    /// The client.
    pub actor: Actor,
    /// Only the SEND command has the id, and the entry's metadata does not.
    pub is_untagged: bool,
}

/// An ACK in a transaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TxnAck {
    /// The id of the request.
    pub request_id: RequestId,
    /// The consumer's id.
    pub consumer_id: ConsumerId,
    /// The transaction.
    pub transaction: TxnUse,
    /// Individual or cumulative.
    pub kind: AckKind,
    /// Whether an individual ack stands for a cumulative one, so that no later message may overtake it.
    #[serde(default)]
    pub is_in_order: bool,
    /// Whether, while this cumulative ack waited, its consumer has reported a message that it covers as damaged.
    #[serde(skip)]
    pub is_overtaken: bool,
    /// The messages. A cumulative ack has exactly one id.
    pub ids: Vec<(AckId, BatchSize)>,
}

/// What an ack tells about the size of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchSize {
    /// The client sent it. Its ack set clears exactly the messages that it acknowledges.
    Exact(u32),
    /// The number of bits in the ack set, which may also clear messages of earlier acks.
    AtMost(u32),
}
