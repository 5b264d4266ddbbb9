//! A recording proxy between clients and a broker (`hulse record`).
//!
//! Frames are forwarded immediately and in order, and written to a protocol transcript with
//! credentials redacted. A frame is modified only if it would make the client bypass the proxy.
//!
//! Start with [`record`], then `relay`, `address_rewrite` and `redirect`. [`faults`] adds the
//! rules of `hulse lens proxy`.
//!
//! [`recording`] reads a transcript back, and [`analysis`] checks it against the protocol's rules.
//! [`replay`] plays it against a broker.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod analysis;
pub mod describe;
pub mod faults;
pub mod frames;
pub mod record;
pub mod recording;
pub mod replay;
pub mod secrets;

mod address_rewrite;
mod redirect;
mod relay;
mod upstream;
mod writer;

pub use record::{RecordError, RecordSettings, RecordSummary, Recorder};
