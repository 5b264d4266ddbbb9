//! Session ids reserved for dead-letter producers. Topics address them like any other session.

use hulse_model::{SessionId, ShardId};

/// The session id of a shard's dead-letter producer. Connection ids count up from 1, these count
/// down from `u64::MAX`.
#[must_use]
pub fn session_of(shard: ShardId) -> SessionId {
    SessionId(u64::MAX - u64::from(shard.0))
}

/// The shard whose dead-letter producer has this session id, or `None` for a connection.
#[must_use]
pub fn shard_of(session: SessionId) -> Option<ShardId> {
    u32::try_from(u64::MAX - session.0).ok().map(ShardId)
}
