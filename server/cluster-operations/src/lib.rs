//! What runs on a cluster's metadata stores once they are connected: the start of a broker or bookie
//! ([`broker`], [`startup`]), and the commands of `hulse cluster` that need both Pulsar's and
//! BookKeeper's keys ([`status`], [`check`], [`restore`], [`hold`]).
//!
//! The binary and the simulator both use it. Start with [`broker`].

pub mod broker;
pub mod check;
pub mod hold;
mod new_replicators;
mod new_topics;
mod orphans;
mod partitions;
mod reconcile;
mod references;
pub mod restore;
mod roll_forward;
pub mod startup;
pub mod status;

/// The result of a command that has `--json`.
pub struct Report {
    /// The result as text.
    pub lines: Vec<String>,
    /// The same as JSON.
    pub json: serde_json::Value,
    /// Whether the command exits with 0.
    pub is_success: bool,
}

/// What a label says that its ledger is for.
fn subject(label: &str) -> &str {
    label.rsplit_once(", birth ").map_or(label, |it| it.0)
}

fn ledger_name(ledger: i64, label: &str) -> String {
    match subject(label) {
        "" => format!("ledger {ledger}"),
        label => format!("ledger {ledger} ({label})"),
    }
}
