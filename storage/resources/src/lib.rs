//! Metadata resources, like Pulsar's `PulsarResources`: clusters, tenants, namespaces, policies,
//! partitioned topics and topic lists.
//!
//! Each resource's module has [`Handler`]s: functions of a [`View`] that return a value, or an [`Outcome`] with
//! writes. A [`ResourceOp`] turns one into a series of metadata store requests. This crate does no I/O, never
//! opens a topic, and serves the REST API and the binary protocol alike.
//!
//! Start with [`operation`], then [`view`] (how handlers read), then the module of each resource.
//! [`enforced`] parses the policies that topics enforce.
//!
//! Paths and values are Pulsar's, so other tools can read and write the same nodes. Every change is
//! a compare-and-set; on a conflict the request is evaluated again with fresh reads.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod operation;
pub mod view;

pub mod enforced;
pub mod grants;
pub mod hold;
pub mod policy_table;
pub mod takeover;

pub mod bundles;
pub mod clusters;
pub mod dynamic_configuration;
pub mod leases;
mod topic_index;
pub mod watchers;

pub mod namespaces;
pub mod offload_policy;
pub mod partitioned;
pub mod permissions;
pub mod placement;
pub mod policies;
pub mod tenants;
pub mod topic_policies;
pub mod topic_state;
pub mod topics;

pub use hulse_model::topic_pattern as pattern;
pub use operation::{ResourceOp, Step};
pub use permissions::TopicGrant;
pub use policies::{AUTO_UPDATE_IS_SET, exceeds_retention, is_default};
pub use topic_policies::BYTES_MAX as TOPIC_POLICIES_BYTES_MAX;
pub use topics::{TOPIC_EXISTS, is_coordinator, is_system_topic, partitions_max};
pub use view::{Handler, Outcome, ResourceError, ResourceErrorKind, Response, View};
pub use watchers::Watchers;

use hulse_model::paths;

#[cfg(test)]
mod tests;
