//! One subscription: its cursor, its consumers, and the state of delivering to them.

use crate::TopicSettings;
use crate::consumer::Consumer;
use crate::crew::Crew;
use crate::delays::Delays;
use crate::dispatch::chunks::Chunks;
use crate::dispatch::chunks::parts::Parts;
use crate::dispatch::delayed::Delayed;
use crate::dispatch::filtering::Filtering;
use crate::dispatch::keys::Keys;
use crate::dispatch::reader::Reader;
use crate::dispatch::replay::Replay;
use crate::dispatch::retries::Retries;
use crate::dispatch::shared::RoundRobin;
use crate::dispatch::single_active::{Active, ring_distance};
use crate::rate::Throttle;
use crate::saving::Saving;
use crate::seek::Seek;
use crate::turn::{Seat, Turn};
use crate::unsubscribe::Deletion;
use hulse_cursor::{Cursor, Extent};
use hulse_events::{KeySharing, Rate, SubscriptionType};
use hulse_model::{Moment, Position, TopicName, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a subscription may know of its topic.
pub(crate) struct View<'a> {
    pub topic: &'a TopicName,
    pub settings: &'a TopicSettings,
    pub extent: &'a Extent,
    /// Which entries wait for which time.
    pub delays: Option<&'a Delays>,
    /// No entry after this one may be read (open transactions will move it).
    pub max_read_position: Position,
    /// Nothing will come after the last entry.
    pub is_terminated: bool,
}

/// A subscription; one whose cursor is not durable lives as long as its consumers.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub name: Arc<str>,
    pub cursor: Cursor,
    pub saving: Saving,
    /// How it is shared; `None` until the first consumer since the topic was loaded.
    pub kind: Option<SubscriptionType>,
    /// Sorted by priority level; Failover also by name.
    pub consumers: Crew,
    pub reader: Reader,
    pub replay: Replay,
    /// What its own policy does with messages that are given back; mostly there is none.
    pub retries: Option<Box<Retries>>,
    pub round_robin: RoundRobin,
    pub chunks: Chunks,
    pub parts: Parts,
    pub delayed: Delayed,
    /// Which messages it wants, where somebody has said so.
    pub filtering: Option<Box<Filtering>>,
    pub active: Active,
    /// Who gets which keys (Key_Shared with consumers only).
    pub keys: Option<Box<Keys>>,
    /// Messages its consumers hold (Shared and Key_Shared).
    pub unacked: u64,
    /// Too many: only replays are delivered.
    pub unacked_limit_reached: bool,
    /// What it may hold while all consumers of the broker together hold too many.
    pub unacked_share: Option<u64>,
    pub totals: SubscriptionTotals,
    /// It is being moved.
    pub seek: Option<Seek>,
    /// It is being deleted.
    pub deletion: Option<Deletion>,
    /// A reader's subscription without its consumer, which its seek disconnected, is kept until then.
    pub abandoned_at: Option<Moment>,
    /// What it may deliver.
    pub throttle: Throttle,
    /// It has delivered as much as a rate allows, and goes on then.
    pub rests_until: Option<Moment>,
    /// When it wants to be woken, as the topic has noted it.
    pub timer: Option<Moment>,
}

/// Sums since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubscriptionTotals {
    pub messages_out: u64,
    pub bytes_out: u64,
    /// When a consumer last asked for more.
    pub granted_at: WallTime,
    /// When an ack last moved the mark.
    pub marked_at: WallTime,
    /// Messages for which nobody had permits (non-persistent topics).
    pub messages_dropped: u64,
    /// Entries that were taken as acknowledged because they were too old, and when that was last.
    pub expired: u64,
    pub expired_at: WallTime,
    /// Acks that named nothing acknowledgeable.
    pub acks_ignored: u64,
    /// Markers and emptied batches acknowledged by the broker.
    pub acked_by_us: u64,
}

impl Subscription {
    pub fn new(name: Arc<str>, cursor: Cursor, saving: Saving, rate: Rate) -> Subscription {
        let reader = Reader::at(cursor.mark());
        let retries = Retries::of(&cursor);
        Subscription {
            name,
            cursor,
            saving,
            kind: None,
            consumers: Crew::default(),
            reader,
            replay: Replay::default(),
            retries,
            round_robin: RoundRobin::default(),
            chunks: Chunks::default(),
            parts: Parts::default(),
            delayed: Delayed::default(),
            filtering: None,
            active: Active::default(),
            keys: None,
            unacked: 0,
            unacked_limit_reached: false,
            unacked_share: None,
            totals: SubscriptionTotals::default(),
            seek: None,
            deletion: None,
            abandoned_at: None,
            throttle: Throttle::new(rate),
            rests_until: None,
            timer: None,
        }
    }

    /// Whether its cursor has been on disk at least once.
    pub fn is_ready(&self) -> bool {
        self.saving.is_created()
    }

    pub fn index_of(&self, seat: Seat) -> Option<usize> {
        self.consumers.index_of(seat)
    }

    pub fn consumer(&mut self, seat: Seat) -> Option<&mut Consumer> {
        let at = self.index_of(seat)?;
        self.consumers.get_mut(at)
    }

    /// A consumer was admitted; the first one after none decides how the subscription is shared.
    pub fn join(
        &mut self,
        mut consumer: Consumer,
        (kind, sharing): (SubscriptionType, KeySharing),
        view: &View<'_>,
        turn: &mut Turn<'_>,
    ) {
        self.abandoned_at = None;
        if self.consumers.is_empty() {
            self.kind = Some(kind);
            self.active = Active::default();
            self.rewind();
            let by_key = kind == SubscriptionType::KeyShared;
            self.keys = by_key.then(|| Box::new(Keys::new(sharing, view.settings)));
        }
        if self.is_individual() {
            // Java sends an epoch always; only the other types have a use for it.
            consumer.epoch = None;
        }
        if kind == SubscriptionType::Failover {
            consumer.ring_distance = ring_distance(&consumer.name, view.topic);
        }
        let seat = consumer.seat;
        let order = |consumer: &Consumer| match kind {
            SubscriptionType::Failover => (consumer.priority_level, consumer.name.clone()),
            _ => (consumer.priority_level, String::new()),
        };
        let place = order(&consumer);
        let at = self
            .consumers
            .partition_point(|other| order(other) <= place);
        self.consumers.insert(at, consumer);
        if let (Some(keys), Some(newcomer)) = (&mut self.keys, self.consumers.get(at)) {
            keys.join(newcomer, &self.consumers);
        }
        if self.is_single_active() {
            self.choose_active(Some(seat), view, turn);
        }
        self.report_idle_policy(view, turn);
    }

    /// Consumers are gone: what they held goes to the others, their permits are gone with them. However many go, the others
    /// share out the rest once.
    pub fn leave(&mut self, seats: &BTreeSet<Seat>, view: &View<'_>, turn: &mut Turn<'_>) {
        let gone = self.consumers.extract(seats);
        if gone.is_empty() {
            return;
        }
        self.unacked -= gone.iter().map(|consumer| consumer.unacked).sum::<u64>();
        match self.keys {
            Some(_) => self.leave_keys(gone, seats),
            None => {
                let held = gone.into_iter().flat_map(|consumer| consumer.pending);
                held.for_each(|(position, pending)| self.replay.add(position, pending.bytes));
            }
        }
        self.disown_chunks(seats);
        if self.consumers.is_empty() {
            self.keys = None;
            self.rewind();
            self.active = Active::default();
        } else if self.is_single_active() {
            self.choose_active(None, view, turn);
        }
        self.unblock_subscription_where_due(view.settings);
    }

    /// All consumers are gone at once, so that nothing is delivered to one who goes next.
    pub fn leave_all(&mut self) {
        self.consumers = Crew::default();
        self.keys = None;
        self.unacked = 0;
        self.unacked_limit_reached = false;
        self.active = Active::default();
        self.rewind();
    }

    /// Whether each consumer holds what it has not acknowledged, one by one.
    pub fn is_individual(&self) -> bool {
        matches!(
            self.kind,
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared)
        )
    }

    pub fn is_single_active(&self) -> bool {
        matches!(
            self.kind,
            Some(SubscriptionType::Exclusive | SubscriptionType::Failover)
        )
    }

    /// Delivery starts again after the mark. Nothing is pending at anybody who would get it twice: Shared and Key_Shared
    /// subscriptions rewind only when nobody is connected.
    pub fn rewind(&mut self) {
        self.reader.rewind(self.cursor.mark());
        self.replay.clear_positions();
        if let Some(retries) = &mut self.retries {
            retries.rewind();
        }
        if let Some(keys) = &mut self.keys {
            keys.waiting.clear();
        }
        self.chunks.clear();
        let retries = self.retries.as_ref();
        let is_moved = |position| retries.is_some_and(|retries| retries.is_moved(position));
        // What is said of a message as a whole counts on, as do the deliveries of its entries.
        let counts = |position| self.replay.count(position) > 0;
        self.parts
            .keep(|position| is_moved(position) || counts(position));
        self.delayed.clear();
        if let Some(filtering) = &mut self.filtering {
            filtering.rewind();
        }
    }

    /// Entries that were read before, and wait for a consumer.
    pub fn replay_entries(&self) -> usize {
        let keys = self.keys.as_ref();
        let by_key = keys.map_or(0, |keys| keys.waiting.len());
        self.replay.len() + self.chunks.parked_count() + by_key
    }

    /// Everything that follows from what just changed: deliveries, records to save.
    pub fn settle(&mut self, view: &View<'_>, turn: &mut Turn<'_>) {
        self.reset_where_due(view, turn);
        self.finish_moves(view, turn);
        self.pump(view, turn);
        self.save_where_due(view, turn);
        self.delete_where_due(turn);
        self.tell_end(view, turn);
    }

    /// A moment it asked for has come (or an earlier one).
    pub fn time_came(&mut self, turn: &mut Turn<'_>) {
        self.begin_active_when_due(turn);
        self.tell_roles_when_due(turn);
        if self.reader.retry_at.is_some_and(|at| at <= turn.now.moment) {
            self.reader.retry_at = None;
        }
        if self.rests_until.is_some_and(|at| at <= turn.now.moment) {
            self.rests_until = None;
        }
        self.delayed.time_came(turn.now.moment);
        self.end_rests(turn.now.moment);
        if let Some(filtering) = &mut self.filtering {
            filtering.time_came();
        }
    }

    /// The next moment at which something is due.
    pub fn next_due(&self) -> Option<Moment> {
        Moment::earliest(&[
            self.active.allowed_at,
            self.active.tells_at,
            self.reader.retry_at,
            self.saving.due_at().filter(|_| !self.is_halted()),
            self.abandoned_at,
            self.rests_until,
            self.delayed.wakes_at,
            self.delayed.reads_again_at(),
            self.retries.as_ref().and_then(|retries| retries.next_due()),
            self.filtering
                .as_ref()
                .and_then(|filtering| filtering.rests_until),
        ])
    }
}
