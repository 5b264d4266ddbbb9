//! A topic's chunked messages: which chunks it accepts, and when it stops waiting for them.

mod incomplete;
mod replay;

use crate::chunk::{Chunk, Sender};
use crate::forgotten::{Forgotten, Wanted};
use crate::format;
use crate::message::{ChunkedMessage, State};
use crate::messages::{Key, Messages};
use crate::waits::{Producer, Waits};
use hulse_checkpoint::{Checkpoint, OnDamage, Policy};
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::log::OpId;
use hulse_events::{LogError, StoredEntry};
use hulse_model::{Instant, Position, WallTime};
use std::collections::BTreeSet;
use std::time::Duration;

/// A chunk is in a snapshot after this fraction of the timeout, and keeps its ledger until then.
const SAVE_DIVISOR: u32 = 30;

/// A resent chunk is looked for in this many messages of its name.
const NAMESAKES_MAX: usize = 16;

pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

const POLICY: Policy = Policy {
    cursor: crate::CURSOR_NAME,
    subject: "the index of chunked messages",
    retry_after: RETRY_AFTER,
    unsaved_bytes_max: 16 * 1024 * 1024,
    // The index must not keep a topic closed that could be read from elsewhere.
    on_damage: OnDamage::SkipRest,
};

/// What the index needs from its topic.
pub trait Host: hulse_checkpoint::Host {
    /// How long an open message waits for its next chunk.
    fn timeout(&self) -> Duration;
    /// Beyond twice this many chunks, those before the latest are forgotten unless they are in use.
    fn chunks_kept(&self) -> usize;
}

/// What becomes of a published chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It begins a message, or the chunks before it may be older than the index and still waited for.
    New,
    /// It is the next chunk of an open message.
    Next,
    /// It has been accepted before.
    Duplicate,
    /// Its message is abandoned, so no consumer could ever get it.
    Orphan,
    /// Its message is open, but lacks the chunk before it.
    Gap,
    /// Its message has never begun, or is complete and no longer in the index.
    Unknown,
}

/// The chunked messages of a topic.
#[derive(Debug)]
pub struct ChunkIndex {
    messages: Messages,
    incomplete: Waits,
    /// The messages in [`State::Abandoning`], and how many of them the write in flight has.
    abandoning: (Vec<Key>, usize),
    /// Messages that were published earlier may have chunks that the index lacks.
    since_ms: u64,
    /// How many chunks the last eviction has left.
    chunks_left: usize,
    forgotten: Forgotten,
    checkpoint: Checkpoint,
}

impl ChunkIndex {
    /// An index of the entries after `end`. Messages that were published before `since` may have begun
    /// earlier. It is not stored before [`Self::prepare`].
    #[must_use]
    pub fn new(end: Position, since: WallTime) -> ChunkIndex {
        ChunkIndex {
            messages: Messages::default(),
            incomplete: Waits::default(),
            abandoning: (Vec::new(), 0),
            since_ms: since.0,
            chunks_left: 0,
            forgotten: Forgotten::new(end, 0),
            checkpoint: Checkpoint::new(&POLICY, end),
        }
    }

    /// The message that this entry is a chunk of.
    #[must_use]
    pub fn message(&self, position: Position) -> Option<&ChunkedMessage> {
        self.messages.at(position)
    }

    /// Whether this chunk was joined to later ones without a look at the entries between. The later
    /// ones may be resent copies, which [`Self::scan`] replaces with their originals.
    #[must_use]
    pub fn may_precede_copies(&self, position: Position) -> bool {
        self.messages.was_prepended(position)
    }

    /// The messages that have a chunk after `after` up to `up_to`, and end later.
    pub fn cut_at(
        &self,
        after: Position,
        up_to: Position,
    ) -> impl Iterator<Item = &ChunkedMessage> {
        let chunks = self.messages.between(after, up_to);
        let cut = chunks.filter(move |(position, message)| {
            let is_latest = message
                .after(*position)
                .first()
                .is_none_or(|next| *next > up_to);
            is_latest && self.may_end_after(message, up_to)
        });
        cut.map(|(_, message)| message)
    }

    /// Whether the last chunk of a message is, or may be, after this position.
    #[must_use]
    pub fn may_end_after(&self, message: &ChunkedMessage, position: Position) -> bool {
        if message.state == State::Fragment && !self.is_replaying() {
            // If a fragment has an end, the index has forgotten it.
            return message.last().max(self.forgotten.up_to()) > position;
        }
        message.end() > position
    }

    /// The messages that have begun by `after`, and end after it up to `up_to`.
    pub fn ending_across(
        &self,
        after: Position,
        up_to: Position,
    ) -> impl Iterator<Item = &ChunkedMessage> {
        let chunks = self.messages.between(after, up_to);
        chunks
            .filter(move |(position, message)| {
                *position == message.end() && message.first() <= after
            })
            .map(|(_, message)| message)
    }

    /// Whether this entry is a chunk of an abandoned message.
    #[must_use]
    pub fn is_abandoned(&self, position: Position) -> bool {
        self.message(position)
            .is_some_and(|it| it.state == State::Abandoned)
    }

    /// The chunks that complete no message.
    pub fn earlier_chunks(&self) -> impl Iterator<Item = Position> {
        let chunks = self.messages.between(Position::EARLIEST, Position::LATEST);
        chunks
            .filter(|(position, message)| {
                message.state != State::Complete || *position < message.last()
            })
            .map(|(position, _)| position)
    }

    /// The chunks so far of the messages that will be confirmed if their senders finish them within the timeout.
    /// A relay's are left out, because they may stay incomplete until an operator removes them.
    pub fn chunks_in_progress(&self) -> impl Iterator<Item = Position> {
        let waiting = self
            .incomplete
            .keys()
            .filter_map(|key| self.messages.get(*key));
        waiting
            .filter(|message| {
                message.state == State::Open && !matches!(message.sender, Sender::Relay(_))
            })
            .flat_map(|message| message.chunks.iter().copied())
    }

    /// The messages that count as acknowledged.
    pub fn abandoned(&self) -> impl Iterator<Item = &ChunkedMessage> {
        let all = self.messages.iter().map(|(_, message)| message);
        all.filter(|message| message.state == State::Abandoned)
    }

    /// No later entry may be delivered, because the replay has not reached it.
    #[must_use]
    pub fn max_read_position(&self) -> Position {
        if self.is_replaying() {
            return self.checkpoint.covered();
        }
        Position::LATEST
    }

    /// A load would need the entries after this one.
    #[must_use]
    pub fn trim_limit(&self) -> Position {
        if self.is_replaying() {
            return self.checkpoint.covered();
        }
        self.checkpoint
            .first_retained()
            .map_or(Position::LATEST, Position::before)
    }

    /// Whether any message may get more chunks.
    #[must_use]
    pub fn has_incomplete(&self) -> bool {
        !self.incomplete.is_empty() || !self.abandoning.0.is_empty()
    }

    /// Whether it has every message that begins up to this position and does not end before it.
    #[must_use]
    pub fn knows(&self, position: Position, ranges: &EntryRanges) -> bool {
        !self.forgotten.contains(position, ranges)
    }

    /// What it must read before a cumulative ack takes the entries after `after` up to `up_to`, which
    /// dispatch has not read.
    #[must_use]
    pub fn wanted_for_ack(
        &self,
        after: Position,
        up_to: Position,
        ranges: &EntryRanges,
    ) -> Option<Wanted> {
        let around = (!self.knows(up_to, ranges)).then_some(Wanted::Around(up_to));
        self.forgotten.part_of(after, up_to, ranges).or(around)
    }

    /// Starts to read what is wanted, unless it is busy with another scan.
    pub fn scan(&mut self, wanted: Wanted, ranges: &EntryRanges) {
        if !self.forgotten.is_scanning() {
            self.forgotten.start_scan(wanted, &self.messages, ranges);
        }
    }

    /// This position if it is known, or else one before all messages that do not end before it.
    #[must_use]
    pub fn known_or_earlier(&self, position: Position, ranges: &EntryRanges) -> Position {
        match self.knows(position, ranges) {
            true => position,
            false => ranges.back_from(position, self.forgotten.reach(&self.messages, ranges)),
        }
    }

    /// Takes a cursor that has just been placed back to the first chunks of the messages that it cuts.
    pub fn leave_whole(&self, cursor: &mut Cursor, ranges: &EntryRanges) {
        let at = cursor.mark_delete();
        let cut = self
            .cut_at(Position::EARLIEST, at)
            .filter(|it| ranges.contains(it.first()));
        let kept = BTreeSet::from_iter(cut.flat_map(|it| it.chunks()).copied());
        let batch = cursor
            .partially_acked(at)
            .next()
            .map(|(position, left)| (position, left.clone()));
        if let Some(first) = kept.first()
            && cursor.seek(ranges, *first, None).is_ok()
        {
            cursor.ack_except(ranges, (*first, at), &kept);
            // The cursor has had this ack before.
            batch
                .into_iter()
                .for_each(|(position, left)| _ = cursor.ack(ranges, position, Some(&left), None));
        }
    }

    /// Whether some entries have not been looked at yet.
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        self.checkpoint.is_replaying()
    }

    /// Whether it is replaying, or scanning.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        self.is_replaying() || self.forgotten.is_scanning()
    }

    /// Whether a snapshot is being written.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.checkpoint.writer().is_writing()
    }

    /// When a load would have something to abandon.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        self.incomplete
            .next_timeout()
            .or(self.abandoning.0.first().map(|_| Instant(0)))
    }

    /// When to call [`Self::drive`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.is_replaying() {
            return self.checkpoint.next_deadline();
        }
        Instant::earliest(&[
            self.incomplete.next_timeout(),
            self.checkpoint.next_deadline(),
            self.forgotten.next_deadline(),
        ])
    }

    /// Returns whether chunks may be appended. Otherwise starts to store the index, without which a
    /// load would not look for them.
    pub fn prepare(&mut self) -> bool {
        let is_created = self.checkpoint.writer().is_created();
        if !is_created && !self.is_writing() {
            self.checkpoint.request();
        }
        is_created
    }

    /// Judges a published chunk. `pending` are those that are being appended, in order.
    pub fn check<'a>(
        &self,
        chunk: &Chunk,
        pending: impl Iterator<Item = &'a Chunk>,
        host: &impl Host,
    ) -> Verdict {
        let stored = self
            .messages
            .latest(chunk.name, Position::LATEST)
            .map(|it| it.1);
        let is_given_up =
            |it: &ChunkedMessage| matches!(it.state, State::Abandoning | State::Abandoned);
        let mut first = stored
            .filter(|it| it.ids.0 == 0 && !is_given_up(it))
            .map(|it| (it.published_ms, it.content));
        let mut latest = stored.map(|it| (it.ids.1, it.published_ms, it.state));
        for other in pending.filter(|other| other.name == chunk.name) {
            first = if other.is_first() {
                Some((other.published_ms, other.content))
            } else {
                first
            };
            let state = if other.is_last {
                State::Complete
            } else {
                State::Open
            };
            latest = Some((other.id, other.published_ms, state));
        }
        match latest {
            _ if chunk.is_first() && first == Some((chunk.published_ms, chunk.content)) => {
                Verdict::Duplicate
            }
            _ if chunk.is_first() => Verdict::New,
            Some((_, time, _)) if time != chunk.published_ms && self.has_complete(chunk) => {
                Verdict::Duplicate
            }
            Some((.., State::Abandoning | State::Abandoned)) => Verdict::Orphan,
            Some((_, time, State::Complete)) if time == chunk.published_ms => Verdict::Duplicate,
            Some((id, _, State::Open | State::PartlyRead)) if chunk.id <= id => Verdict::Duplicate,
            Some((id, _, State::Open)) if chunk.id == id + 1 => Verdict::Next,
            // One reader's find says nothing about other subscriptions, and may be only in the compacted ledger.
            Some((id, _, State::PartlyRead))
                if chunk.id == id + 1 && self.may_continue_older_message(chunk, host) =>
            {
                Verdict::Next
            }
            Some((.., State::Open)) => Verdict::Gap,
            // Subscriptions skip a fragment, after which its chunks can be trimmed.
            Some((.., State::Fragment)) if chunk.sender == Sender::Client => Verdict::Orphan,
            _ if self.may_continue_older_message(chunk, host) => Verdict::New,
            _ => Verdict::Unknown,
        }
    }

    /// Whether the chunks before this one may be older than the index, and no subscription has skipped them.
    fn may_continue_older_message(&self, chunk: &Chunk, host: &impl Host) -> bool {
        if chunk.published_ms >= self.since_ms {
            return false;
        }
        // A load forgets which messages were fragments, and damage starts the index again. But no message is a
        // fragment sooner than a timeout after it was published. Another site would not send its message again,
        // and is waited for longer.
        let age = Duration::from_millis(host.time().wall.0.saturating_sub(chunk.published_ms));
        chunk.sender != Sender::Client || age < host.timeout()
    }

    /// Whether one of the last messages with the chunk's name is its own, and complete. A producer
    /// that has used a sequence id several times resends all those messages.
    fn has_complete(&self, chunk: &Chunk) -> bool {
        let latest = self.messages.latest(chunk.name, Position::LATEST);
        let namesakes = std::iter::successors(latest, |((name, first), _)| {
            self.messages.latest(*name, *first)
        });
        namesakes.take(NAMESAKES_MAX).any(|(_, message)| {
            message.state == State::Complete && message.published_ms == chunk.published_ms
        })
    }

    /// Where the original of a duplicate is, once all earlier appends have completed.
    #[must_use]
    pub fn position_of(&self, chunk: &Chunk) -> Option<Position> {
        let (_, message) = self.messages.latest(chunk.name, Position::LATEST)?;
        message
            .position_of(chunk.id)
            .filter(|_| message.published_ms == chunk.published_ms)
    }

    /// Call for every appended entry, with the chunk that it is and its producer.
    pub fn on_stored(
        &mut self,
        (position, bytes): (Position, u64),
        chunk: Option<&Chunk>,
        producer: Option<Producer>,
        host: &impl Host,
    ) {
        if self.checkpoint.on_stored(position, bytes)
            && let Some(chunk) = chunk
        {
            self.record(position, chunk, producer, host);
        }
    }

    fn record(
        &mut self,
        position: Position,
        chunk: &Chunk,
        producer: Option<Producer>,
        host: &impl Host,
    ) {
        let previous = self.messages.latest(chunk.name, position).map(|it| it.0);
        let key = self.messages.add(position, chunk);
        // Its producer has started again.
        if let Some(previous) = previous.filter(|previous| *previous != key) {
            self.give_up(previous);
        }
        let (state, has_gap) = self
            .messages
            .get(key)
            .map_or((State::Open, false), |it| (it.state, it.has_gap()));
        if has_gap {
            self.forgotten.add(position, 0);
        }
        match state {
            // Only a replay finds these: a failed append was stored after all, or a restore has lost entries.
            State::Abandoning | State::Abandoned => {}
            _ if has_gap && chunk.published_ms >= self.since_ms => self.abandon(key),
            _ if chunk.is_last => self.complete(key),
            _ => {
                self.messages.set_state(key, State::Open);
                self.wait_for(key, chunk.sender, producer, host);
            }
        }
        self.checkpoint.retain_until_saved(position);
        self.checkpoint
            .schedule(host.time().instant.after(host.timeout() / SAVE_DIVISOR));
    }

    /// Adds a chunk that dispatch or a scan has read, if the index lacks it.
    pub fn on_read(&mut self, position: Position, chunk: &Chunk, host: &impl Host) {
        if self.messages.at(position).is_some() {
            return;
        }
        let key = self.messages.add(position, chunk);
        let state = self.messages.get(key).map(|it| it.state);
        match state {
            Some(State::PartlyRead | State::Fragment) if chunk.is_last => self.complete(key),
            Some(State::PartlyRead | State::Fragment) => {
                self.messages.set_state(key, State::PartlyRead);
                self.wait_for(key, chunk.sender, None, host);
            }
            _ => {}
        }
    }

    /// Forgets the complete messages that end at or before `position`.
    pub fn on_trimmed(&mut self, position: Position) {
        // A restore of the metadata store may bring them back.
        self.forgotten.add(position, 0);
        self.messages
            .retain(|it| it.state != State::Complete || it.last() > position);
    }

    /// Forgets old messages if there are too many.
    pub fn evict(
        &mut self,
        ranges: &EntryRanges,
        host: &impl Host,
        is_in_use: impl Fn(&ChunkedMessage) -> bool,
    ) {
        if self.messages.chunk_count() <= 2 * self.chunks_left.max(host.chunks_kept()) {
            return;
        }
        let all = self.messages.between(Position::EARLIEST, Position::LATEST);
        let limit = all
            .rev()
            .nth(host.chunks_kept())
            .map_or(Position::EARLIEST, |it| it.0);
        self.messages.retain(|it| {
            let has_ended = matches!(
                it.state,
                State::Complete | State::Abandoned | State::Fragment
            );
            let stays = !has_ended || it.last() > limit || is_in_use(it);
            if !stays {
                self.forgotten.add(it.last(), it.length(ranges));
            }
            stays
        });
        self.chunks_left = self.messages.chunk_count();
    }

    /// Gives up the messages whose time is over, and starts the reads and writes that are due. With
    /// `is_closing`, stores what a load would otherwise replay.
    pub fn drive<'a>(
        &mut self,
        ranges: &EntryRanges,
        is_closing: bool,
        pending: impl Iterator<Item = &'a Chunk>,
        host: &mut impl Host,
    ) {
        if self.checkpoint.is_replaying() {
            return self.checkpoint.read_next(ranges, host);
        }
        self.give_up_overdue(pending, host.time().instant);
        self.forgotten.read_next(ranges, host);
        if is_closing {
            self.checkpoint.flush();
        }
        let encode =
            |covered| format::encode(covered, self.since_ms, &self.messages, &self.forgotten);
        if self.checkpoint.write_snapshot(host, encode) {
            self.abandoning.1 = self.abandoning.0.len();
        }
    }

    /// Handles the result of a write. Returns how many messages it has made abandoned.
    pub fn on_saved(
        &mut self,
        op_id: OpId,
        result: Result<(), LogError>,
        host: &mut impl Host,
    ) -> u64 {
        let is_saved = matches!(self.checkpoint.on_saved(op_id, result, host), Ok(true));
        let count = if is_saved {
            std::mem::take(&mut self.abandoning.1)
        } else {
            0
        };
        for key in self.abandoning.0.drain(..count) {
            self.messages.set_state(key, State::Abandoned);
            if let Some(message) = self.messages.get(key) {
                let (first, stored) = (message.first(), message.chunks.len());
                host.warn(format!(
                    "the chunked message at {first} is abandoned after {stored} chunks, because its producer \
                     has not sent the rest; no consumer gets it (hulse.chunkedMessageTimeoutSeconds)"
                ));
            }
        }
        count as u64
    }

    /// Whether this read is its own.
    #[must_use]
    pub fn awaits_read(&self, op_id: OpId) -> bool {
        self.checkpoint.awaits_read(op_id) || self.forgotten.awaits_read(op_id)
    }

    /// Handles a read of its own.
    ///
    /// # Errors
    ///
    /// A read of the replay failed, and will be repeated. Or [`Self::scan`] has given up.
    pub fn on_entries(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ranges: &EntryRanges,
        host: &mut impl Host,
    ) -> Result<(), LogError> {
        if self.is_replaying() {
            return self.on_replayed(result, damaged, ranges, host);
        }
        let found = self.forgotten.on_read(result, damaged, ranges, host)?;
        for (position, chunk) in &found.chunks {
            self.on_read(*position, chunk, host);
        }
        for (name, message) in found.messages {
            let is_abandoned = |chunk: &Position| {
                self.messages
                    .at(*chunk)
                    .is_some_and(|it| matches!(it.state, State::Abandoning | State::Abandoned))
            };
            if !message.chunks.iter().any(is_abandoned) {
                for key in message
                    .chunks
                    .iter()
                    .filter_map(|chunk| self.messages.remove(*chunk))
                {
                    self.incomplete.remove(&key);
                }
                self.messages.insert((name, message.first()), message);
            }
        }
        Ok(())
    }
}
