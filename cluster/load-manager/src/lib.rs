//! Placement, shedding and splitting of bundles, without I/O or randomness.
//!
//! Each broker turns its counters into a [`LoadReport`] with a [`LoadTracker`], which also names
//! the bundles to split. A [`LoadManager`] reads the reports of all brokers and the placement
//! policies, and chooses owners. Start with `load.rs`, which defines what load means.

mod broker;
mod isolation;
mod load;
mod manager;
mod placement;
mod policies;
mod quota;
mod report;
mod settings;
mod shedding;
mod split;
mod tracker;

pub use isolation::{IsolationError, IsolationPolicy};
pub use manager::LoadManager;
pub use placement::PlacementError;
pub use quota::ResourceQuota;
pub use report::{BundleStats, LoadReport, ResourceUsage};
pub use settings::Settings;
pub use shedding::Move;
pub use split::{SplitAlgorithm, SplitError, TopicLoad, split_boundaries};
pub use tracker::{BundleCounters, LoadTracker};

#[cfg(test)]
mod tests;
