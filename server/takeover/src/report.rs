//! What a command tells its user. Findings are passed on as they come, so that memory does not grow with them.

use hulse_resources::takeover::Phase;
use serde::Serialize;

/// What a finding means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum FindingKind {
    /// It prevents the conversion.
    Refusal,
    /// A setting or policy that would have no effect.
    Unenforced,
    /// Data that Hulse deletes once the takeover is finished.
    Deletion,
    /// Any other difference.
    Warning,
}

/// One thing that an operator must know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// What it means.
    pub kind: FindingKind,
    /// The topic, namespace or broker that it is about.
    pub subject: String,
    /// The cause, and what to do.
    pub text: String,
}

/// What happens while a command runs.
#[derive(Clone, Debug)]
pub enum Event {
    /// Something was found.
    Finding(Finding),
    /// A step has come further.
    Progress {
        /// What is counted, as in "topics checked".
        step: &'static str,
        /// The count so far.
        done: u64,
    },
}

/// The result of a command.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// The cluster's phase afterwards; `None` if it has never been converted.
    pub phase: Option<Phase>,
    /// The result, and the next step.
    pub text: String,
    /// The topics without a refusal. Each partition counts.
    pub topics: u64,
    /// Their subscriptions and replicators.
    pub subscriptions: u64,
    /// The number of refusals. The command has failed unless it is 0.
    pub refusals: u64,
    /// For a check, how long the conversion should take.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_seconds: Option<u64>,
}
