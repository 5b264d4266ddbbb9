//! The integration tests of this crate.

mod format_fixtures;
mod power_cuts;
