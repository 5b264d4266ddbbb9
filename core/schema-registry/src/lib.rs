//! Owns: the schemas of topics: which two are equal, which version each has, and how versions are kept.
//! Never: judges whether one schema can read what another wrote: whatever is not equal is incompatible, for now.
//! Told: questions ([`hulse_events::SchemaRequest`]) and answers of storage. Says: answers and calls to storage ([`Effect`]).
//! Read first: [`registry`], then [`equality`]; [`formats`] are the stored bytes, which are Pulsar's.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod registry;

mod avro;
pub mod equality;
pub mod formats;
mod history;
mod schema_type;
mod sha256;

pub use registry::{Effect, Registry};
pub use schema_type::{AUTO_CONSUME, NONE, kind_name, kind_of};

#[cfg(test)]
mod avro_tests;
#[cfg(test)]
mod equality_tests;
#[cfg(test)]
mod registry_tests;
