//! Drives the managed ledgers of one shard over a ledger store and a metadata store, and caches
//! recent entries.
//!
//! Takes [`hulse_events::LogRequest`]s from topics, replies from both stores and timeouts, and
//! emits [`Effect`]s. Rollover and trimming are decided in `managed-ledger`, and dispatch in the
//! topic.
//!
//! Start with [`logs`], then [`read`] and [`cache`]. [`suite`] holds the conformance tests, which
//! run on each kind of store.

pub mod logs;

pub mod cache;
mod error_reply;
pub mod find;
pub mod read;
mod retention;
pub mod settings;

pub mod suite;

pub use error_reply::for_request as error_reply;
pub use logs::{Effect, LOG_NUMBER_MAX, TopicLogs};
pub use retention::{RetentionScope, with_policies};
pub use settings::{Settings, Stats};
