//! The state machines of transactions. They do no I/O, and live in a topic, their [`Host`].
//!
//! A [`Coordinator`] decides each outcome and tells the topics that take part. In such a topic, the
//! [`Resolver`] asks coordinators about transactions, and the [`Buffer`] knows which entries are
//! open or aborted. Pending acks are part of a subscription's cursor.

mod buffer;
mod coordinator;
mod records;
mod resolver;
mod settings;

pub use buffer::{
    Buffer, Fingerprint, LatestSends, OpenTransaction, SendState, StoredBuffer, abort_marker,
    commits_in, is_outcome_entry,
};
pub use coordinator::{Coordinator, StoredCoordinator};
pub use resolver::{Resolver, Verdict};
pub use settings::TransactionSettings;

use hulse_events::log::OpId;
use hulse_events::transactions::{TxnRequest, TxnResult};
use hulse_model::{RequestId, SessionId, TopicName};

/// Who waits for the reply to a request.
pub type Requester = (SessionId, RequestId);

/// The topic in which a state machine lives.
pub trait Host: hulse_checkpoint::Host {
    /// The topic's name.
    fn topic(&self) -> &TopicName;
    /// The broker's settings.
    fn settings(&self) -> &TransactionSettings;
    /// Sends a request to another topic. The result may come late or never.
    fn call(&mut self, target: TopicName, request: TxnRequest) -> OpId;
    /// Replies to a request.
    fn reply(&mut self, to: Requester, result: TxnResult);
}
