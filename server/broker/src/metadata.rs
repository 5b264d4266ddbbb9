//! The parts of the broker that initialize the metadata store and follow its changes.

pub mod change_feed;
pub mod cluster_init;
pub mod compatibility;
pub(crate) mod coordinators;
pub mod initial;
pub mod policy_notifier;
pub mod topic_watch;

#[cfg(test)]
pub(crate) mod test_store;
