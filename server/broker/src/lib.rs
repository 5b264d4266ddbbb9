//! The broker's I/O layer: listeners, connection read and write loops, shard and storage threads,
//! and the HTTP server.
//!
//! This crate moves data between sockets, shards and storage, handles startup and shutdown, and
//! reports fatal errors. Messaging logic belongs in the core crates.
//!
//! Start with `server`, then read `connection`, `threads` (which has a diagram) and `http`.

mod budget;
mod server;
mod settings;

mod addresses;
mod components;
mod context;
mod registry;

mod connection;
mod inline_poll;
mod listener;

mod threads;

mod disk_monitor;
pub mod handle;
mod idle_memory;
mod memory_manager;
mod policy_notifier;
mod resources_client;
mod shard_client;
mod topic_admin_client;
mod topic_watch;
mod unacked_monitor;

mod counters;
mod histogram;
mod initial_metadata;
mod startup_checks;
mod supervisor;

pub use addresses::{AdvertisedListener, BindAddress};
pub use budget::{Budget, budgets, open_segments_max, per_entity_budgets};
pub use server::{Broker, ShutdownOutcome, StartError, url};
pub use settings::{BacklogQuotaSettings, BrokerSettings};

#[cfg(test)]
mod histogram_tests;
#[cfg(test)]
mod initial_metadata_tests;
#[cfg(test)]
mod inline_poll_tests;
#[cfg(test)]
mod memory_manager_tests;
#[cfg(test)]
mod registry_tests;
#[cfg(test)]
mod startup_checks_tests;
#[cfg(test)]
mod supervisor_tests;
