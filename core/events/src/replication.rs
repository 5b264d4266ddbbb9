//! What a topic and its replicators tell each other.
//!
//! The topic owns the cursor `pulsar.repl.<remote>`. The replicator owns the connection to the
//! remote, and receives entries as `Deliver` events while it is connected.

use hulse_model::{ConsumerId, Position, SessionId};
use std::time::Duration;

/// The start of the names of replicators' cursors and producers.
pub const REPLICATOR_PREFIX: &str = "pulsar.repl.";

/// The name of the edge link's remote. No cluster can have it.
pub const EDGE_REMOTE: &str = "@edge";

/// The address of the local producers of pulled entries. No connection has it.
pub const PULLER_ADDRESS: &str = "the edge link";

/// The window of a replicator that has no backlog, and the least that any has.
pub const WINDOW_BYTES_MIN: u64 = 64 * 1024;

/// The remote of a replicator's cursor; `None` for any other name.
#[must_use]
pub fn remote_of_cursor(name: &str) -> Option<&str> {
    name.strip_prefix(REPLICATOR_PREFIX)
}

/// The other clusters that a topic is replicated to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Remotes {
    /// No readable policy lists this cluster. Existing replicators continue, and none is added or
    /// removed.
    #[default]
    Unknown,
    /// Exactly these.
    Known(Vec<String>),
}

/// From a topic: starts, changes or stops a replicator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatorRequest {
    /// The remote cluster, or [`EDGE_REMOTE`].
    pub remote: String,
    /// `None` stops it.
    pub options: Option<ReplicatorOptions>,
}

/// What a replicator needs to know of its topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicatorOptions {
    /// Distinguishes the edge link's cursor from earlier ones, whose positions may repeat.
    pub cursor_id: u64,
    /// Older messages are not sent; zero means no limit.
    pub message_ttl: Duration,
    /// Whether the topic's producers must encrypt.
    pub is_encrypted: bool,
}

/// From a replicator to its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicatorUpdate {
    /// The remote accepts entries: deliver all that are unacknowledged. The topic responds with
    /// `CloseConsumer` if it cannot.
    Connected {
        /// The recipient of the deliveries.
        session: SessionId,
        /// Not used for any other connection.
        consumer_id: ConsumerId,
        /// The remote broker, for statistics.
        address: String,
    },
    /// Deliver nothing. The replicator has dropped what it had, and tries again.
    Disconnected {
        /// The cause, for the operator.
        reason: String,
    },
    /// Entries are done.
    Progress(ReplicatorProgress),
}

/// Entries that the remote has confirmed, or that are not meant for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicatorProgress {
    /// The consumer that they were delivered to.
    pub consumer_id: ConsumerId,
    /// The entries.
    pub positions: Vec<Position>,
    /// Their size as delivered.
    pub bytes: u64,
    /// How many bytes may be delivered and not done from now on.
    pub window_bytes: u64,
    /// The messages among them that were sent.
    pub messages_sent: u64,
    /// The size of the entries that were sent.
    pub bytes_sent: u64,
    /// The messages among them that had expired.
    pub messages_expired: u64,
}

/// Whether a name matches a pattern, in which `*` stands for any text.
#[must_use]
pub fn matches_wildcard(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name
        .strip_prefix(first)
        .and_then(|it| it.strip_suffix(last));
    let mut parts = middle.split('*');
    between
        .and_then(|text| parts.try_fold(text, |text, part| Some(text.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests;

/// Ends the client version of a broker's replicators and edge link.
pub const LINK_VERSION_SUFFIX: &str = "-replicator";
