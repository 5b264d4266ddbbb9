//! Publishes dead letters from a source topic to its dead-letter topic and back, inside the broker.
//!
//! Topics decide which messages to dead-letter. This crate receives their requests, acts as a
//! producer session on the target topic (on any shard), and always reports the outcome. It needs no
//! durable state: the message stays in the source topic until its copy is stored.
//!
//! | Module | Job |
//! | --- | --- |
//! | `producer` | Takes the requests of a shard. Start with [`DeadLetterProducer`]. |
//! | `budget` | Shares its memory among tenants and targets |
//! | `lane` | Publishes the requests of one subscription, in order |
//! | `contents` | Takes an entry apart |
//! | `entry` | Builds a dead letter, and from that the returned message |
//! | `owner` | Tells whose dead letter a message is |
//! | `index` | Knows that for all messages of a dead-letter topic |
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

mod budget;
mod contents;
mod entry;
mod index;
mod lane;
mod owner;
mod producer;
mod session_id;

pub use budget::BYTES_MAX;
pub use contents::key_hashes;
pub use index::{DeadLetterIndex, OwnedEntries};
pub use owner::{Addressee, Owner, Part, moved_from, part_of};
pub use producer::{DeadLetterEffect, DeadLetterInput, DeadLetterProducer};
pub use session_id::{session_of, shard_of};
