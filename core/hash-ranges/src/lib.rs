//! Assigns the hashes of message keys to Key_Shared consumers, as Pulsar does.

mod auto_split;
mod consistent_hash;
mod owners;
mod selector;
mod sticky;

pub use owners::HashOwners;
pub use selector::{ConsumerSelector, HashRange, KeyHasher};
pub use sticky::validate_ranges;

/// Identifies a connected consumer.
type ClientKey = (hulse_model::SessionId, hulse_model::ConsumerId);

#[cfg(test)]
mod tests;
