//! Auto-recovery: restores the copies of ledgers that bookies have lost.
//!
//! All state is in BookKeeper's own keys below `underreplication`, so Apache's auditor, workers and
//! shell can take part. One elected `auditor` marks the ledgers that name a lost bookie, lack
//! entries or have a poor `placement`. Each `worker` has its `lane`s lock marked ledgers, repair them (`repair`, `copy`) and remove the marks.
//!
//! Start with [`AutoRecovery`], then `worker` and `repair`. [`check`], [`restore`] and [`problems`] serve
//! an operator's commands.

mod auditor;
pub mod bookies;
pub mod check;
mod closer;
mod connections;
mod copy;
pub mod copy_count;
pub mod decommission;
mod election;
pub mod inventory;
mod known_bookies;
mod lane;
pub mod ledger;
pub mod marks;
mod placement;
mod placement_policy;
pub mod problems;
pub mod rebuild;
mod repair;
pub mod restore;
mod service;
mod settings;
mod store;
pub mod switches;
mod team;
mod worker;

pub use election::Election;
pub use known_bookies::KnownBookies;
pub use placement_policy::PlacementPolicy;
pub use service::{AutoRecovery, Counters};
pub use settings::Settings;
pub use store::{Changes, Error, Store, check_layout, instance_id};

#[cfg(test)]
mod tests;
