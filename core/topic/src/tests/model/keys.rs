//! Message keys and Key_Shared invariants in the model.

use super::{LOOK_AHEAD_MAX, Model, due_ms};
use crate::SubscriptionStats;
use bytes::Bytes;
use hulse_events::{Delivery, SubscriptionType};
use hulse_model::Position;
use hulse_model::hash::consistent_sticky_key_hash;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::MessageMetadata;

/// Kept small so that messages often share a key.
const KEYS: u8 = 6;

impl Model {
    /// Adds a key to the entry if the subscription is Key_Shared.
    pub(super) fn with_key(&self, body: Bytes, pick: u8) -> Bytes {
        let headers = EntryHeaders::parse(&body).unwrap();
        if self.kind != SubscriptionType::KeyShared {
            return body;
        }
        let mut metadata = MessageMetadata::decode(headers.metadata).unwrap();
        metadata.partition_key = Some(format!("key {}", pick / 3 % KEYS));
        encode_entry(&metadata, b"keyed")
    }

    /// Checks per-key order (except for delayed messages) and that no other consumer holds a
    /// message with this key.
    pub(super) fn check_key(&self, session: u64, delivery: &Delivery) {
        if self.kind != SubscriptionType::KeyShared {
            return;
        }
        let position = delivery.position;
        let key = key_of(&delivery.entry);
        for (other, body) in &self.fixture.log.entries {
            if key_of(body) != key {
                continue;
            }
            for (holder, state) in &self.consumers {
                assert!(
                    *holder == session || !state.held.contains_key(other),
                    "{position} was delivered to {session} while {holder} has {other} of its key"
                );
            }
            let is_before = *other < position && *other == self.end_of(*other) && due_ms(body) == 0;
            assert!(
                !is_before
                    || self.is_dead_lettered(*other)
                    || !self.is_unacked(*other)
                    || self.consumers[&session].held.contains_key(other),
                "{position} overtook {other} of its key: {:?}",
                self.fixture
                    .topic
                    .why("sub", Some(*other), self.fixture.now())
            );
        }
    }

    /// An unacknowledged entry may only wait for its key's owner, its delivery time, a draining
    /// consumer or the look-ahead limit.
    pub(super) fn check_key_not_stalled(
        &self,
        position: Position,
        body: &[u8],
        subscription: &SubscriptionStats,
        can_receive: &[bool],
    ) {
        let hash = consistent_sticky_key_hash(key_of(body).as_bytes()) as i32;
        let mut owner = None;
        for (consumer, can_receive) in subscription.consumers.iter().zip(can_receive) {
            let mut ranges = consumer.hash_ranges.iter();
            if ranges.any(|(first, last)| (*first..=*last).contains(&hash)) {
                assert_eq!(owner, None, "a key belongs to one consumer");
                owner = Some((consumer.session.0, *can_receive));
            }
        }
        let Some((owner, is_able)) = owner else {
            assert!(subscription.consumers.is_empty(), "a key has no owner");
            return;
        };
        let has_key = |other: &Position| {
            let entry = self.fixture.log.entries.get(other);
            entry.is_some_and(|other| key_of(other) == key_of(body))
        };
        let drains = self
            .consumers
            .iter()
            .any(|(session, state)| *session != owner && state.held.keys().any(has_key));
        let held = self
            .consumers
            .values()
            .any(|state| state.held.contains_key(&position));
        let is_due = due_ms(body) <= self.fixture.now().wall.0;
        let is_full = subscription.replay_entries >= LOOK_AHEAD_MAX;
        assert!(
            held || !is_able || !is_due || drains || is_full,
            "{position} waits though the consumer of its key has permits"
        );
    }
}

fn key_of(body: &[u8]) -> String {
    let headers = EntryHeaders::parse(body).unwrap();
    let metadata = peek(headers.metadata).unwrap();
    String::from_utf8_lossy(metadata.partition_key.unwrap_or_default()).into_owned()
}
