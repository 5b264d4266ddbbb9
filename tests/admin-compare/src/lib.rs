//! Compares a broker's responses with those recorded from Apache Pulsar.
//!
//! Given the recorded HTTP requests, the protocol transcripts and a broker address, this crate
//! replays them and reports the fields that differ. It does not start brokers or decide which
//! response is correct.
//!
//! Start with [`table`], then [`protocol`], [`compare`], [`differences`] and [`http`].
//! [`client_output`] compares what the real admin clients return, and [`schema_verdicts`] the
//! compatibility of generated schemas. [`authorization`] compares which calls are denied.

pub mod authorization;
pub mod avro_generator;
pub mod client_output;
pub mod compare;
pub mod differences;
pub mod http;
pub mod protocol;
pub mod schema_verdicts;
pub mod table;

pub use client_output::ClientOutput;
pub use compare::{Mismatch, mismatches, normalize};
pub use differences::Differences;
pub use http::{AdminClient, Response};
pub use table::{Row, Table};

#[cfg(test)]
mod tests;
