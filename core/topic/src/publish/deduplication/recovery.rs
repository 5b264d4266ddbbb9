//! Recovers sequence ids by replaying the entries after the last snapshot.

use super::sequences::Sequences;
use super::{Deduplication, DeduplicationChange, POLICY, reject_waiting_producers};
use crate::context::Context;
use crate::ledgers::Ledgers;
use hulse_checkpoint::{Checkpoint, Host};
use hulse_events::{ErrorCode, LogError, SavedCursor, StoredEntry};
use hulse_model::Position;

impl Deduplication {
    /// Restores the snapshot and starts the replay. If the snapshot is unreadable, all entries are
    /// replayed.
    pub(super) fn recover_deduplication(
        &mut self,
        ledgers: &Ledgers,
        saved: &SavedCursor,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        let now = ctx.now.instant;
        let found = Sequences::decode(&saved.snapshot, now);
        let (up_to, sequences) = found.unwrap_or_else(|error| {
            ctx.report(format!(
                "{}: deduplication: {error}; replaying all entries instead",
                ctx.config.name
            ));
            (ledgers.entry_ranges().start(), Sequences::default())
        });
        if !self.is_enabled && !sequences.has_links() {
            self.disable_deduplication(ctx);
            return DeduplicationChange::None;
        }
        *self.sequences = sequences;
        let checkpoint = Checkpoint::restored(&POLICY, saved, up_to, ledgers.entry_ranges());
        self.checkpoint = Some(Box::new(checkpoint));
        self.continue_recovery(ledgers, ctx)
    }

    fn continue_recovery(
        &mut self,
        ledgers: &Ledgers,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        if self.is_recovering() {
            self.drive(ledgers, ctx);
            return DeduplicationChange::None;
        }
        if !self.is_enabled {
            self.sequences.forget_producers();
        }
        // Allows the replayed entries to be trimmed even if nothing more is published.
        self.save_sequences(ctx);
        DeduplicationChange::Enabled
    }

    /// Whether this is the replay's read.
    pub(crate) fn awaits_read(&self, op_id: u64) -> bool {
        self.checkpoint
            .as_ref()
            .is_some_and(|checkpoint| checkpoint.awaits_read(op_id))
    }

    /// Handles one batch of replayed entries. A damaged entry is treated as never sent.
    pub(crate) fn on_sequences_read(
        &mut self,
        ledgers: &Ledgers,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        is_open: bool,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        let Some(checkpoint) = &mut self.checkpoint else {
            return DeduplicationChange::None;
        };
        if !is_open {
            // Reads are expected to fail while the topic closes, so clients just retry.
            reject_waiting_producers(ErrorCode::ServiceNotReady, "the topic is closing", ctx);
            return DeduplicationChange::None;
        }
        let replayed = match checkpoint.on_read(result, damaged, ledgers.entry_ranges(), ctx) {
            Ok(replayed) => replayed,
            Err(error) => {
                let text = format!("deduplication: entries cannot be read: {error}");
                reject_waiting_producers(ErrorCode::PersistenceError, &text, ctx);
                ctx.warn(text);
                return DeduplicationChange::None;
            }
        };
        if let Some(first) = damaged.first() {
            ctx.report(format!(
                "{}: deduplication skips damaged entries from {first}, and would store them again",
                ctx.config.name
            ));
        }
        for entry in &replayed.entries {
            self.sequences.replay(&entry.body, ctx.now.instant);
        }
        self.continue_recovery(ledgers, ctx)
    }
}
