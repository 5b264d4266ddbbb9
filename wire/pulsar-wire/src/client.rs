//! The client's side of the Pulsar protocol, as state machines without I/O. They do not open
//! connections, read a clock, use randomness, compress or encrypt.
//!
//! | State machine | Responsibility |
//! | --- | --- |
//! | [`Connection`] | Handshake, keepalive, reconnect backoff, request ids and deadlines |
//! | [`Lookup`] | Partition metadata, lookup, redirects and the resulting [`Route`] |
//! | [`Producer`] | Open, reopen and close; pending sends |
//! | [`Consumer`] | Open, reopen and close; permits and acks |
//!
//! None of them holds another. A call that makes a request borrows the connection to use, and
//! appends its frames and events to that connection's [`Context`]. The caller chooses the
//! connections, and passes a lookup, producer or consumer only the responses and timeouts of the
//! connection that it currently uses.
//!
//! [`Client`] composes them for one connection. Its caller supplies frames, timeouts and application
//! requests as [`ClientInput`], and gets frames and events back as [`ClientEffect`]. Start with
//! [`interface`], then [`Client`]. [`Pool`] has a [`Client`] for each broker, and moves producers
//! and consumers between clusters; `cluster_state` decides what they take along.

pub mod interface;
pub mod received;
pub mod settings;

mod acks;
mod cluster_state;
mod congestion;
mod connection;
mod consumer;
mod context;
mod lifecycle;
mod lookup;
mod outgoing;
mod producer;
mod requests;
mod single;

pub use crate::proto::command_subscribe::{InitialPosition, SubType};
pub use crate::proto::{IntRange, KeySharedMeta, KeySharedMode};
pub use connection::{CloseReason, Connection, Incoming};
pub use consumer::Consumer;
pub use context::Context;
pub use interface::{
    Ack, AuthData, ChunkInfo, ClientEffect, ClientError, ClientEvent, ClientFrame, ClientInput,
    ClientRequest, CreateProducer, EncodedEntry, MessageId, Numbering, Origin, OutMessage,
    PendingAck, Subscribe,
};
pub use lifecycle::{LifecycleInput, Stage};
pub use lookup::{Lookup, LookupOutcome, Route};
pub use producer::{ENTRY_PADDING, Producer};
pub use received::Received;
pub use requests::{Handle, Request};
pub use settings::{ClientSettings, OriginalPrincipal};
pub use single::{Client, ClusterId, ConnectionId, Pool};
