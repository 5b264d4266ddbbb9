//! The deterministic simulator. `docs/internals/simulator.md` describes it.
//!
//! A seed makes a `plan`. A `run` starts the production servers of that plan (`deployment`) on a
//! simulated kernel, and lets `client`s, an `operator` and `faults` act on them. What clients and the
//! operator see goes to `hulse_reference_model`, and `audit` has the remaining checks. `commands` runs many seeds,
//! each as a process of its own. Start with `run`.

#![cfg(target_os = "linux")]

#[macro_use]
mod trace;

mod audit;
mod client;
mod commands;
mod deployment;
mod dice;
mod discards;
mod exceptions;
mod failed_saves;
mod faults;
mod operator;
mod outcome;
mod plan;
mod power_cuts;
mod run;
mod switches;
mod world;

pub use commands::main;
