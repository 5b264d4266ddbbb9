//! The inputs and effects of a shard's replicators.

use hulse_events::replication::{ReplicatorRequest, ReplicatorUpdate};
use hulse_events::{SessionEvent, ToTopic};
use hulse_model::TopicName;
use hulse_pulsar_wire::client::{AuthData, ClientFrame};
use hulse_pulsar_wire::frame::Frame;
use std::time::Duration;

/// Identifies one connection to a remote broker. A shard uses no id twice.
pub type LinkId = u64;

/// An input to a shard's replicators.
#[derive(Debug)]
pub enum ReplicationInput {
    /// A request from a topic.
    Request(TopicName, ReplicatorRequest),
    /// An event for their session.
    Event(SessionEvent),
    /// An event from the driver.
    Network(NetworkEvent),
}

/// An action for the shard.
#[derive(Debug)]
pub enum ReplicationEffect {
    /// Tell a topic of this shard.
    Update {
        /// The source topic.
        topic: TopicName,
        /// The replicator's remote.
        remote: String,
        /// What has happened.
        update: Box<ReplicatorUpdate>,
    },
    /// Send a command to a topic of any shard.
    Command(ToTopic),
    /// Pass a request to the driver.
    Network(NetworkRequest),
    /// Log a message for the operator.
    Report {
        /// The topic concerned.
        topic: TopicName,
        /// The message.
        text: String,
    },
}

/// A request to the driver.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum NetworkRequest {
    /// After a delay, connects to the `host:port` of a remote's broker, or else to its service URL.
    /// Response: `Connected` or `Closed`.
    Connect {
        link: LinkId,
        remote: String,
        address: Option<String>,
        after: Duration,
    },
    /// Writes frames, in order.
    Send {
        link: LinkId,
        frames: Vec<ClientFrame>,
    },
    /// Closes the connection. No response.
    Close { link: LinkId },
    /// Obtains new credentials. Response: `Credentials` or `Closed`.
    RefreshCredentials { link: LinkId },
    /// Creates a topic on a remote cluster, or for a partition the partitioned topic, with the local
    /// partition count. `exists`: it has too few partitions. Response: `TopicCreated`.
    CreateTopic {
        op_id: u64,
        remote: String,
        topic: TopicName,
        exists: bool,
    },
}

/// An event from the driver.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "fields are documented on their variant")]
pub enum NetworkEvent {
    /// The connection to this `host:port` is open, and these are the credentials to present.
    Connected {
        link: LinkId,
        address: String,
        is_tls: bool,
        auth_data: Option<AuthData>,
    },
    /// The remote broker sent frames.
    Frames { link: LinkId, frames: Vec<Frame> },
    /// The remote broker sent bytes that complete no frame.
    PartialFrame { link: LinkId },
    /// Response to `RefreshCredentials`.
    Credentials { link: LinkId, auth_data: AuthData },
    /// The connection was lost or could not be established.
    Closed { link: LinkId, reason: String },
    /// Response to `CreateTopic`.
    TopicCreated {
        op_id: u64,
        /// False if that is left to the producer.
        result: Result<bool, String>,
    },
}

impl NetworkEvent {
    /// The link or operation.
    pub(crate) fn id(&self) -> u64 {
        match self {
            NetworkEvent::Connected { link, .. }
            | NetworkEvent::Frames { link, .. }
            | NetworkEvent::PartialFrame { link }
            | NetworkEvent::Credentials { link, .. }
            | NetworkEvent::Closed { link, .. } => *link,
            NetworkEvent::TopicCreated { op_id, .. } => *op_id,
        }
    }
}

/// The attempt that an event is for: it uses one id for its requests, producer and consumer.
pub(crate) fn id_of(event: &SessionEvent) -> Option<u64> {
    match event {
        SessionEvent::Deliver { consumer_id, .. }
        | SessionEvent::DeliverySources { consumer_id, .. }
        | SessionEvent::CloseConsumer { consumer_id } => Some(*consumer_id),
        SessionEvent::Schema { request_id, .. }
        | SessionEvent::TopicFound { request_id, .. }
        | SessionEvent::TopicNeedsCreation { request_id, .. }
        | SessionEvent::TopicRejected { request_id, .. } => Some(*request_id),
        SessionEvent::ProducerReady { producer_id, .. }
        | SessionEvent::ProducerRejected { producer_id, .. }
        | SessionEvent::Stored { producer_id, .. }
        | SessionEvent::NotStored { producer_id, .. }
        | SessionEvent::Dropped { producer_id }
        | SessionEvent::CloseProducer { producer_id }
        | SessionEvent::UnloadedProducer { producer_id } => Some(*producer_id),
        _ => None,
    }
}
