//! The acknowledgement state of one subscription: the mark-delete position, individually
//! acknowledged entries, batch index acks, and their serialization.
//!
//! The caller supplies the existing entries ([`EntryRanges`]), acks and previously saved records.
//! The cursor reports what an ack changed, which entries remain unacknowledged, and the next record
//! to persist ([`hulse_events::log::CursorRecord`]). It does no I/O or dispatch and has no read
//! position, consumers or clock.
//!
//! Start with [`entry_ranges`], then [`cursor`], [`ack`], [`entry_set`] and the storage formats
//! [`snapshot`] and [`delta`].

pub mod ack;
mod block;
mod changes;
pub mod codec;
pub mod cursor;
pub mod delta;
pub mod entry_ranges;
pub mod entry_set;
#[doc(hidden)]
pub mod fuzz;
pub mod pending_acks;
pub mod persistence;
pub mod position_set;
mod set_ops;
pub mod snapshot;
mod spans;
pub mod trimmed_acks;

pub use ack::{AckError, AckOutcome};
pub use codec::CursorError;
pub use cursor::Cursor;
pub use entry_ranges::EntryRanges;
pub use position_set::{PositionSet, Run};

/// Makes property tests deterministic. Set `PROPTEST_RNG_SEED` and `PROPTEST_CASES` to explore more
/// cases.
#[cfg(test)]
fn seeded(cases: u32) -> proptest::test_runner::Config {
    let mut config = proptest::test_runner::Config {
        failure_persistence: None,
        ..Default::default()
    };
    if std::env::var_os("PROPTEST_RNG_SEED").is_none() {
        config.rng_seed = proptest::test_runner::RngSeed::Fixed(0x6375_7273_6f72);
    }
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = cases;
    }
    config
}

#[cfg(test)]
mod tests;
