//! Decides what dispatch reads next, and takes the results.

use super::consumers::Capacity;
use super::mode::Mode;
use super::outstanding::State;
use super::reader::ReadType;
use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::Context;
use bytes::Bytes;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::Position;

impl Dispatcher {
    /// Whether reading is paused because too many messages are in backoff or being dead-lettered.
    pub(super) fn has_too_many_retried(&self, settings: &TopicSettings) -> bool {
        self.outstanding.retried_count() >= settings.deferred_max.max(1)
    }

    /// How many more messages may wait for the consumers of their keys.
    pub(super) fn look_ahead(&self, settings: &TopicSettings) -> usize {
        let keys = self.mode.keys();
        keys.map_or(usize::MAX, |keys| {
            keys.look_ahead(&self.outstanding, self.consumers.len(), settings)
        })
    }

    /// Whether no limit keeps new entries from being read.
    pub(super) fn may_read_new(&self, settings: &TopicSettings) -> bool {
        let is_full = self.has_too_many_retried(settings) || self.delayed.is_full(settings);
        !is_full && !self.consumers.is_limit_reached() && self.look_ahead(settings) > 0
    }

    /// The first unread, unacknowledged entry, and the last readable one.
    pub fn next_to_read(&self, view: &TopicView<'_>) -> Option<(Position, Position)> {
        let until = view.entry_ranges.last()?.min(self.read_limit(view));
        let after = match &self.mode {
            Mode::Redrive(redrive) => self.reader.read_to().max(redrive.start()),
            _ => self.reader.read_to(),
        };
        let from = self.cursor().next_unacked(view.entry_ranges, after)?;
        (from <= until).then_some((from, until))
    }

    /// No later entry may be read yet.
    pub(super) fn read_limit(&self, view: &TopicView<'_>) -> Position {
        match &self.mode {
            Mode::Redrive(redrive) => view.max_read_position.min(redrive.until),
            _ => view.max_read_position,
        }
    }

    /// Reads as many entries as consumers can receive now: ready ones first, then new ones.
    pub(super) fn read_next(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        let (settings, has_ready) = (view.settings, self.outstanding.ready_count() > 0);
        let may_read_new = !has_ready && self.may_read_new(settings);
        if may_read_new
            && let Some((bucket, block)) = self.cursor.next_block(&mut self.reader, view)
        {
            let request = |op_id| LogRequest::ReadBlock {
                op_id,
                bucket,
                block,
            };
            return self
                .reader
                .read(ReadType::Compacted, &self.name, ctx, request);
        }
        let mut new = None;
        if may_read_new {
            self.skip_earlier_chunks(view);
            new = self.next_to_read(view);
        }
        if let Some(keys) = self.mode.keys_mut()
            && !has_ready
        {
            let waiting = keys.next_read(new.is_some(), &self.consumers, settings);
            self.reader
                .replay(self.entries_of(waiting, view), &self.name, ctx);
        }
        if !self.reader.is_idle() || !has_ready && new.is_none() {
            return;
        }
        let capacity = match self.mode {
            Mode::Redrive(_) => Capacity::UNLIMITED,
            _ => self.consumers.capacity(settings),
        };
        let entries_max = capacity
            .permits
            .clamp(1, settings.read_entries_max.max(1).into()) as usize;
        let bytes_max = capacity.bytes.min(settings.read_bytes_max as u64) as usize;
        let Some((from, until)) = new else {
            let mut ready = Vec::new();
            let mut bytes = 0;
            for (position, row) in self.outstanding.ready().take(entries_max) {
                bytes += row.bytes as usize;
                if bytes > bytes_max && !ready.is_empty() {
                    break;
                }
                ready.push(position);
            }
            return self
                .reader
                .replay(self.entries_of(ready, view), &self.name, ctx);
        };
        let entries_max = entries_max.min(self.look_ahead(settings)) as u32;
        let request = |op_id| LogRequest::Read {
            op_id,
            from,
            until,
            entries_max,
            bytes_max,
        };
        self.reader
            .read(ReadType::New { until }, &self.name, ctx, request);
    }

    /// Whether this is the read in flight for consumers.
    pub fn awaits_read(&self, op_id: u64) -> bool {
        self.reader.awaits(op_id)
    }

    /// Whether a read has lowered the [baseline](crate::compaction::baseline) since the last call.
    pub fn take_new_baseline(&mut self) -> bool {
        self.cursor.take_new_baseline()
    }

    /// Handles a block of the compacted ledger.
    pub fn on_compacted_block(
        &mut self,
        op_id: u64,
        result: Result<Bytes, LogError>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(read_type) = self.reader.finish(op_id, ctx) {
            let result = match read_type {
                ReadType::CompactedChunks { consumer } => {
                    let chunks = self.chunks.get_or_insert_default();
                    result.and_then(|block| chunks.on_block(consumer, block))
                }
                _ => self.cursor.on_block(result, &mut self.reader, view),
            };
            self.buffer_entries(read_type, result.map(|()| Vec::new()), &[], view, ctx);
        }
    }

    /// Handles the result of a read.
    pub fn on_read_complete(
        &mut self,
        op_id: u64,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: Vec<Position>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(positions) = self
            .dead_letters
            .as_mut()
            .and_then(|dead_letters| dead_letters.finish_read(op_id))
        {
            self.on_damaged(damaged, view, ctx);
            return self.on_dead_letters_read(positions, result, view, ctx);
        }
        match self.reader.finish(op_id, ctx) {
            // A compaction has passed the read, and the log may have trimmed entries from it.
            Some(ReadType::New { .. })
                if self.cursor.is_before_horizon(self.reader.read_to(), view) => {}
            Some(read_type) => {
                self.buffer_entries(read_type, result, &damaged, view, ctx);
                self.on_damaged(damaged, view, ctx);
            }
            None => {}
        }
    }

    fn buffer_entries(
        &mut self,
        read_type: ReadType,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        match result {
            Ok(entries) => {
                if let ReadType::Chunks {
                    consumer,
                    positions,
                } = &read_type
                {
                    self.chunks
                        .get_or_insert_default()
                        .on_read(*consumer, positions, &entries);
                } else {
                    self.cursor.track_read(&entries);
                }
                for position in self.reader.on_entries(read_type, entries, damaged) {
                    self.pass_over(position, view);
                }
            }
            Err(error) => {
                self.totals.damaged_seen += u64::from(matches!(error, LogError::Damaged(_)));
                let text = format!(
                    "{}: subscription '{}': read failed: {error}; trying again",
                    view.topic, self.name
                );
                if self.reader.on_failure(error, ctx.now.instant) {
                    ctx.report(text);
                }
            }
        }
    }

    /// Stops reading an entry that cannot be delivered.
    pub(super) fn pass_over(&mut self, position: Position, view: &TopicView<'_>) {
        if self.outstanding.state(position) == Some(State::Ready) {
            self.set_state(position, State::Unread, view.settings);
        }
    }

    /// Acknowledges and reports the entries that storage has given up under `autoSkipNonRecoverableData`.
    fn on_damaged(
        &mut self,
        mut damaged: Vec<Position>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let (topic, name) = (view.topic, self.name.clone());
        self.totals.damaged_seen += damaged.len() as u64;
        damaged.retain(|position| !self.cursor().is_acked(*position));
        damaged.sort_unstable();
        damaged.dedup();
        for run in damaged.chunk_by(|one, next| one.after() == *next) {
            for position in run {
                self.discard(*position, view, ctx);
            }
            let (first, last) = (run[0], run[run.len() - 1]);
            ctx.report(format!(
                "{topic}: entries {first} to {last} are damaged and lost to subscription '{name}': \
                 the broker acknowledged them (autoSkipNonRecoverableData=true)"
            ));
        }
    }
}
