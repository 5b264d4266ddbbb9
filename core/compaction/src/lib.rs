//! Topic compaction: the latest value per key.
//!
//! A *round* reads the entries after the compacted ledger's horizon twice. The first pass records
//! the latest message of each key, until the key table is full. The second copies what remains of
//! the previous compacted ledger and of those entries to a new one. Memory therefore does not depend
//! on the number of keys: more keys take more rounds.
//!
//! This crate does no I/O. Start with [`Round`], then `selection` and `tombstones` for the rules,
//! `entry` for how entries are read and rewritten, and `block` for the stored bytes.

mod block;
mod entry;
mod interchange;
mod key_table;
mod round;
mod search;
mod selection;
mod settings;
mod source;
mod tombstones;

pub use block::{BlockBuilder, BlockError, Record, decode_block};
pub use round::{Log, Outcome, Round, RoundStats};
pub use search::BlockSearch;
pub use settings::CompactionSettings;
pub use tombstones::{TombstoneRetention, TombstoneState};

#[cfg(test)]
mod tests;
