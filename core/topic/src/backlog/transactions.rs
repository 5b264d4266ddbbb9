//! What the TTL and eviction do at the entries of open transactions.
//!
//! No discard takes such an entry, because the commit would succeed without its message. Instead the
//! transaction is aborted, which removes its entries from every backlog.

use super::BacklogManager;
use crate::context::Context;
use hulse_model::Position;

impl BacklogManager<'_> {
    /// Call before `policy` discards the entries up to `up_to`. Returns how far it may go now.
    pub(super) fn abort_transactions_up_to(
        &self,
        up_to: Position,
        policy: &str,
        ctx: &mut Context<'_>,
    ) -> Position {
        let Some(buffer) = self.ledgers.buffer() else {
            return up_to;
        };
        if buffer.is_replaying() {
            // Any later entry may be open. The next check takes the rest.
            return up_to.min(buffer.max_read_position());
        }
        buffer.request_aborts(up_to, policy, ctx);
        up_to
    }
}
