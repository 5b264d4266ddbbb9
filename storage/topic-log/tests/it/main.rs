//! The integration tests of this crate.

mod memory;
mod stores;
