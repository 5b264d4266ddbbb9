//! Recovers sequence ids by replaying the entries after the last snapshot.

use super::sequences::Sequences;
use super::{Deduplication, DeduplicationChange, State};
use crate::context::{Context, PendingOp};
use crate::ledgers::Ledgers;
use hulse_events::{LogError, LogRequest, SavedCursor, StoredEntry};
use hulse_model::{Instant, Position};

const READ_ENTRIES_MAX: u32 = 1000;
const READ_BYTES_MAX: usize = 5 * 1024 * 1024;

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
        *self.sequences = sequences;
        self.snapshots.on_restored(up_to);
        self.replay_sequences_after(ledgers, up_to, ctx)
    }

    pub(super) fn replay_sequences_after(
        &mut self,
        ledgers: &Ledgers,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        let next = ledgers
            .entry_ranges()
            .next_valid(up_to)
            .zip(ledgers.entry_ranges().last());
        let Some((from, until)) = next.filter(|(from, until)| from <= until) else {
            self.on_deduplication_ready(ctx);
            return DeduplicationChange::Enabled;
        };
        self.state = State::Replaying(up_to);
        let op_id = ctx.next_op_id();
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::DeduplicationReplay);
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from,
            until,
            entries_max: READ_ENTRIES_MAX,
            bytes_max: READ_BYTES_MAX,
        });
        DeduplicationChange::None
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
        let State::Replaying(up_to) = self.state else {
            return DeduplicationChange::None;
        };
        let entries = match result {
            Ok(entries) => entries,
            Err(error) => {
                let text = format!("entries cannot be read: {error}");
                self.on_deduplication_failed(&text, is_open, ctx);
                return DeduplicationChange::None;
            }
        };
        if let Some(first) = damaged.first() {
            ctx.report(format!(
                "{}: deduplication skips damaged entries from {first}, and would store them again",
                ctx.config.name
            ));
        }
        for entry in &entries {
            self.record_entry(entry, ctx.now.instant);
        }
        let read = entries.iter().map(|entry| entry.position);
        let last = read.chain(damaged.iter().copied()).max();
        match last.filter(|last| *last > up_to) {
            Some(last) => self.replay_sequences_after(ledgers, last, ctx),
            None => {
                self.on_deduplication_ready(ctx);
                DeduplicationChange::Enabled
            }
        }
    }
}

impl Deduplication {
    fn record_entry(&mut self, entry: &StoredEntry, now: Instant) {
        self.snapshots.record_entry(entry.position);
        self.sequences.replay(&entry.body, now);
    }
}
