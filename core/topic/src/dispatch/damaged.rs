//! The unacknowledged messages that a library has dropped unseen, because they were damaged on their way
//! or arrived too slowly to be joined.
//!
//! That consumer's cumulative acks must leave them, also after a load or a seek, over which it may keep
//! later messages. So the cursor has a property `hulse.damaged.LEDGER.ENTRY.CONSUMER` for each.

use super::consumer::Identity;
use hulse_chunks::ChunkedMessage;
use hulse_cursor::Cursor;
use hulse_events::CursorProperty;
use hulse_events::transactions::TxnId;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this many, only the latest one is remembered, and only in memory.
const MESSAGES_MAX: usize = 1000;

const PREFIX: &str = CursorProperty::Damaged.key();

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    position: Position,
    consumer: Identity,
}

impl Key {
    fn property(&self) -> String {
        let Position { ledger, entry } = self.position;
        format!("{PREFIX}{ledger}.{entry}.{}", self.consumer.0)
    }

    fn parse(property: &str) -> Option<Key> {
        let mut numbers = property.strip_prefix(PREFIX)?.split('.');
        let mut next = || numbers.next()?.parse().ok();
        Some(Key {
            position: Position::new(next()?, next()?),
            consumer: Identity(next()?),
        })
    }
}

#[derive(Debug, Default)]
struct Damage {
    attempts: u32,
    /// Expectation: without an earlier chunk, Java acknowledges the last one unseen if that is old.
    distrusts_next_ack: bool,
    /// A cumulative ack of this open transaction shows that the application has got an intact copy.
    named_in: Option<TxnId>,
    /// It was added beyond [`MESSAGES_MAX`], so the next such message takes its place.
    is_beyond_limit: bool,
}

/// The result of [`Damaged::add`].
pub(super) struct Added {
    /// How often the consumer has dropped the message.
    pub attempts: u32,
    /// The message will be forgotten, so it does not protect itself from the consumer's cumulative acks.
    pub is_beyond_limit: bool,
}

#[derive(Debug)]
pub(super) struct Damaged {
    messages: BTreeMap<Key, Damage>,
    /// The cursor's properties are outdated.
    has_changed: bool,
}

impl Damaged {
    pub fn load(cursor: &Cursor) -> Damaged {
        let keys = cursor
            .properties()
            .keys()
            .filter_map(|property| Key::parse(property));
        Damaged {
            messages: keys.map(|key| (key, Damage::default())).collect(),
            has_changed: false,
        }
    }

    /// Brings the cursor's properties up to date. Only a subscription with cumulative acks needs them.
    pub fn store(&mut self, cursor: &mut Cursor, has_cumulative_acks: bool) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        let mut wanted = BTreeSet::new();
        for (key, damage) in &self.messages {
            if has_cumulative_acks && damage.named_in.is_none() && !damage.is_beyond_limit {
                wanted.insert(*key);
            }
        }
        for stored in Damaged::load(cursor).messages.keys() {
            if !wanted.remove(stored) {
                cursor.set_property(&stored.property(), None);
            }
        }
        for key in wanted {
            cursor.set_property(&key.property(), Some(1));
        }
    }

    /// Notes that a consumer has dropped a message.
    pub fn add(&mut self, position: Position, consumer: Identity) -> Added {
        let key = Key { position, consumer };
        let mut damage = match self.messages.remove(&key) {
            Some(known) => known,
            None => {
                self.messages.retain(|_, damage| !damage.is_beyond_limit);
                Damage {
                    is_beyond_limit: self.messages.len() >= MESSAGES_MAX,
                    ..Damage::default()
                }
            }
        };
        damage.attempts = damage.attempts.saturating_add(1);
        damage.distrusts_next_ack = false;
        damage.named_in = None;
        let added = Added {
            attempts: damage.attempts,
            is_beyond_limit: damage.is_beyond_limit,
        };
        self.messages.insert(key, damage);
        self.has_changed = true;
        added
    }

    fn remove_if(&mut self, is_over: impl Fn(&Key, &Damage) -> bool) {
        let count = self.messages.len();
        self.messages.retain(|key, damage| !is_over(key, damage));
        self.has_changed |= self.messages.len() < count;
    }

    pub fn remove_acked(&mut self, is_acked: impl Fn(Position) -> bool) {
        self.remove_if(|key, _| is_acked(key.position));
    }

    pub fn remove_consumer(&mut self, consumer: Identity) {
        self.remove_if(|key, _| key.consumer == consumer);
    }

    /// Whether there is nothing to remove or to store.
    pub fn is_idle(&self) -> bool {
        self.messages.is_empty() && !self.has_changed
    }

    /// Call when the last chunk of a message is sent. Returns whether any chunk has been damaged. A consumer
    /// that gets the order of the log can report that before the last one is stored.
    pub fn on_last_chunk(&mut self, message: &ChunkedMessage, consumer: Identity) -> bool {
        let mut latest = None;
        for &position in message.chunks() {
            latest = self.messages.remove(&Key { position, consumer }).or(latest);
        }
        let Some(damage) = latest else {
            return false;
        };
        let position = message.last();
        self.messages.insert(Key { position, consumer }, damage);
        self.has_changed = true;
        true
    }

    /// A transaction holds a cumulative ack that names this whole entry, or covered it before it was dropped.
    pub fn on_named(&mut self, position: Position, consumer: Identity, transaction: TxnId) {
        if let Some(damage) = self.messages.get_mut(&Key { position, consumer }) {
            damage.named_in = Some(transaction);
            self.has_changed = true;
        }
    }

    /// A commit applies only its last cumulative ack, which must take what the earlier ones have named.
    pub fn on_ended(&mut self, transaction: TxnId, is_committed: bool) {
        if is_committed {
            return self.remove_if(|_, damage| damage.named_in == Some(transaction));
        }
        for damage in self.messages.values_mut() {
            self.has_changed |= damage.named_in.take_if(|id| *id == transaction).is_some();
        }
    }

    pub fn distrust_next_ack(&mut self, position: Position, consumer: Identity) {
        if let Some(damage) = self.messages.get_mut(&Key { position, consumer }) {
            damage.distrusts_next_ack = true;
        }
    }

    /// Returns true once for a chunked message whose next ack may not be the application's.
    pub fn distrusts_ack(&mut self, position: Position, consumer: Identity) -> bool {
        let damage = self.messages.get_mut(&Key { position, consumer });
        damage.is_some_and(|damage| std::mem::take(&mut damage.distrusts_next_ack))
    }

    /// Whether any consumer has dropped this message.
    pub fn contains(&self, position: Position) -> bool {
        let first = Key {
            position,
            consumer: Identity(i64::MIN),
        };
        !self.messages.is_empty()
            && self
                .messages
                .range(first..)
                .next()
                .is_some_and(|(key, _)| key.position == position)
    }

    /// The messages before `end` that this consumer has dropped, or any consumer.
    pub fn before(
        &self,
        end: Position,
        consumer: Option<Identity>,
    ) -> impl Iterator<Item = Position> {
        let earlier = self
            .messages
            .keys()
            .take_while(move |key| key.position < end);
        earlier
            .filter(move |key| consumer.is_none_or(|consumer| key.consumer == consumer))
            .map(|key| key.position)
    }
}
