//! Owns: messages on their way from one topic to another, which no client carries: dead letters.
//! Never: decides what is given up, or forgets to answer. Keeps nothing that a crash would lose: the message stays where it is until it has arrived.
//! Told: what a topic of its shard gives up, and the letters that the target writes back, as to any producer's session.
//! Says: letters to topics, of any shard; and to who gave something up whether it has arrived.
//! Read first: [`DeadLetterProducer`], then `copies`: what a dead letter looks like.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

mod entry;
mod producer;
mod session_id;
mod transfer;

pub use producer::{BYTES_MAX, DeadLetterEffect, DeadLetterInput, DeadLetterProducer};
pub use session_id::{session_of, shard_of};

#[cfg(test)]
mod entry_tests;
#[cfg(test)]
mod producer_tests;
