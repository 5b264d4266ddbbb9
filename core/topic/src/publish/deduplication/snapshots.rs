//! Scheduling of deduplication snapshots.

use super::{Deduplication, DeduplicationChange, EntryIdentity, reject_waiting_producers};
use crate::context::Context;
use crate::ledgers::Ledgers;
use hulse_checkpoint::Checkpoint;
use hulse_events::LogError;
use hulse_model::{Instant, Position};
use hulse_warnings::{Code, Warning};
use std::time::Duration;

/// Entries are kept until a snapshot has them, which a topic without deduplication should hardly notice.
const LINKS_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);

impl Deduplication {
    /// Records a persisted entry.
    pub(in crate::publish) fn record_sequence_id(
        &mut self,
        identity: Option<&EntryIdentity>,
        position: Position,
        ctx: &mut Context<'_>,
    ) {
        let Some(checkpoint) = &mut self.checkpoint else {
            return;
        };
        if !checkpoint.on_stored(position, 0) {
            return;
        }
        match identity {
            Some(EntryIdentity::Sequence {
                name,
                highest,
                numbered,
            }) => {
                if let Some(renumbering) = self.sequences.renumbering_mut(name) {
                    renumbering.record_persisted(*numbered);
                }
                self.sequences
                    .record_persisted(name, *highest, ctx.now.instant);
            }
            Some(EntryIdentity::Use(ids)) => self.sequences.record_use(ids, ctx.now.instant),
            Some(EntryIdentity::Source(source)) => {
                let (cluster, mark) = &**source;
                if self.is_enabled {
                    self.sequences
                        .record_forwarded(cluster, *mark, ctx.now.instant);
                }
                self.sequences
                    .sources_mut()
                    .record_persisted(cluster, *mark);
            }
            None => {}
        }
        let settings = &ctx.config.settings.deduplication;
        let interval = if self.is_enabled {
            settings.snapshot_interval
        } else {
            LINKS_SNAPSHOT_INTERVAL
        };
        if !checkpoint.is_scheduled() && !interval.is_zero() {
            checkpoint.schedule(ctx.now.instant.after(interval));
        }
        if self.is_enabled && checkpoint.unsaved_entries() >= settings.snapshot_entries {
            self.save_sequences(ctx);
        }
    }

    /// When to call [`Self::drive`].
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.checkpoint.as_ref()?.next_deadline()
    }

    /// Starts the read or write that is due.
    pub(crate) fn drive(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        if let Some(checkpoint) = &mut self.checkpoint {
            checkpoint.read_next(ledgers.entry_ranges(), ctx);
        }
        self.write_if_due(ctx);
    }

    /// Writes a snapshot as soon as possible, if the stored one lacks any entries.
    pub(crate) fn save_sequences(&mut self, ctx: &mut Context<'_>) {
        if let Some(checkpoint) = &mut self.checkpoint
            && checkpoint.is_ready()
        {
            checkpoint.flush();
            checkpoint.retry_now();
            self.write_if_due(ctx);
        }
    }

    pub(super) fn write_if_due(&mut self, ctx: &mut Context<'_>) {
        let Some(checkpoint) = &mut self.checkpoint else {
            return;
        };
        let (now, settings) = (ctx.now.instant, ctx.config.settings.deduplication);
        let mut evicted = Vec::new();
        checkpoint.write_snapshot(ctx, |covered| {
            evicted = self.sequences.purge_inactive(
                now,
                settings.inactivity_timeout,
                settings.producers_max,
            );
            self.sequences.encode(covered).into()
        });
        // A producer with a generated name does not come back once it has ended.
        evicted.retain(|name| !ctx.config.names.may_have_generated(name));
        if let Some(name) = evicted.last() {
            let warning =
                Warning::new(Code::ForgottenProducer).detail(format!("producer '{name:.128}'"));
            ctx.raise(warning.count(evicted.len() as u64));
        }
    }

    /// Handles the result of a snapshot write. Only the first snapshot holds up producers; the failure
    /// of a later one just lengthens recovery.
    pub(crate) fn on_sequences_saved(
        &mut self,
        op_id: u64,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        let Some(checkpoint) = &mut self.checkpoint else {
            return DeduplicationChange::None;
        };
        let is_first = !checkpoint.writer().is_created();
        let change = match checkpoint.on_saved(op_id, result, ctx) {
            Ok(true) => DeduplicationChange::SnapshotStored,
            Ok(false) => DeduplicationChange::None,
            Err(error) => {
                reject_waiting_producers(error.code, &error.message, ctx);
                DeduplicationChange::None
            }
        };
        if is_first {
            checkpoint.flush();
        }
        self.write_if_due(ctx);
        change
    }

    /// Whether a snapshot is being written.
    pub(crate) fn is_writing(&self) -> bool {
        self.checkpoint
            .as_ref()
            .is_some_and(|checkpoint| checkpoint.writer().is_writing())
    }

    /// Whether the stored sequence ids lack some entries.
    pub(crate) fn is_behind(&self) -> bool {
        self.checkpoint
            .as_deref()
            .is_some_and(Checkpoint::is_behind)
    }

    /// Entries after this position are needed to recover the sequence ids. `None` if deduplication
    /// is disabled.
    pub(crate) fn sequence_snapshot_position(&self) -> Option<Position> {
        self.checkpoint.as_deref().map(Checkpoint::saved_to)
    }
}
