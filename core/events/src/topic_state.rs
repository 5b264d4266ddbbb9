//! The state of a topic that is being expanded or deleted, as JSON in `paths::topic_state`.
//!
//! ```text
//! active ──▶ expanding ──▶ active
//!    ├─────▶ closing ────▶ active, if it is in use after all
//!    │          ▼
//!    └─────▶ deleting ───▶ gone
//! ```
//!
//! While a topic is closing or deleting, none of its logs is opened for clients, and nothing is
//! created under its name. So the cleanup never meets the next topic of that name.

use serde::{Deserialize, Serialize};

/// What is being done to a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicState {
    /// The target count of an unfinished expansion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// Releases before this field marked only the topic's own node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion: Option<Deletion>,
    /// That of the topic's node when the deletion began, if it had one. Older releases and other clusters
    /// ignore the state, so they may create the next topic before the cleanup has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// The deletion goes on even if a log is unreadable.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The inactive topic policy has asked for the deletion.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inactive: bool,
}

/// How far a deletion is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Deletion {
    /// Nothing is lost yet. The owners of its logs are confirming that it is unused.
    Closing,
    /// The topic is deleted, and any broker may clean up.
    Deleting,
}
