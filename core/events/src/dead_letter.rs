//! A message on its way from one topic to another, which no client carries: what a subscription gives up goes to its
//! dead-letter topic. The topic hands it to the courier of its shard, and acknowledges it when that says that it is there.

use crate::StoredEntry;
use hulse_model::{AckSet, TopicName};
use serde::{Deserialize, Serialize};

/// Property of a subscription: where it sends what it gives up.
pub const DEAD_LETTER_TOPIC: &str = "hulse.dead-letter.topic";

/// What the courier is to carry. Answer: [`DeadLetterResponse`], always.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeadLetterRequest {
    /// Chosen by the topic, echoed in the answer.
    pub op_id: u64,
    /// Where to.
    pub target: TopicName,
    /// Whose subscription gives it up.
    pub subscription: String,
    /// A subscription that the target has to have before anything comes there.
    pub initial_subscription: Option<String>,
    /// The entry as it lies in the topic that gives it up.
    pub entry: StoredEntry,
    /// Which messages of a batch are meant; `None`: all.
    pub remaining: Option<AckSet>,
}

/// What came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterResponse {
    /// Echoed.
    pub op_id: u64,
    /// All of it is on disk there; or why not. After an error some or all of it may be there.
    pub result: Result<(), DeadLetterError>,
}

/// Why something is not where it was to go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadLetterError {
    /// Too much is on its way already, or it was called back: nothing was sent.
    Busy,
    /// What the target said, for people.
    Rejected(String),
}
