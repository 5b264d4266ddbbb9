//! Prints and parses protocol transcripts: client and broker traffic as text, one command per line,
//! using the protocol's names.
//!
//! This crate does no I/O and does not validate commands. Start with [`mod@line`], then
//! [`command`].
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod command;
pub mod line;
pub mod node;

pub use command::{parse_command, print_command};
pub use line::{Endpoint, Line, LineEvent};
pub use node::{Node, TextError};
