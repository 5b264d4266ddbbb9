//! Publishes dead letters from a source topic to its dead-letter topic and back, inside the broker.
//!
//! Topics decide which messages to dead-letter. This crate receives their requests, acts as a
//! producer session on the target topic (on any shard), and always reports the outcome. It needs no
//! durable state: the message stays in the source topic until its copy is stored.
//!
//! Start with [`DeadLetterProducer`]; `entry` defines the format of a dead letter.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

mod entry;
mod producer;
mod session_id;
mod target;

pub use entry::moved_from;
pub use producer::{BYTES_MAX, DeadLetterEffect, DeadLetterInput, DeadLetterProducer};
pub use session_id::{session_of, shard_of};
