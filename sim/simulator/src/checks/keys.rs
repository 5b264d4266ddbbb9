//! Messages of one key are never unacknowledged at two consumers of a Key_Shared subscription, unless it does without order.

use super::SubscriptionName;
use super::active::Seat;
use crate::violation::Violation;
use hulse_events::{AckId, AckKind, Delivery};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "one consumer for each key";

/// Who has which keys.
#[derive(Debug, Default)]
pub struct HeldKeys {
    subscriptions: BTreeMap<SubscriptionName, Held>,
}

#[derive(Debug, Default)]
struct Held {
    entries: BTreeMap<Position, Entry>,
    /// By key: who has it, and how many entries of it.
    keys: BTreeMap<Vec<u8>, (Seat, usize)>,
}

#[derive(Debug)]
struct Entry {
    seat: Seat,
    key: Vec<u8>,
    /// Of a chunk: what it shares with the others of its message.
    uuid: Option<String>,
    /// What is left of a batch; `None`: all.
    left: Option<AckSet>,
}

impl HeldKeys {
    /// The subscription is gone: nobody holds anything of it.
    pub fn ended(&mut self, subscription: &SubscriptionName) {
        self.subscriptions.remove(subscription);
    }

    /// An entry is on its way to a consumer.
    ///
    /// # Errors
    /// Another one has something of its key.
    pub fn delivered(
        &mut self,
        subscription: &SubscriptionName,
        seat: Seat,
        delivery: &Delivery,
    ) -> Result<(), Violation> {
        let Some((key, uuid)) = key_of(&delivery.entry) else {
            return Ok(());
        };
        let held = match self.subscriptions.get_mut(subscription) {
            Some(held) => held,
            None => self.subscriptions.entry(subscription.clone()).or_default(),
        };
        let (holder, entries) = held.keys.entry(key.clone()).or_insert((seat, 0));
        if *holder != seat {
            return Err(Violation::new(
                CHECK,
                format!(
                    "{subscription}: {} goes to {seat:?} while {holder:?} has {entries} entries of its key {:?}",
                    delivery.position,
                    String::from_utf8_lossy(&key)
                ),
            ));
        }
        *entries += 1;
        let left = delivery.ack_set.clone();
        let entry = Entry {
            seat,
            key,
            uuid,
            left,
        };
        held.entries.insert(delivery.position, entry);
        Ok(())
    }

    /// An ack goes in.
    pub fn acked(&mut self, subscription: &SubscriptionName, kind: AckKind, ids: &[AckId]) {
        let Some(held) = self.subscriptions.get_mut(subscription) else {
            return;
        };
        for id in ids {
            if kind == AckKind::Cumulative {
                held.release(|position, _| *position < id.position);
            }
            held.release(|position, entry| *position == id.position && entry.is_done(id));
        }
    }

    /// A consumer gives these back, with all chunks that it has of their messages, or everything if none is named.
    pub fn given_back(
        &mut self,
        subscription: &SubscriptionName,
        seat: Seat,
        positions: &[Position],
    ) {
        if let Some(held) = self.subscriptions.get_mut(subscription) {
            let named = positions.iter().filter_map(|at| held.entries.get(at));
            let named = named.filter(|entry| entry.seat == seat);
            let messages: Vec<String> = named.filter_map(|entry| entry.uuid.clone()).collect();
            held.release(|position, entry| {
                let is_part = || {
                    entry
                        .uuid
                        .as_ref()
                        .is_some_and(|uuid| messages.contains(uuid))
                };
                let is_named = || positions.contains(position) || is_part();
                entry.seat == seat && (positions.is_empty() || is_named())
            });
        }
    }
}

impl Held {
    fn release(&mut self, mut which: impl FnMut(&Position, &mut Entry) -> bool) {
        for (_, entry) in self
            .entries
            .extract_if(.., |position, entry| which(position, entry))
        {
            if let Some((_, entries)) = self.keys.get_mut(&entry.key) {
                *entries -= 1;
                if *entries == 0 {
                    self.keys.remove(&entry.key);
                }
            }
        }
    }
}

impl Entry {
    fn is_done(&mut self, id: &AckId) -> bool {
        let Some(remaining) = &id.remaining else {
            return true;
        };
        let left = self.left.get_or_insert_with(|| remaining.clone());
        left.intersect(remaining);
        left.is_empty()
    }
}

/// And the uuid, if it is a chunk.
fn key_of(entry: &[u8]) -> Option<(Vec<u8>, Option<String>)> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let metadata = peek(headers.metadata).ok()?;
    let uuid = metadata.uuid.map(str::to_owned);
    Some((metadata.sticky_key().into_owned(), uuid))
}
