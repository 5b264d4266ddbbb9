//! The integration tests of this crate.

mod protocol;
mod servers;
