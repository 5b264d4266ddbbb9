//! What the command line calls: power cuts, syncs left out, the city's own life.

pub mod arguments;
mod cuts;
mod met;
mod progress;
mod run;
mod story;
mod syncs;
mod threads;

pub use cuts::{cuts, cuts_of_one};
pub use run::{Range, run, run_one};
pub use story::{CUTS_PER_SEED, Outcome, Story, tell, tell_as};
pub use syncs::syncs;
