//! Delayed delivery (PIP-26): a message may name the time before which a Shared or Key_Shared subscription does not deliver it.
//!
//! An entry that is read too early is dropped from memory again; only its time, place and size are kept. When its time
//! has come it is replayed. Where many wait the topic's index ([`crate::delays`]) takes them over; then a subscription
//! remembers how far in the order of times it has come, and takes from there what is due. After a restart, or when nobody
//! was connected for a while, that begins anew, and entries that are in no index are read again from the mark on.

use super::permits::Price;
use super::place::Place;
use crate::delays::early::Early;
use crate::delays::{Delays, Due, Next};
use crate::subscription::{Subscription, View};
use crate::turn::{Turn, refusal};
use crate::{Topic, TopicSettings};
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_events::log::BucketId;
use hulse_events::{DelayedDelivery, LogError, LogRequest, Refusal, RefusalCode, StoredEntry};
use hulse_model::{Moment, Now, Position, WallTime};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// After so long the wall clock is looked at again, whatever is due when: it may have been set, or the machine have slept.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// What waits for its time.
#[derive(Debug, Default)]
pub(crate) struct Delayed {
    waiting: BinaryHeap<Reverse<Early>>,
    /// At most so many of them were acknowledged since.
    acked: usize,
    /// The topic's index takes over what waits when there are as many.
    offers_at: usize,
    /// How far it has come in the topic's index, if it has begun.
    place: Option<Box<Place>>,
    /// When the first of them is due, as far as known.
    pub wakes_at: Option<Moment>,
}

impl Delayed {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether anything waits, in memory or in the index.
    pub fn has_any(&self, view: &View<'_>) -> bool {
        let place = self.place.as_ref();
        let indexed = view.delays.is_some_and(|index| match place {
            Some(place) => place.is_followed(index),
            None => index.last().is_some(),
        });
        indexed || !self.is_empty()
    }

    /// Whether nothing new is read until one of them is due.
    pub fn is_full(&self, settings: &TopicSettings) -> bool {
        self.waiting.len() >= settings.delayed_max
    }

    /// Entries that wait in memory for a later time than this.
    fn count_after(&self, until_ms: u64, cursor: &Cursor) -> u64 {
        let first = self.waiting.peek();
        if self.acked == 0 && first.is_none_or(|Reverse(first)| first.due_ms > until_ms) {
            return self.waiting.len() as u64;
        }
        let all = self.waiting.iter();
        let later = all
            .filter(|Reverse(early)| early.due_ms > until_ms && !cursor.is_acked(early.position()));
        later.count() as u64
    }

    /// When one that waits is due. Looks at all of them that are in memory.
    pub fn due(&self, position: Position, index: Option<&Delays>) -> Option<Due> {
        let mut all = self.waiting.iter();
        let own = all.find_map(|Reverse(early)| (early.position() == position).then_some(early));
        let indexed = || self.place.as_ref()?.due(position, index?);
        own.map(|early| Due::At(early.due_ms)).or_else(indexed)
    }

    /// Memory that they take.
    pub fn bytes(&self) -> u64 {
        let blocks = self.place.as_ref().map_or(0, |place| place.bytes());
        (self.waiting.capacity() * size_of::<Early>() + blocks) as u64
    }

    /// Whether some are due that the reader of a Key_Shared subscription has not come to.
    pub fn is_ahead_of_reader(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.is_ahead())
    }

    /// Whether a block of the index is on its way.
    pub fn is_reading(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.is_reading())
    }

    /// When a block of the index is read again that could not be.
    pub fn reads_again_at(&self) -> Option<Moment> {
        self.place.as_ref()?.retry_at
    }

    /// A moment that was asked for has come, or an earlier one.
    pub fn time_came(&mut self, now: Moment) {
        self.wakes_at.take_if(|at| *at <= now);
        if let Some(place) = &mut self.place {
            place.retry_at.take_if(|at| *at <= now);
        }
    }

    /// A block of the index was read, or not. Answers its bucket if that is damaged.
    pub fn block_read(
        &mut self,
        ticket: u64,
        result: Result<Bytes, LogError>,
        now: Moment,
    ) -> Option<BucketId> {
        self.place.as_mut()?.block_read(ticket, result, now)
    }

    /// Gives up what is due after this time: the topic's index has it now.
    pub fn take_after(&mut self, until_ms: u64) -> Vec<Early> {
        let all = std::mem::take(&mut self.waiting).into_vec();
        let (later, sooner): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|Reverse(early)| early.due_ms > until_ms);
        self.offers_at = 2 * sooner.len();
        self.waiting = sooner.into();
        later.into_iter().map(|Reverse(early)| early).collect()
    }

    /// The first one that waits, in memory or in the index; none while a block has to be read first.
    fn first(&mut self, index: Option<&Delays>) -> Next {
        let own = self.waiting.peek().map(|Reverse(early)| *early);
        let next = match index {
            Some(index) => self.place.get_or_insert_default().next(index),
            None => Next::Nothing,
        };
        match (next, own) {
            (Next::Entry(early), Some(own)) => Next::Entry(early.min(own)),
            (Next::Nothing, Some(own)) => Next::Entry(own),
            (next, _) => next,
        }
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.waiting.iter().map(|Reverse(early)| early.position())
    }

    pub fn clear(&mut self) {
        *self = Delayed::default();
    }

    /// An entry was acknowledged that no consumer held: it may have been one of these. They are looked through only when
    /// that may free half of the memory, so that an ack costs the same however many wait.
    pub fn maybe_acked(&mut self, cursor: &Cursor) {
        self.acked += 1;
        if self.acked > self.waiting.len() / 2 {
            self.forget_acked(cursor);
        }
    }

    /// Everything up to here is acknowledged: nobody asks any more which of it was taken from the index.
    pub fn acked_to(&mut self, mark: Position) {
        if let Some(place) = &mut self.place {
            place.acked_to(mark);
        }
    }

    /// Entries from the index that are remembered as taken.
    pub fn taken_count(&self) -> u64 {
        self.place.as_ref().map_or(0, |place| place.taken_count())
    }

    /// Many were acknowledged at once.
    pub fn forget_acked(&mut self, cursor: &Cursor) {
        self.waiting
            .retain(|Reverse(early)| !cursor.is_acked(early.position()));
        self.waiting.shrink_to(2 * self.waiting.len());
        self.acked = 0;
    }

    /// Answers whether so many wait now that the topic's index should take them over.
    pub fn add(&mut self, early: Early, settings: &TopicSettings) -> bool {
        self.waiting.push(Reverse(early));
        self.waiting.len() >= self.offers_at.max(settings.delayed_bucket_entries)
    }

    /// The next one from the index that was due before the reader of a Key_Shared subscription had come this far.
    fn passed_by_reader(&mut self, read_to: Position) -> Option<(Position, u32)> {
        self.place.as_mut()?.passed_by_reader(read_to)
    }

    /// It waits no more for its time; where it `is_ahead` of the reader, for that. False: too many do already.
    fn take(&mut self, first: Early, is_ahead: bool, index: Option<&Delays>) -> bool {
        if self.waiting.peek() == Some(&Reverse(first)) {
            self.waiting.pop();
            if self.waiting.is_empty() {
                // With the memory that they had.
                self.waiting = BinaryHeap::new();
                self.acked = 0;
            }
        } else if let (Some(place), Some(index)) = (&mut self.place, index) {
            if is_ahead && !place.may_wait_for_reader() {
                return false;
            }
            place.take(first, index);
            if is_ahead {
                place.wait_for_reader(first);
            }
        }
        true
    }
}

impl TopicSettings {
    /// Up to which time messages may be delivered now: a tick ahead, which spares short delays the way aside.
    pub(crate) fn due_until(&self, now: WallTime) -> u64 {
        let tick = u64::try_from(self.delayed_delivery.tick.as_millis()).unwrap_or(u64::MAX);
        match (self.delayed_delivery.is_active, self.delayed_strictly) {
            (false, _) => u64::MAX,
            (true, true) => now.0,
            (true, false) => now.0.saturating_add(tick),
        }
    }
}

impl Topic {
    /// What the producer of an entry is told that would have to wait too long. As in Pulsar, by the producer's own clock.
    pub(crate) fn refuses_delay(&self, entry: &[u8]) -> Option<Refusal> {
        let DelayedDelivery {
            is_active,
            delay_max,
            ..
        } = self.settings.delayed_delivery;
        if !is_active || delay_max.is_zero() {
            return None;
        }
        let headers = EntryHeaders::parse(entry).ok()?;
        let metadata = peek(headers.metadata).ok()?;
        let due_ms = u64::try_from(metadata.deliver_at_time_ms?).ok()?;
        let delay = due_ms.saturating_sub(metadata.publish_time_ms);
        let text = format!(
            "Exceeds max allowed delivery delay of {} milliseconds",
            delay_max.as_millis()
        );
        (Duration::from_millis(delay) > delay_max)
            .then(|| refusal(RefusalCode::NotAllowedError, text))
    }
}

impl Subscription {
    /// What is to be kept of an entry that has to wait for the time it names.
    pub(crate) fn early(
        &self,
        entry: &StoredEntry,
        price: &Price,
        view: &View<'_>,
        now: Now,
    ) -> Option<Early> {
        let due_ms = price.due_ms?;
        let is_early = due_ms > view.settings.due_until(now.wall);
        (is_early && self.is_individual())
            .then(|| Early::new(due_ms, entry.position, entry.body.len() as u64))?
    }

    /// What is due by now is replayed, as much of it as one read may bring; false if there is nothing.
    pub(crate) fn replay_due(&mut self, view: &View<'_>, turn: &mut Turn<'_>) -> bool {
        if !self.is_individual() {
            return false;
        }
        let until_ms = view.settings.due_until(turn.now.wall);
        let most = view.settings.read_entries_max.max(1) as usize;
        let before = self.replay.len();
        // What was read and not offered yet comes before.
        let first = self.reader.held.front();
        let offered_to = first.map_or(self.reader.read_to, |first| first.position.before());
        while let Some((position, bytes)) = self.delayed.passed_by_reader(offered_to) {
            if !self.cursor.is_acked(position) {
                self.replay.add(position, bytes);
            }
        }
        while self.replay.len() < before + most {
            match self.delayed.first(view.delays) {
                Next::Entry(early) if early.due_ms <= until_ms => {
                    let is_ahead = self.keys.is_some() && early.position() > offered_to;
                    if !self.delayed.take(early, is_ahead, view.delays) {
                        break;
                    }
                    let errands = &mut turn.errands;
                    errands.delivered_until = errands.delivered_until.max(early.due_ms);
                    if !is_ahead && !self.cursor.is_acked(early.position()) {
                        self.replay.add(early.position(), early.bytes);
                    }
                }
                Next::Block(bucket, block) => {
                    self.read_block(bucket, block, turn);
                    break;
                }
                Next::Entry(_) | Next::Nothing => break,
            }
        }
        self.replay.len() > before
    }

    fn read_block(&mut self, bucket: BucketId, block: u32, turn: &mut Turn<'_>) {
        if let Some(place) = &mut self.delayed.place
            && !place.is_reading()
        {
            let ticket = turn.ticket();
            turn.errands.readers.insert(ticket, self.name.clone());
            place.read_begins(ticket, bucket, block);
            turn.ask(LogRequest::ReadBlock {
                ticket,
                bucket,
                block,
            });
        }
    }

    /// Passes over what the index holds: it comes in the order of times, not from the reader.
    pub(crate) fn pass_over_delayed(&mut self, view: &View<'_>) {
        let Some(index) = view.delays.filter(|_| self.is_individual()) else {
            return;
        };
        let Some(mut next) = view
            .extent
            .next_valid(self.reader.read_to.max(self.cursor.mark()))
        else {
            return;
        };
        loop {
            let acked = self.cursor.acked_ahead();
            let entry = index.positions().next_absent_in_both(acked, next);
            if entry == next.entry {
                return;
            }
            let passed = Position::new(next.ledger, entry - 1);
            self.reader.read_to = passed;
            match view.extent.next_valid(passed) {
                Some(after) => next = after,
                None => return,
            }
        }
    }

    /// Entries that wait for a later time than this, milliseconds since 1970. One whose time has come is not among them,
    /// though nobody may have asked for it since.
    pub(crate) fn delayed_count(&self, index: Option<&Delays>, until_ms: u64) -> u64 {
        // Nobody came yet since the topic was loaded: most who delay messages share them.
        let index = index.filter(|_| !self.is_single_active());
        let indexed = index.map_or(0, |index| match &self.delayed.place {
            Some(place) => place.count_after(until_ms, index, &self.cursor),
            None => Place::default().count_after(until_ms, index, &self.cursor),
        });
        self.delayed.count_after(until_ms, &self.cursor) + indexed
    }

    /// Notes when the next one is due, and lets go of what is acknowledged. What is due already waits for a consumer, not for
    /// a moment.
    pub(crate) fn note_delay(&mut self, view: &View<'_>, turn: &Turn<'_>) {
        self.delayed.acked_to(self.cursor.mark());
        let now = turn.now;
        let next = match self.is_individual() && !self.consumers.is_empty() {
            true => self.delayed.first(view.delays),
            false => Next::Nothing,
        };
        self.delayed.wakes_at = match next {
            Next::Entry(early) if early.due_ms > view.settings.due_until(now.wall) => {
                let left = Duration::from_millis(early.due_ms.saturating_sub(now.wall.0));
                Some(now.moment.after(left.min(LOOK_AGAIN_AFTER)))
            }
            _ => None,
        };
    }
}
