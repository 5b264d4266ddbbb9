//! Owns: the seam for sealed-once logs (BookKeeper's ledgers): append, read, seal, delete; an adversary in memory; the suite.
//! Never: knows what a topic is.
//! Told: [`LedgerRequest`]s. Says: [`LedgerReply`]s.
//! Read first: [`interface`]; then [`suite`], which says what every provider must keep, and [`memory`].

pub mod interface;
pub mod memory;
pub mod suite;

pub use interface::{Entry, LedgerError, LedgerReply, LedgerRequest, LedgerStore, OpId};
pub use memory::{Faults, MemoryLedgerStore};
pub use suite::StoreUnderTest;

#[cfg(test)]
mod memory_tests;
