//! Local storage of ledger entries (index, reads, deletion, compaction), and a single-bookie ledger
//! store built on it. Topics and ensemble selection are out of scope.
//!
//! The bookie handles each [`BookieRequest`] with a [`BookieReply`]. The ledger store turns
//! `LedgerRequest`s into [`LocalEffect`]s.
//!
//! Start with [`requests`], [`bookie`] and [`index`], then [`local`]. [`node`] is the bookie of a
//! cluster.

pub mod bookie;
pub mod compaction;
pub mod index;
pub mod local;
pub mod node;
pub use hulse_bookkeeper_wire::metadata;
pub use hulse_model::paths::ledgers as paths;
pub mod read;
mod read_ahead;
pub mod requests;
mod usage;

pub use bookie::{Appended, Bookie};
pub use compaction::{Compaction, CompactionResult};
pub use local::{LocalEffect, LocalLedgerStore};
pub use read::BookieReader;
pub use requests::{BookieReply, BookieRequest};

#[cfg(test)]
mod tests;
