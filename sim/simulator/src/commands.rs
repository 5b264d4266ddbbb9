//! The simulator's subcommands: `cuts`, `syncs`, `run`, `cluster` and `regions`.

pub mod arguments;
mod coverage;
mod cuts;
mod progress;
mod run;
mod scenario;
mod syncs;
mod threads;

pub use cuts::{cuts, cuts_one};
pub use run::{SeedRange, run, run_one};
pub use scenario::{CUTS_PER_SEED, Outcome, Scenario, run_scenario, run_scenario_with};
pub use syncs::syncs;
