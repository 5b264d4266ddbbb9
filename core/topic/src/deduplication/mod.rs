//! Deduplication (PIP-6): what a producer sends again is stored once.
//!
//! For each producer's name the topic knows the highest sequence id. They are kept in a cursor of their own, by Pulsar's
//! name for it; a snapshot says up to which entry it counts, and the entries after it are read when the log is opened.
//! Until that is done nobody comes to publish.
//!
//! A repetition gets its receipt when everything that was taken before it is answered: either what it repeats is on disk
//! by then, or all producers have been told to start anew. So there is no state in which nobody knows, which Pulsar answers
//! with an error.

mod recovery;
mod sequences;
mod snapshots;

use crate::Topic;
use crate::admission_queue::WaitsFor;
use crate::context::Context;
use hulse_events::{ErrorCode, LogRequest, Publish, SavedCursor};
use hulse_model::{Instant, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use sequences::Sequences;
use snapshots::Snapshots;
use std::sync::Arc;
use std::time::Duration;

/// The cursor that keeps the sequence ids.
pub(crate) const CURSOR_NAME: &str = "pulsar.dedup";

/// What failed is tried again after so long, if nobody comes before.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// What a topic knows of its producers' sequence ids.
#[derive(Debug, Default)]
pub(crate) struct Deduplication {
    state: State,
    sequences: Sequences,
    /// Boxed: most topics do without, and look at nothing but `state`.
    snapshots: Box<Snapshots>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// Nobody wants it.
    #[default]
    Disabled,
    /// The first snapshot is on its way to the disk.
    Initializing,
    /// Entries after this one are not counted yet.
    Replaying(Position),
    /// Nothing is stored twice.
    Enabled,
    /// The sequence ids could not be stored, or entries after this one not be read. Whoever comes to publish lets it be tried
    /// again.
    Failed(Option<Position>),
}

/// What a publish is.
pub(crate) enum DuplicateStatus {
    /// It is stored, and then counts for this name, if for any.
    New(Option<Arc<str>>),
    /// It was taken before.
    Duplicate,
}

impl Deduplication {
    /// As Pulsar's statistics call its state.
    pub fn status(&self) -> &'static str {
        match self.state {
            State::Disabled => "Disabled",
            State::Initializing | State::Replaying(_) => "Recovering",
            State::Enabled => "Enabled",
            State::Failed(_) => "Failed",
        }
    }

    /// Whether nobody may come to publish yet.
    pub fn is_recovering(&self) -> bool {
        matches!(self.state, State::Initializing | State::Replaying(_))
    }

    /// The highest sequence id on disk of a producer by that name, as it is told to it; -1: none.
    pub fn last_sequence_id(&self, name: &str) -> i64 {
        self.sequences.highest_persisted(name).unwrap_or(-1)
    }

    /// Judges a publish that is about to be stored.
    pub fn check_duplicate(&mut self, name: &str, publish: &Publish) -> DuplicateStatus {
        if self.state == State::Disabled {
            return DuplicateStatus::New(None);
        }
        let first = publish.sequence_id as i64;
        match kind_of(&publish.entry) {
            EntryKind::Complete => {}
            // The last one has come before, and so have all others: a second half of them would never become a message.
            EntryKind::NonFinalChunk if self.sequences.has_pushed(name, first) => {
                return DuplicateStatus::Duplicate;
            }
            EntryKind::NonFinalChunk | EntryKind::Marker => return DuplicateStatus::New(None),
        }
        let highest = highest(publish.sequence_id, publish.highest_sequence_id);
        match self.sequences.try_push(name, first, highest) {
            Some(name) => DuplicateStatus::New(Some(name)),
            None => DuplicateStatus::Duplicate,
        }
    }

    /// A producer came.
    pub fn on_producer_added(&mut self, name: &str) {
        self.sequences.set_disconnected_at(name, None);
    }

    /// A producer left.
    pub fn on_producer_removed(&mut self, name: &str, now: Instant) {
        self.sequences.set_disconnected_at(name, Some(now));
    }

    /// Nothing is under way after a failure: what was not stored may come again.
    pub fn reset_to_persisted(&mut self) {
        self.sequences.reset_to_persisted();
    }
}

/// The id that a publish comes to. Signed, as in Java, where clients count from -1.
pub(crate) fn highest(first: u64, highest: Option<u64>) -> i64 {
    let first = first as i64;
    highest.map_or(first, |highest| first.max(highest as i64))
}

/// What an entry is to its sequence id.
enum EntryKind {
    /// It has come to it: a message, a batch, the last chunk.
    Complete,
    /// An earlier chunk. All chunks of a message have one sequence id.
    NonFinalChunk,
    /// It has none.
    Marker,
}

fn kind_of(entry: &[u8]) -> EntryKind {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    let Some(metadata) = metadata.filter(|metadata| metadata.marker_type.is_none()) else {
        return EntryKind::Marker;
    };
    match (metadata.chunk_id, metadata.num_chunks_from_msg) {
        (Some(chunk), Some(chunks)) if chunk < chunks.saturating_sub(1) => EntryKind::NonFinalChunk,
        _ => EntryKind::Complete,
    }
}

impl Topic {
    fn is_deduplication_enabled(&self) -> bool {
        self.settings.deduplication.is_enabled && !self.is_non_persistent()
    }

    /// The log was opened, with or without the cursor.
    pub(crate) fn restore_deduplication(
        &mut self,
        saved: Option<&SavedCursor>,
        ctx: &mut Context<'_>,
    ) {
        self.deduplication = Deduplication::default();
        match (self.is_deduplication_enabled(), saved) {
            (false, None) => {}
            (false, Some(_)) => self.disable_deduplication(ctx),
            (true, None) => self.enable_deduplication(ctx),
            (true, Some(saved)) => self.recover_deduplication(saved, ctx),
        }
    }

    /// The settings say something else, or the last attempt failed.
    pub(crate) fn check_deduplication(&mut self, ctx: &mut Context<'_>) {
        if !self.is_open() {
            return;
        }
        match (self.is_deduplication_enabled(), self.deduplication.state) {
            (true, State::Disabled | State::Failed(None)) => {
                // It may be there: nobody has heard how its deletion went, or a failed attempt to make it.
                self.delete_deduplication_cursor(ctx);
                self.enable_deduplication(ctx);
            }
            (true, State::Failed(Some(read_to))) => self.replay_sequences_after(read_to, ctx),
            (false, State::Disabled) | (true, _) => {}
            (false, _) => {
                self.disable_deduplication(ctx);
                // What was kept to be counted may go.
                self.update_trim_position(ctx);
                let waits = [WaitsFor::Deduplication, WaitsFor::PreviousProducer];
                self.retry_admissions(|pending| waits.contains(&pending.waits_for), ctx);
            }
        }
    }

    /// Whether a publish by this name is on its way to the disk, so that nobody can say how far the producer has got.
    pub(crate) fn has_pending_publish(&self, name: &str) -> bool {
        !self.producers.pending_appends.is_empty()
            && self.deduplication.sequences.has_unpersisted(name)
    }

    /// Counts from here on: what is stored already is not looked at, as in Pulsar.
    fn enable_deduplication(&mut self, ctx: &mut Context<'_>) {
        let op_id = ctx.next_op_id();
        let up_to = self.entry_ranges.end();
        let dedup = &mut self.deduplication;
        dedup.state = State::Initializing;
        ctx.send_log_request(LogRequest::CreateCursor {
            op_id,
            name: CURSOR_NAME.to_owned(),
            snapshot: dedup.snapshots.begin(op_id, up_to, &dedup.sequences),
        });
    }

    fn disable_deduplication(&mut self, ctx: &mut Context<'_>) {
        self.deduplication = Deduplication::default();
        self.delete_deduplication_cursor(ctx);
    }

    fn delete_deduplication_cursor(&mut self, ctx: &mut Context<'_>) {
        let op_id = ctx.next_op_id();
        let name = CURSOR_NAME.to_owned();
        ctx.send_log_request(LogRequest::DeleteCursor { op_id, name });
    }

    /// Whoever waits may publish.
    fn on_deduplication_ready(&mut self, ctx: &mut Context<'_>) {
        self.deduplication.state = State::Enabled;
        // So that entries which were read now may go, whether anybody publishes or not.
        self.save_sequences(ctx);
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Deduplication, ctx);
    }

    /// Nobody publishes to a topic that would not notice a repetition.
    fn on_deduplication_failed(&mut self, reason: &str, ctx: &mut Context<'_>) {
        // What was read counts, and reading goes on after it.
        self.deduplication.state = State::Failed(match self.deduplication.state {
            State::Replaying(read_to) => Some(read_to),
            _ => None,
        });
        let again_at = ctx.now.instant.after(RETRY_AFTER);
        self.deduplication.snapshots.schedule_retry(again_at);
        let text = format!("{}: deduplication: {reason}", self.name);
        let waits = self
            .admission_queue
            .take(|pending| pending.waits_for == WaitsFor::Deduplication);
        // A topic that is being closed reads no further: that is nobody's trouble, and whoever waits may come again.
        let (code, should_report) = match self.is_open() {
            true => (ErrorCode::PersistenceError, true),
            false => (ErrorCode::ServiceNotReady, false),
        };
        for pending in waits {
            pending.reject(code, &text, ctx);
        }
        if should_report {
            ctx.report(text);
        }
    }
}
