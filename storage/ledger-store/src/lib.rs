//! The ledger store interface, modelled on BookKeeper: append, read, seal and delete. It takes
//! [`LedgerRequest`]s, returns [`LedgerReply`]s and knows nothing about topics.
//!
//! Start with [`interface`]. [`suite`] holds the conformance tests for every implementation, and
//! [`memory`] is an in-memory store with fault injection.

pub mod interface;
pub mod memory;
pub mod suite;

pub use interface::{
    Entry, LedgerClient, LedgerError, LedgerReply, LedgerRequest, LedgerStore, OpId,
    ReplicationStats, ReplySink, Wakeup,
};
pub use memory::{Faults, MemoryLedgerStore};
pub use suite::StoreUnderTest;
