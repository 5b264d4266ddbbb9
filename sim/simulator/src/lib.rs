//! Deterministic simulator: a broker and many clients in one thread, driven by one seed, with a
//! simulated network, fault injection, power cuts and invariant checks.
//!
//! It composes the same components as the real server and contains no broker logic of its own. A
//! run reports its trace, event counts and any violated invariant.
//!
//! Start with [`plan`] and [`simulation`], then [`broker`], [`client`] and [`checks`]. [`commands`]
//! implements the command line. [`cluster`] runs several brokers with the same clients and checks.
//! [`regions`] runs brokers that replicate to each other.

pub mod plan;

pub mod event_queue;
pub mod link;
pub mod power_cuts;
pub mod simulation;

pub mod bootstrap;
pub mod broker;

pub mod cluster;
pub mod regions;

pub mod client;
pub mod exclusive_producers;
pub mod table_client;
pub mod transfers;

pub mod checks;
pub mod history;
pub mod violation;

pub mod counts;
pub mod trace;

pub mod commands;

pub use plan::Plan;
pub use simulation::Simulation;
pub use violation::Violation;
