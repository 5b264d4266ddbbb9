//! Tiered storage: sealed ledgers in an object store, in Pulsar's format.
//!
//! The managed ledger decides what to upload, read and delete (`hulse_managed_ledger::offload`).
//! This crate executes those requests on its own threads, which start with the first request.
//!
//! Start with [`Offloader`]. `format` defines the stored bytes, and `stores` which credentials go
//! where.

mod aws;
mod cache;
mod counters;
mod deletion;
mod download;
mod errors;
mod find;
mod format;
mod http;
mod ledger_reader;
mod offloader;
mod read;
mod scan;
mod stores;
mod upload;

pub use counters::{Counters, Latency};
pub use offloader::{Offloader, ReplyHandler};
pub use stores::Settings;

#[cfg(test)]
mod tests;
