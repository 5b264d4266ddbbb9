//! Where topics write to a courier: a session like any other, with a number that no connection gets.

use hulse_model::{SessionId, ShardId};

/// The session of the courier of a shard. Connections are numbered from 1.
#[must_use]
pub fn session_of(shard: ShardId) -> SessionId {
    SessionId(u64::MAX - u64::from(shard.0))
}

/// The shard whose courier a session is, if it is one.
#[must_use]
pub fn shard_of(session: SessionId) -> Option<ShardId> {
    u32::try_from(u64::MAX - session.0).ok().map(ShardId)
}
