//! The inputs and effects of a session.

use crate::authentication::{Authenticated, AuthenticationRequest};
use crate::delivered_entry::ChunkedDeliveryId;
use bytes::Bytes;
use hulse_events::{OwnerRequest, SessionEvent, ToTopic, TopicListRequest};
use hulse_model::{ConsumerId, Instant, Position, RequestId, TopicName};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use hulse_pulsar_wire::client_frame::ClientFrame;
use hulse_pulsar_wire::frame::FrameError;
use smallvec::SmallVec;
use std::time::Duration;
use thiserror::Error;

/// An input to a session.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionInput {
    /// The peer sent a frame.
    Frame(ClientFrame),
    /// The peer sent an invalid frame.
    InvalidFrame(FrameError),
    /// The result of `Authenticate`. An error is the reason, for the log.
    Authenticated(Result<Authenticated, &'static str>),
    /// An event from a topic.
    Event(SessionEvent),
    /// Frames from `SendFrame` were written to the socket.
    FramesWritten(WrittenFrames),
    /// The deadline of the last `WakeAt` was reached. Has no effect if sent early.
    Timeout,
    /// The I/O layer is not reading, or has just resumed, so silence must not count against the
    /// peer.
    ReadSuspended,
    /// Part of a frame arrived, or the peer has taken bytes from a full socket. This satisfies the
    /// keepalive, since a frame can take long on a slow link, but not a liveness probe, since the peer
    /// may have died mid-frame.
    BytesMoved,
    /// The connection is closed or broken; nothing can be sent any more.
    Disconnected,
    /// The broker is shutting down. The session closes its producers and consumers, notifies the
    /// client, and emits `Close` when no requests are pending. The caller may drop the connection
    /// earlier.
    Shutdown,
}

/// An action that the session's caller must perform.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionEffect {
    /// Write a frame. Frames are written in the order of these effects.
    SendFrame(OutFrame),
    /// Send a command to its topic's shard.
    Command(ToTopic),
    /// Check credentials and respond with `Authenticated`. At most one check is pending.
    Authenticate(AuthenticationRequest),
    /// Ask the cluster for a topic's owner. Bounded by the limit on pending requests.
    FindOwner(OwnerRequest),
    /// List a namespace's topics. Bounded by the limit on pending requests.
    ListTopics(TopicListRequest),
    /// Auto-create a partitioned topic. Response: `TopicFound` (with another partition count if it
    /// was created concurrently) or `TopicRejected`.
    CreatePartitionedTopic {
        /// Echoed in the response.
        request_id: RequestId,
        /// The topic to create.
        topic: TopicName,
        /// The partition count.
        partitions: u32,
    },
    /// Record a client's mistake on a topic.
    Warn(TopicName, Box<hulse_warnings::Warning>),
    /// End a watch started by `ListTopics`. All watches end when the session closes.
    EndWatch {
        /// The watcher's id.
        watcher_id: u64,
    },
    /// Add a stream consumer to those of its subscription. `Ranked` events follow.
    JoinGroup {
        /// The consumer.
        consumer_id: u64,
        /// Its topic.
        topic: TopicName,
        /// Its subscription.
        subscription: String,
    },
    /// Undo a `JoinGroup`, if there was one. All consumers leave when the session closes.
    LeaveGroup {
        /// The consumer.
        consumer_id: u64,
    },
    /// Call `handle` with `Timeout` at this instant. Replaces the previous `WakeAt`.
    WakeAt(Instant),
    /// Stop reading from the socket. Frames already read may still be passed in.
    PauseReading,
    /// Resume reading from the socket.
    ResumeReading,
    /// Flush the queued frames and close the connection. This is the last effect; later events for
    /// the session may be dropped.
    Close {
        /// The reason, for logging.
        reason: CloseReason,
    },
}

/// A frame to write.
#[derive(Clone, Debug, PartialEq)]
pub struct OutFrame {
    /// The command.
    pub command: BrokerCommand,
    /// The entry that follows the command; present exactly for MESSAGE.
    pub payload: Option<Bytes>,
    /// Return this through `FramesWritten` once the frame is written.
    pub token: WriteToken,
}

/// Opaque flow-control data that the writer keeps with a frame until it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteToken {
    /// The response size, or the entry size for a delivery.
    pub(crate) bytes: u64,
    /// For a delivery, the consumer's id and incarnation (ids are reused).
    pub(crate) delivered_to: Option<(ConsumerId, u64)>,
    /// The delivered entry's position.
    pub(crate) position: Position,
    pub(crate) chunked_delivery: Option<ChunkedDeliveryId>,
}

impl WriteToken {
    /// What [`crate::Session::entry_for_delivery`] needs to give the frame's entry the same bytes again.
    #[must_use]
    pub fn chunked_delivery(&self) -> Option<ChunkedDeliveryId> {
        self.chunked_delivery
    }

    pub(crate) fn for_response(bytes: u64) -> WriteToken {
        WriteToken {
            bytes,
            delivered_to: None,
            position: Position::EARLIEST,
            chunked_delivery: None,
        }
    }
}

/// The accumulated tokens of written frames.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WrittenFrames {
    pub(crate) response_bytes: u64,
    pub(crate) delivered: SmallVec<(ConsumerId, u64, u64), 2>,
}

impl WrittenFrames {
    /// Creates an empty set.
    pub fn new() -> WrittenFrames {
        WrittenFrames::default()
    }

    /// Adds a frame's token. Each token must be added only once.
    #[inline]
    pub fn add(&mut self, token: WriteToken) {
        let Some((consumer, incarnation)) = token.delivered_to else {
            self.response_bytes += token.bytes;
            return;
        };
        match self.delivered.last_mut() {
            Some((last, number, bytes)) if *last == consumer && *number == incarnation => {
                *bytes += token.bytes;
            }
            _ => self.delivered.push((consumer, incarnation, token.bytes)),
        }
    }

    /// True if no frame was added.
    pub fn is_empty(&self) -> bool {
        self.response_bytes == 0 && self.delivered.is_empty()
    }
}

/// Why a session closes its connection.
#[derive(Clone, Debug, PartialEq, Error)]
pub enum CloseReason {
    /// The frame is malformed or lacks required fields.
    #[error("{0}")]
    InvalidFrame(FrameError),
    /// Only CONNECT may come first.
    #[error("the client sent {0} before CONNECT")]
    NotConnected(&'static str),
    /// CONNECT may come only once.
    #[error("the client sent CONNECT a second time")]
    SecondConnect,
    /// CONNECT was rejected and the client was sent the error.
    #[error("CONNECT was rejected: {0}")]
    ConnectRejected(String),
    /// The credentials were rejected and the client was sent an error.
    #[error("authentication failed: {0}")]
    AuthenticationFailed(&'static str),
    /// The credentials have expired.
    #[error("the client's credentials have expired, and {0}")]
    CredentialsExpired(&'static str),
    /// A connection keeps its role.
    #[error("the client refreshed its credentials with those of another role")]
    RoleChanged,
    /// AUTH_RESPONSE arrived although authentication is disabled.
    #[error("the client sent AUTH_RESPONSE and was not challenged")]
    UnexpectedAuthResponse,
    /// No CONNECT, or no result of its authentication, within the keepalive interval.
    #[error("no CONNECT received within {0:?}")]
    ConnectTimeout(Duration),
    /// Nothing was received after a PING.
    #[error("the client sent nothing for {0:?} after a PING")]
    KeepaliveTimeout(Duration),
    /// The peer failed a liveness check caused by a conflicting producer or consumer.
    #[error(
        "liveness check timed out after {0:?} (triggered by a conflicting producer or consumer)"
    )]
    ProbeTimeout(Duration),
    /// A command only brokers send.
    #[error("the client sent {0}, which only brokers send")]
    BrokerCommand(&'static str),
    /// SEND for a producer that is unknown or not ready.
    #[error("SEND for producer {0}, which is not open on this connection")]
    UnknownProducer(u64),
    /// The client does not understand CLOSE_PRODUCER or CLOSE_CONSUMER.
    #[error("{0} was closed, and this client does not support close notifications")]
    CloseUnsupported(&'static str),
    /// The protocol has no command by which the broker ends a single watch.
    #[error("the permission of a watcher of topics or segments was revoked")]
    WatchRevoked,
    /// The broker is shutting down.
    #[error("the broker is shutting down")]
    Shutdown,
}
