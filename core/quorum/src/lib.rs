//! A BookKeeper client as a state machine, without I/O. It takes `LedgerRequest`s, and talks to
//! bookies and the metadata store through [`Effect`]s and [`Input`]s.
//!
//! Start with [`Client`], then `replication` (quorum writes and ensemble changes) and `recovery`.
//! [`ModelBookie`] is an in-memory bookie for tests and simulations.

mod affinity;
mod bookies;
mod client;
mod connections;
mod context;
mod create;
mod damage;
mod discovery;
mod id_check;
mod interface;
mod ledger;
mod model_bookie;
mod placement;
mod read;
mod reads;
mod recovery;
mod replication;
mod restore;
mod schedule;
mod settings;
mod writer;
mod writers;

pub use affinity::Affinity;
pub use client::Client;
pub use create::{generator_number, generator_path};
pub use interface::{ConnectionId, Effect, Input, append_cost};
pub use model_bookie::ModelBookie;
pub use settings::Settings;

#[cfg(test)]
mod tests;
