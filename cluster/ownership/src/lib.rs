//! Bundle ownership, lookups and leader election as a state machine, without I/O.
//!
//! Each broker runs one [`Ownership`]. It keeps a copy of the cluster's metadata (`mirror`,
//! `view`). After each input it compares the parts that changed with what should be, and writes
//! the difference. Every write is followed by a read, so a write with an unknown outcome needs no
//! special handling. Brokers communicate only through the metadata store.
//!
//! Start with [`interface`], then `holdings`, which explains why a topic never has two owners.

pub mod interface;

mod assignments;
mod holdings;
mod key;
mod membership;
mod mirror;
mod ownership;
mod records;
mod requests;
mod view;

pub use interface::{
    Assign, ClusterCounters, ClusterError, Effect, Input, Request, Response, Route, Settings,
    Target, WATCH_OP_ID,
};
pub use key::watched_paths;
pub use ownership::Ownership;
pub use records::{BrokerAddress, ListenerUrls};

#[cfg(test)]
mod tests;
