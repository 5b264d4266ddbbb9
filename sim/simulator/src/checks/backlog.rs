//! What a subscription has to get and who holds what, from what passed the door. Of entries whose receipts never came, and of
//! those that were there before a seek, nothing is known: nobody is blamed for them.

use super::SubscriptionName;
use super::active::Seat;
use super::entries::Entry;
use hulse_events::{AckId, AckKind, Delivery, Rate, SubscriptionType};
use hulse_model::{AckSet, Moment, Position};
use std::collections::BTreeMap;

/// One subscription, over all lives of the house.
#[derive(Debug)]
pub struct Backlog {
    /// Whose.
    pub name: SubscriptionName,
    /// How it is shared.
    pub kind: SubscriptionType,
    /// What it does with messages that are given back, or wants of all that there are.
    pub habits: Habits,
    /// Somebody was told that it is there: what is stored from now on is for it.
    pub exists: bool,
    /// Nothing is kept under its name yet, or any more, and that is certain.
    is_new: bool,
    /// Another one had its name before.
    pub is_successor: bool,
    /// It does not want what was there before it.
    pub begins_late: bool,
    /// Somebody waits for its end, and nobody gets anything meanwhile.
    pub is_ending: bool,
    /// It is on its way elsewhere.
    pub is_moving: bool,
    /// Stored, not acknowledged, and with nobody.
    pub waiting: BTreeMap<Position, Waiting>,
    /// So many more may be there.
    pub unknown: usize,
    /// Nor is anything said here of entries that came in another order.
    pub misses_some: bool,
    /// Somebody had its old entries read since the house was opened, or none are old.
    pub is_counted: bool,
    /// With a consumer that has not acknowledged it.
    pub held: BTreeMap<Position, Held>,
    /// Consumers are here.
    pub has_visitors: bool,
    /// When a consumer last came or left.
    pub changed_at: Moment,
    /// Who was given something of which key since then: it has the others, too.
    pub keys: BTreeMap<u64, Seat>,
    /// Perhaps somebody holds what is older than the crew, or chunks, and keeps the keys of that.
    may_hand_over: bool,
    /// The only one who gets anything, where all goes to one.
    pub active: Option<Seat>,
    /// When what it was sent is paid off, where a rate limits it.
    pub paid_off_at: Moment,
}

/// What a subscription wants besides getting everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Habits {
    /// It leaves some messages out.
    pub filters: bool,
    /// Messages that are given back rest, or go elsewhere.
    pub retries: bool,
    /// Messages of a key may overtake each other.
    pub out_of_order: bool,
}

/// An entry that nobody has.
#[derive(Clone, Debug)]
pub struct Waiting {
    /// What it says of itself.
    pub entry: Entry,
    /// Messages that are not acknowledged; `None`: all.
    left: Option<AckSet>,
    /// Nobody knows whether that was saved.
    may_be_whole: bool,
    /// Somebody had it.
    pub comes_again: bool,
}

/// An entry that a consumer has.
#[derive(Clone, Debug)]
pub struct Held {
    /// Who.
    pub seat: Seat,
    /// Since before a consumer last came or left, or with such a one of its key.
    pub is_older: bool,
    /// What it says of itself.
    pub entry: Entry,
    left: Option<AckSet>,
}

impl Waiting {
    /// Messages that are not acknowledged, at least and at most.
    #[must_use]
    pub fn messages(&self) -> (u64, u64) {
        let left = count_left(&self.entry, self.left.as_ref());
        let whole = u64::from(self.entry.messages);
        (left, if self.may_be_whole { whole } else { left })
    }
}

impl Held {
    /// Messages that were delivered and are not acknowledged.
    #[must_use]
    pub fn messages(&self) -> u64 {
        count_left(&self.entry, self.left.as_ref())
    }
}

fn count_left(entry: &Entry, left: Option<&AckSet>) -> u64 {
    let all = entry.messages;
    let left = left.map(|left| (0..all).filter(|index| left.contains(*index)).count() as u64);
    left.unwrap_or(u64::from(all))
}

impl Backlog {
    /// Of a subscription that somebody asks for, with so many entries already there.
    #[must_use]
    pub fn new(
        name: SubscriptionName,
        kind: SubscriptionType,
        habits: Habits,
        unknown: usize,
    ) -> Backlog {
        Backlog {
            name,
            kind,
            habits,
            exists: false,
            is_new: true,
            is_successor: false,
            begins_late: false,
            is_ending: false,
            is_moving: false,
            waiting: BTreeMap::new(),
            unknown,
            misses_some: false,
            is_counted: true,
            held: BTreeMap::new(),
            has_visitors: false,
            changed_at: Moment(0),
            keys: BTreeMap::new(),
            may_hand_over: false,
            active: None,
            paid_off_at: Moment(0),
        }
    }

    /// Whether one consumer gets everything.
    #[must_use]
    pub fn is_single(&self) -> bool {
        use SubscriptionType::{Exclusive, Failover};
        matches!(self.kind, Exclusive | Failover)
    }

    /// The receipt for an entry goes out.
    pub fn stored(&mut self, position: Position, entry: Entry) {
        let is_free = !self.is_moving && !self.held.contains_key(&position);
        if self.exists && is_free && self.surely_wants(&entry) {
            self.waits_for(position, entry);
        } else {
            self.unknown += 1;
        }
    }

    /// Of a few messages perhaps none is wanted.
    fn surely_wants(&self, entry: &Entry) -> bool {
        !self.habits.filters || entry.messages >= 3
    }

    /// It has to get an entry of which it had nothing.
    pub fn waits_for(&mut self, position: Position, entry: Entry) {
        if self.surely_wants(&entry) {
            let waiting = Waiting {
                entry,
                left: None,
                may_be_whole: false,
                comes_again: false,
            };
            self.waiting.insert(position, waiting);
        }
    }

    /// Whether it is told now to be there, for the first time, and has to get all that is there already.
    #[must_use]
    pub fn begins_now(&self) -> bool {
        self.is_new && !self.exists && !self.begins_late
    }

    /// Entries that it has not acknowledged, as far as known.
    pub fn needs(&self) -> impl Iterator<Item = (Position, Entry)> {
        let waiting = self.waiting.iter().map(|(at, one)| (*at, one.entry));
        waiting.chain(self.held.iter().map(|(at, one)| (*at, one.entry)))
    }

    /// It is gone, with so many entries in the log. If that is not certain, it may also go on as it was.
    pub fn ended(&mut self, there: usize, is_certain: bool) {
        *self = Backlog {
            is_new: is_certain,
            is_successor: true,
            is_ending: self.is_ending,
            begins_late: self.begins_late,
            is_counted: false,
            ..Backlog::new(self.name.clone(), self.kind, self.habits, there)
        };
    }

    /// An entry is on its way to a consumer. Answers what it says of itself.
    pub fn delivered(&mut self, seat: Seat, delivery: &Delivery) -> Entry {
        let known = self.waiting.remove(&delivery.position);
        if known.is_none() && !self.held.contains_key(&delivery.position) {
            self.unknown = self.unknown.saturating_sub(1);
        }
        let entry = known.map_or_else(|| Entry::read(&delivery.entry), |known| known.entry);
        let key = entry.key.filter(|_| !entry.is_chunk);
        if let Some(key) = key.filter(|_| self.kind == SubscriptionType::KeyShared) {
            match self.hands_over() {
                // It may be somebody else's as soon as that is acknowledged.
                true => self.keys.remove(&key),
                false => self.keys.insert(key, seat),
            };
        }
        self.may_hand_over |= entry.is_chunk;
        let held = Held {
            seat,
            is_older: self.stays_with(seat, &entry),
            entry,
            left: delivery.ack_set.clone(),
        };
        self.held.insert(delivery.position, held);
        entry
    }

    /// Whether a key may be another consumer's, and goes to this one as long as that has a chunked message of it half. What
    /// came so keeps the key there when no chunk does any more.
    fn stays_with(&self, seat: Seat, entry: &Entry) -> bool {
        let of_key = |held: &&Held| held.seat == seat && held.entry.key == entry.key;
        let has = |is: fn(&Held) -> bool| self.held.values().filter(of_key).any(is);
        self.kind == SubscriptionType::KeyShared
            && self.may_hand_over
            && has(|held| held.is_older)
            && has(|held| held.entry.is_chunk)
    }

    fn hands_over(&mut self) -> bool {
        if self.may_hand_over {
            let mut held = self.held.values();
            self.may_hand_over = held.any(|held| held.is_older || held.entry.is_chunk);
        }
        self.may_hand_over
    }

    /// So many messages went out. After a rest a period's worth may go at once.
    pub fn pays(&mut self, messages: u32, rate: Rate, now: Moment) {
        let rested_since = now.0.saturating_sub(rate.period.as_nanos() as u64);
        let cost = rate.period * messages / u32::try_from(rate.messages).unwrap_or(u32::MAX);
        self.paid_off_at = self.paid_off_at.max(Moment(rested_since)).after(cost);
    }

    /// An ack goes in.
    pub fn acked(&mut self, kind: AckKind, ids: &[AckId]) {
        for id in ids {
            if kind == AckKind::Cumulative {
                self.waiting = self.waiting.split_off(&id.position);
                self.held = self.held.split_off(&id.position);
            }
            let held = self.held.get_mut(&id.position).map(|held| &mut held.left);
            let waiting = self.waiting.get_mut(&id.position);
            let left = held.or(waiting.map(|waiting| &mut waiting.left));
            if left.is_some_and(|left| is_done(left, id)) {
                self.held.remove(&id.position);
                self.waiting.remove(&id.position);
            }
        }
    }

    /// A consumer became the active one, and begins after what is acknowledged.
    pub fn activated(&mut self, seat: Seat) {
        self.active = Some(seat);
        self.given_back(|_, _| true);
    }

    /// A consumer came, or left.
    pub fn crew_changed(&mut self, now: Moment) {
        self.changed_at = now;
        self.keys.clear();
        self.may_hand_over = true;
        for held in self.held.values_mut() {
            held.is_older = true;
        }
    }

    /// What these hold is with nobody now.
    pub fn given_back(&mut self, mut which: impl FnMut(&Position, &Held) -> bool) {
        let given_back = self
            .held
            .extract_if(.., |position, held| which(position, held));
        for (position, Held { entry, left, .. }) in given_back {
            let waiting = Waiting {
                entry,
                left,
                may_be_whole: false,
                comes_again: true,
            };
            self.waiting.insert(position, waiting);
        }
    }

    /// It goes elsewhere: nobody knows what is acknowledged there.
    pub fn moves(&mut self) {
        self.is_moving = true;
        self.waiting.clear();
        self.held.clear();
    }

    /// It is there, or stayed where it was.
    pub fn moved(&mut self) {
        self.moves();
        self.is_moving = false;
    }

    /// Whoever was here is gone. What was not acknowledged comes again; of what was given back some may have gone elsewhere,
    /// with the other chunks of the same message. And any of those that are `there` may come whose acks were not saved.
    pub fn house_died(&mut self, there: usize) {
        self.unknown = there;
        self.is_counted = false;
        self.given_back(|_, _| true);
        if self.habits.retries {
            let has_gone = |one: &Waiting| one.comes_again || one.entry.is_chunk;
            self.waiting.retain(|_, waiting| !has_gone(waiting));
        }
        for waiting in self.waiting.values_mut() {
            waiting.comes_again = false;
            waiting.may_be_whole |= waiting.left.is_some();
        }
        self.crew_changed(Moment(0));
        self.is_moving = false;
        self.has_visitors = false;
        self.active = None;
        self.paid_off_at = Moment(0);
    }
}

fn is_done(left: &mut Option<AckSet>, id: &AckId) -> bool {
    let Some(remaining) = &id.remaining else {
        return true;
    };
    let left = left.get_or_insert_with(|| remaining.clone());
    left.intersect(remaining);
    left.is_empty()
}
