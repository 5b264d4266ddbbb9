//! A Pulsar client for one connection, as a state machine without I/O: handshake, lookups,
//! producers with their pending sends and consumers with their permits.
//!
//! The caller supplies frames, timeouts and application requests as [`ClientInput`], and gets
//! frames and events back as [`ClientEffect`]. The crate does not open connections, read a clock,
//! use randomness, compress or encrypt.
//!
//! Start with [`interface`], then [`client`]. `lifecycle` attaches producers and consumers to their
//! topics.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod client;
pub mod interface;
pub mod received;
pub mod settings;

mod acks;
mod backoff;
mod connection;
mod consumer;
mod lifecycle;
mod producer;
mod requests;
mod route;

pub use client::Client;
pub use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
pub use hulse_pulsar_wire::proto::{IntRange, KeySharedMeta, KeySharedMode};
pub use interface::{
    Ack, ChunkInfo, ClientEffect, ClientError, ClientEvent, ClientFrame, ClientInput,
    ClientRequest, CreateProducer, EncodedEntry, MessageId, OutMessage, Subscribe,
};
pub use received::Received;
pub use settings::ClientSettings;
