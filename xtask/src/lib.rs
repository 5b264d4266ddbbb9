//! Development tasks: checks, generated files, packages, and the order of the test stages. Read
//! [`cli`] first, then [`stages`].
//!
//! Whatever starts a server is in `tests/system`, which uses this library. That keeps the packages
//! that `cargo xtask` waits for few.

pub mod artifacts;
pub mod check;
pub mod cli;
pub mod client_setup;
pub mod console;
pub mod dist;
pub mod generate;
pub mod mutants;
pub mod prepare;
pub mod repetitions;
pub mod report;
pub mod run;
pub mod simulator;
pub mod stages;
pub mod system;
pub mod workspace;
