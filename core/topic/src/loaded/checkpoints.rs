//! Routes the log's replies to the owners of checkpoints.

use super::LoadedTopic;
use crate::context::Context;
use hulse_events::{CursorRole, LogReply};

/// A part of the topic that derives its state from the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum CheckpointOwner {
    Chunks,
    Deduplication,
    Transactions,
}

impl LoadedTopic {
    /// The owner whose read or write this reply answers.
    #[inline]
    pub(super) fn checkpoint_owner(&self, reply: &LogReply) -> Option<CheckpointOwner> {
        match reply {
            LogReply::CursorSaved { name, .. } => match CursorRole::of(name) {
                CursorRole::Chunks => Some(CheckpointOwner::Chunks),
                CursorRole::Deduplication => Some(CheckpointOwner::Deduplication),
                CursorRole::Transactions => Some(CheckpointOwner::Transactions),
                CursorRole::User
                | CursorRole::Replicator
                | CursorRole::Compaction
                | CursorRole::Redrive => None,
            },
            LogReply::Read { op_id, .. } => {
                let (chunks, buffer) = (self.ledgers.chunks(), self.ledgers.buffer());
                if chunks.is_some_and(|index| index.awaits_read(*op_id)) {
                    Some(CheckpointOwner::Chunks)
                } else if self.publisher.deduplication().awaits_read(*op_id) {
                    Some(CheckpointOwner::Deduplication)
                } else if buffer.is_some_and(|buffer| buffer.awaits_read(*op_id)) {
                    Some(CheckpointOwner::Transactions)
                } else {
                    None
                }
            }
            _ => None,
        }
    }

    /// Passes on such a reply. Its entries are as stored: aborted ones are not masked.
    pub(super) fn on_checkpoint_reply(
        &mut self,
        owner: CheckpointOwner,
        reply: LogReply,
        ctx: &mut Context<'_>,
    ) {
        let is_open = self.is_open();
        match reply {
            LogReply::CursorSaved { op_id, result, .. } => match owner {
                CheckpointOwner::Chunks => self.on_chunks_saved(op_id, result, ctx),
                CheckpointOwner::Transactions => self.on_transactions_saved(op_id, result, ctx),
                CheckpointOwner::Deduplication => {
                    let deduplication = self.publisher.deduplication_mut();
                    let change = deduplication.on_sequences_saved(op_id, result, ctx);
                    self.on_deduplication_change(change, ctx);
                }
            },
            LogReply::Read {
                result, damaged, ..
            } => match owner {
                CheckpointOwner::Chunks => self.on_chunks_read(result, &damaged, ctx),
                CheckpointOwner::Transactions => self.on_buffer_read(result, &damaged, ctx),
                CheckpointOwner::Deduplication => {
                    ctx.storage_stats().count_read(&result);
                    let deduplication = self.publisher.deduplication_mut();
                    let change = deduplication.on_sequences_read(
                        &self.ledgers,
                        result,
                        &damaged,
                        is_open,
                        ctx,
                    );
                    self.on_deduplication_change(change, ctx);
                }
            },
            _ => {}
        }
    }
}
