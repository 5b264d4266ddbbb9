//! Checks that two Key_Shared consumers never hold unacked messages with the same key, unless
//! out-of-order delivery is allowed.

use super::SubscriptionName;
use super::active_consumer::ClientKey;
use crate::violation::Violation;
use hulse_events::{AckId, AckKind, Delivery};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "one consumer for each key";

/// The consumer that holds each key.
#[derive(Debug, Default)]
pub struct KeyOwners {
    subscriptions: BTreeMap<SubscriptionName, SubscriptionKeys>,
}

#[derive(Debug, Default)]
struct SubscriptionKeys {
    entries: BTreeMap<Position, Entry>,
    /// For each key: its owner and the number of unacked entries.
    keys: BTreeMap<Vec<u8>, (ClientKey, usize)>,
}

#[derive(Debug)]
struct Entry {
    client_key: ClientKey,
    key: Vec<u8>,
    /// The uuid of a chunked message.
    uuid: Option<String>,
    /// Unacked batch indexes; `None` means all.
    unacked: Option<AckSet>,
}

impl KeyOwners {
    /// Discards the state of a deleted subscription.
    pub fn on_unsubscribe(&mut self, subscription: &SubscriptionName) {
        self.subscriptions.remove(subscription);
    }

    /// Checks a delivery.
    ///
    /// # Errors
    /// Another consumer has unacked entries with the same key.
    pub fn on_delivery(
        &mut self,
        subscription: &SubscriptionName,
        client_key: ClientKey,
        delivery: &Delivery,
    ) -> Result<(), Violation> {
        let Some((key, uuid)) = key_of(&delivery.entry) else {
            return Ok(());
        };
        let held = match self.subscriptions.get_mut(subscription) {
            Some(held) => held,
            None => self.subscriptions.entry(subscription.clone()).or_default(),
        };
        let (owner, entries) = held.keys.entry(key.clone()).or_insert((client_key, 0));
        if *owner != client_key {
            return Err(Violation::new(
                CHECK,
                format!(
                    "{subscription}: {} was delivered to {client_key:?} while {owner:?} has {entries} \
                     unacked entries with key {:?}",
                    delivery.position,
                    String::from_utf8_lossy(&key)
                ),
            ));
        }
        *entries += 1;
        let unacked = delivery.ack_set.clone();
        let entry = Entry {
            client_key,
            key,
            uuid,
            unacked,
        };
        held.entries.insert(delivery.position, entry);
        Ok(())
    }

    /// Records an ack.
    pub fn on_ack(&mut self, subscription: &SubscriptionName, kind: AckKind, ids: &[AckId]) {
        let Some(held) = self.subscriptions.get_mut(subscription) else {
            return;
        };
        for id in ids {
            if kind == AckKind::Cumulative {
                held.release(|position, _| *position < id.position);
            }
            held.release(|position, entry| *position == id.position && entry.apply_ack(id));
        }
    }

    /// Releases the given entries of a consumer, with the other chunks of their messages. Empty
    /// `positions` releases all its entries.
    pub fn on_redeliver(
        &mut self,
        subscription: &SubscriptionName,
        client_key: ClientKey,
        positions: &[Position],
    ) {
        if let Some(held) = self.subscriptions.get_mut(subscription) {
            let named = positions.iter().filter_map(|at| held.entries.get(at));
            let named = named.filter(|entry| entry.client_key == client_key);
            let messages: Vec<String> = named.filter_map(|entry| entry.uuid.clone()).collect();
            held.release(|position, entry| {
                let is_part = || {
                    entry
                        .uuid
                        .as_ref()
                        .is_some_and(|uuid| messages.contains(uuid))
                };
                let is_named = || positions.contains(position) || is_part();
                entry.client_key == client_key && (positions.is_empty() || is_named())
            });
        }
    }
}

impl SubscriptionKeys {
    fn release(&mut self, mut predicate: impl FnMut(&Position, &mut Entry) -> bool) {
        for (_, entry) in self
            .entries
            .extract_if(.., |position, entry| predicate(position, entry))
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
    fn apply_ack(&mut self, id: &AckId) -> bool {
        let Some(remaining) = &id.remaining else {
            return true;
        };
        let unacked = self.unacked.get_or_insert_with(|| remaining.clone());
        unacked.intersect(remaining);
        unacked.is_empty()
    }
}

/// Returns the sticky key and, for a chunk, its uuid.
fn key_of(entry: &[u8]) -> Option<(Vec<u8>, Option<String>)> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let metadata = peek(headers.metadata).ok()?;
    let uuid = metadata.uuid.map(str::to_owned);
    Some((metadata.sticky_key().into_owned(), uuid))
}
