//! Owns: the endless log made of ledgers: when to roll, what to trim, where entries lie; and where cursors are kept beside it.
//! Never: talks to a bookie or a metadata store: it says what to ask them.
//! Told: [`Input`]s of one topic's log and [`StorageReply`]s of storage. Says: [`Effect`]s.
//! Read first: [`state_machine`], then `appending`, `list_work` (rolling and trimming), `opening`, `cursor_keeper`, `buckets`; [`formats`] are the stored bytes.

pub mod state_machine;

mod append;
mod buckets;
mod close;
mod deletion;
mod details;
mod dropped_ledgers;
mod list_update;
mod open;
mod properties;
pub mod range;
mod retention;
mod rollover;
mod termination;
mod trimming;

mod cursor_ledger;
mod cursor_recovery;
mod cursor_writer;
mod cursors;
mod record;

mod context;
pub mod formats;
mod node_write;
pub mod settings;
pub mod storage;

pub use context::Effect;
pub use details::{LedgerDetails, LogDetails};
pub use range::LedgerRange;
pub use settings::Settings;
pub use state_machine::{Counters, Input, ManagedLedger};
pub use storage::{CallId, StorageCall, StorageError, StorageReply};

#[cfg(test)]
mod record_tests;
#[cfg(test)]
mod retention_tests;
#[cfg(test)]
mod rollover_tests;
