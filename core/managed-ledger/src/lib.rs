//! The managed ledger: a topic's log as a chain of ledgers, with rollover, trimming and cursor
//! persistence.
//!
//! This crate does no I/O. It takes [`hulse_events::LogRequest`]s from one topic and the replies of
//! the ledger and metadata stores. Its [`Effect`]s are requests to those stores and replies to the
//! topic.
//!
//! Start with [`state_machine`], then `append`, `list_update` (rollover and trimming), `open`,
//! `fencing`, `cursor_writer` and `buckets`. [`formats`] defines the stored bytes. `procedure` runs
//! the parts that are written as `async fn`.

pub mod state_machine;

mod append;
mod buckets;
mod close;
mod compaction;
mod deletion;
mod details;
mod dropped_ledgers;
mod entry_metadata;
mod fencing;
mod inactivity;
mod list_update;
mod next_ledger;
pub mod offload;
mod open;
mod outage;
mod properties;
pub mod range;
pub mod retention;
mod rollover;
mod termination;
mod trimming;
mod unlisted_ledgers;
mod write_check;

mod cursor_ledger;
mod cursor_recovery;
mod cursor_writer;
mod cursors;
pub mod record;

mod context;
pub mod formats;
mod node_write;
mod procedure;
pub mod settings;
mod side_ledger;
mod store;

pub use context::Effect;
pub use details::{LedgerDetails, LogDetails};
pub use entry_metadata::EntryMetadata;
pub use open::Partitioned;
pub use range::LedgerRange;
pub use settings::Settings;
pub use state_machine::{Counters, ManagedLedger};
pub use store::{StoreError, StoreReply};
