//! Codec for the Pulsar binary protocol: frames, commands, entry headers, batches and CRC32C.
//!
//! The codec is stateless and does no I/O. Decoded values share the input buffer, and lengths from
//! a peer are checked before anything is allocated.
//!
//! The features `compression` and `client` add the payload codecs and the client's state machines.
//!
//! Start with [`frame`], then [`entry`]. `proto/PulsarApi.proto` defines the messages, and
//! `xtask/codegen` generates their Rust types.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod broker_command;
pub mod client_frame;
pub mod frame;

pub mod proto;
mod redacted;
pub mod validate;

pub mod attributes;
pub mod dead_letter;
pub mod entry;
pub mod lenient;
pub mod peek;
pub mod replication;
pub mod scan;
pub mod sticky_key;

pub mod batch;
pub mod checksum;
pub mod topics_hash;

#[doc(hidden)]
pub mod fuzz;

pub use prost::Message;

#[cfg(feature = "client")]
pub mod client;
#[cfg(feature = "compression")]
pub mod compression;

/// The property of an individual ACK in a transaction that stands for a cumulative one. Only Hulse knows it.
pub const IN_ORDER_ACK_PROPERTY: &str = "hulse.acks-in-order";
