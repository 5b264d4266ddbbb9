//! The client's inputs and effects.

use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Request, Response};
use hulse_model::ledger::{LedgerReply, LedgerRequest};
use hulse_model::metadata::{MetadataReply, MetadataRequest};

/// Identifies a connection to a bookie. A client never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// An event for the client.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A request from the caller.
    Request(LedgerRequest),
    /// A bookie's response.
    Response(ConnectionId, Response),
    /// A connection could not be made or has ended, and why.
    Disconnected(ConnectionId, String),
    /// A reply from the metadata store, a session event, or a change under one of
    /// [`Settings::watched_prefixes`](crate::Settings::watched_prefixes).
    Metadata(MetadataReply),
    /// Another client of this process has had an [`Effect::Unresponsive`].
    Unresponsive(String),
    /// [`Client::deadline`](crate::Client::deadline) has passed.
    Timeout,
}

/// An action that the client needs done. Effects must be applied in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// A reply to the caller.
    Reply(LedgerReply),
    /// Opens a connection. Requests follow at once and must be queued until it is established.
    Connect(ConnectionId, Address),
    /// Sends a request.
    Send(ConnectionId, Request),
    /// Closes a connection and drops its unsent requests. Later inputs from it are ignored.
    Disconnect(ConnectionId),
    /// Submits a request to the metadata store, which must reply.
    Metadata(MetadataRequest),
    /// The bookie with this id has stopped answering. The process's other clients should hear of it.
    Unresponsive(String),
}

/// What an append with a body of this size counts towards the memory limits.
#[must_use]
pub fn append_cost(body_bytes: usize) -> usize {
    const OVERHEAD_BYTES: usize = 256;
    body_bytes + OVERHEAD_BYTES
}
