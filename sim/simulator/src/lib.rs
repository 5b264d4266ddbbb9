//! Owns: a broker and many clients in one thread, from one seed: network, faults, power cuts, and the checks of what was promised.
//! Never: decides anything that the house itself decides; it only composes the same rooms as the program does.
//! Told: seeds. Says: what happened, how often, and which promise was broken.
//! Read first: [`plan`], [`simulation`], then [`broker`], [`client`], [`checks`]; [`commands`] is what the command line calls.

pub mod plan;

pub mod event_queue;
pub mod link;
pub mod power_cuts;
pub mod simulation;

pub mod bootstrap;
pub mod broker;

pub mod client;
pub mod exclusive_producers;

pub mod checks;
pub mod history;
pub mod violation;

pub mod counts;
pub mod trace;

pub mod commands;

pub use plan::Plan;
pub use simulation::Simulation;
pub use violation::Violation;
