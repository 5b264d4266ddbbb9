//! Deduplication (PIP-6): what a producer sends again is stored once.
//!
//! For each producer's name the topic knows the highest sequence id. They are kept in a cursor of their own, by Pulsar's
//! name for it; a snapshot says up to which entry it counts, and the entries after it are read when the log is opened.
//! Until that is done nobody comes to publish.
//!
//! A repetition gets its receipt when everything that was taken before it is answered: either what it repeats is on disk
//! by then, or all producers have been told to start anew. So there is no state in which nobody knows, which Pulsar answers
//! with an error.

mod replaying;
mod sequences;
mod snapshots;

use crate::Topic;
use crate::newcomers::WaitsFor;
use crate::turn::Turn;
use hulse_events::{LogRequest, Publish, RefusalCode, SavedCursor};
use hulse_model::{Moment, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use sequences::Sequences;
use snapshots::Snapshots;
use std::sync::Arc;
use std::time::Duration;

/// The cursor that keeps the sequence ids.
pub(crate) const CURSOR: &str = "pulsar.dedup";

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
    Off,
    /// The first snapshot is on its way to the disk.
    Beginning,
    /// Entries after this one are not counted yet.
    Replaying(Position),
    /// Nothing is stored twice.
    On,
    /// The sequence ids could not be stored, or entries after this one not be read. Whoever comes to publish lets it be tried
    /// again.
    Failed(Option<Position>),
}

/// What a publish is.
pub(crate) enum Verdict {
    /// It is stored, and then counts for this name, if for any.
    New(Option<Arc<str>>),
    /// It was taken before.
    Repeated,
}

impl Deduplication {
    /// As Pulsar's statistics call its state.
    pub fn status(&self) -> &'static str {
        match self.state {
            State::Off => "Disabled",
            State::Beginning | State::Replaying(_) => "Recovering",
            State::On => "Enabled",
            State::Failed(_) => "Failed",
        }
    }

    /// Whether nobody may come to publish yet.
    pub fn is_getting_ready(&self) -> bool {
        matches!(self.state, State::Beginning | State::Replaying(_))
    }

    /// The highest sequence id on disk of a producer by that name, as it is told to it; -1: none.
    pub fn last_sequence_id(&self, name: &str) -> i64 {
        self.sequences.highest_stored(name).unwrap_or(-1)
    }

    /// Judges a publish that is about to be stored.
    pub fn judge(&mut self, name: &str, publish: &Publish) -> Verdict {
        if self.state == State::Off {
            return Verdict::New(None);
        }
        let first = publish.sequence_id as i64;
        match kind_of(&publish.entry) {
            Kind::Whole => {}
            // The last one has come before, and so have all others: a second half of them would never become a message.
            Kind::Part if self.sequences.has_taken(name, first) => return Verdict::Repeated,
            Kind::Part | Kind::Marker => return Verdict::New(None),
        }
        let highest = highest(publish.sequence_id, publish.highest_sequence_id);
        match self.sequences.take(name, first, highest) {
            Some(name) => Verdict::New(Some(name)),
            None => Verdict::Repeated,
        }
    }

    /// A producer came.
    pub fn came(&mut self, name: &str) {
        self.sequences.seen(name, None);
    }

    /// A producer left.
    pub fn left(&mut self, name: &str, now: Moment) {
        self.sequences.seen(name, Some(now));
    }

    /// Nothing is under way after a failure: what was not stored may come again.
    pub fn forget_unstored(&mut self) {
        self.sequences.forget_unstored();
    }
}

/// The id that a publish comes to. Signed, as in Java, where clients count from -1.
pub(crate) fn highest(first: u64, highest: Option<u64>) -> i64 {
    let first = first as i64;
    highest.map_or(first, |highest| first.max(highest as i64))
}

/// What an entry is to its sequence id.
enum Kind {
    /// It has come to it: a message, a batch, the last chunk.
    Whole,
    /// An earlier chunk. All chunks of a message have one sequence id.
    Part,
    /// It has none.
    Marker,
}

fn kind_of(entry: &[u8]) -> Kind {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    let Some(metadata) = metadata.filter(|metadata| metadata.marker_type.is_none()) else {
        return Kind::Marker;
    };
    match (metadata.chunk_id, metadata.num_chunks_from_msg) {
        (Some(chunk), Some(chunks)) if chunk < chunks.saturating_sub(1) => Kind::Part,
        _ => Kind::Whole,
    }
}

impl Topic {
    fn wants_deduplication(&self) -> bool {
        self.settings.deduplication.is_active && !self.only_passes()
    }

    /// The log was opened, with or without the cursor.
    pub(crate) fn restore_deduplication(
        &mut self,
        saved: Option<&SavedCursor>,
        turn: &mut Turn<'_>,
    ) {
        self.deduplication = Deduplication::default();
        match (self.wants_deduplication(), saved) {
            (false, None) => {}
            (false, Some(_)) => self.end_deduplication(turn),
            (true, None) => self.begin_deduplication(turn),
            (true, Some(saved)) => self.begin_replay(saved, turn),
        }
    }

    /// The settings say something else, or the last attempt failed.
    pub(crate) fn check_deduplication(&mut self, turn: &mut Turn<'_>) {
        if !self.is_open() {
            return;
        }
        match (self.wants_deduplication(), self.deduplication.state) {
            (true, State::Off | State::Failed(None)) => {
                // It may be there: nobody has heard how its deletion went, or a failed attempt to make it.
                self.delete_sequences(turn);
                self.begin_deduplication(turn);
            }
            (true, State::Failed(Some(read_to))) => self.replay_after(read_to, turn),
            (false, State::Off) | (true, _) => {}
            (false, _) => {
                self.end_deduplication(turn);
                // What was kept to be counted may go.
                self.trim_where_possible(turn);
                let waits = [WaitsFor::Sequences, WaitsFor::Former];
                self.readmit(|newcomer| waits.contains(&newcomer.waits_for), turn);
            }
        }
    }

    /// Whether a publish by this name is on its way to the disk, so that nobody can say how far the producer has got.
    pub(crate) fn has_unanswered(&self, name: &str) -> bool {
        !self.producers.appending.is_empty() && self.deduplication.sequences.has_unstored(name)
    }

    /// Counts from here on: what is stored already is not looked at, as in Pulsar.
    fn begin_deduplication(&mut self, turn: &mut Turn<'_>) {
        let ticket = turn.ticket();
        let up_to = self.extent.end();
        let own = &mut self.deduplication;
        own.state = State::Beginning;
        turn.ask(LogRequest::CreateCursor {
            ticket,
            name: CURSOR.to_owned(),
            snapshot: own.snapshots.begin(ticket, up_to, &own.sequences),
        });
    }

    fn end_deduplication(&mut self, turn: &mut Turn<'_>) {
        self.deduplication = Deduplication::default();
        self.delete_sequences(turn);
    }

    fn delete_sequences(&mut self, turn: &mut Turn<'_>) {
        let ticket = turn.ticket();
        let name = CURSOR.to_owned();
        turn.ask(LogRequest::DeleteCursor { ticket, name });
    }

    /// Whoever waits may publish.
    fn deduplication_is_ready(&mut self, turn: &mut Turn<'_>) {
        self.deduplication.state = State::On;
        // So that entries which were read now may go, whether anybody publishes or not.
        self.save_sequences(turn);
        self.readmit(|newcomer| newcomer.waits_for == WaitsFor::Sequences, turn);
    }

    /// Nobody publishes to a topic that would not notice a repetition.
    fn deduplication_failed(&mut self, why: &str, turn: &mut Turn<'_>) {
        // What was read counts, and reading goes on after it.
        self.deduplication.state = State::Failed(match self.deduplication.state {
            State::Replaying(read_to) => Some(read_to),
            _ => None,
        });
        let again_at = turn.now.moment.after(RETRY_AFTER);
        self.deduplication.snapshots.try_again(again_at);
        let text = format!("{}: deduplication: {why}", self.name);
        let waits = self
            .newcomers
            .take(|newcomer| newcomer.waits_for == WaitsFor::Sequences);
        // A topic that is being closed reads no further: that is nobody's trouble, and whoever waits may come again.
        let (code, is_trouble) = match self.is_open() {
            true => (RefusalCode::PersistenceError, true),
            false => (RefusalCode::ServiceNotReady, false),
        };
        for newcomer in waits {
            newcomer.refuse(code, &text, turn);
        }
        if is_trouble {
            turn.report(text);
        }
    }
}
