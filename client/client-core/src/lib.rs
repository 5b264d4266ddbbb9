//! Owns: one client on one connection: handshake, lookups, producers with their unconfirmed messages, consumers with their permits.
//! Never: opens the connection, reads a clock, throws dice, compresses or encrypts.
//! Told: [`ClientInput`], frames, time, and what the application asks. Says: [`ClientEffect`], frames and events.
//! Read first: [`interface`], then [`client`]; `opening` is the way of a producer or consumer to its topic.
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
    ClientRequest, CreateProducer, MessageId, OutMessage, Subscribe,
};
pub use received::Received;
pub use settings::ClientSettings;
