//! What admins can read of pending acks.

use crate::Cursor;
use hulse_events::transaction_reports::AckState;
use hulse_model::Position;

impl Cursor {
    /// The state of an entry, or of the message with this index in its batch.
    #[must_use]
    pub fn ack_state(&self, position: Position, index: Option<u32>) -> AckState {
        if position <= self.mark_delete() {
            return AckState::MarkDelete;
        }
        let Some(pending) = self
            .pending_acks()
            .filter(|it| it.holder(position).is_some())
        else {
            return AckState::NotInPendingAck;
        };
        let size = pending.holds(position).map(|(_, hold)| hold.size).max();
        match index.zip(pending.available(position, None)) {
            Some((index, _)) if size.is_some_and(|size| size > 0 && index >= size) => {
                AckState::InvalidPosition
            }
            Some((index, available)) if available.contains(index) => AckState::NotInPendingAck,
            _ => AckState::PendingAck,
        }
    }
}
