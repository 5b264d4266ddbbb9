//! How long the index waits for the rest of a message.

use super::{ChunkIndex, Host, Producer, RETRY_AFTER};
use crate::chunk::{Chunk, Sender, as_relayed};
use crate::message::{ChunkedMessage, State};
use crate::messages::Key;
use hulse_model::Instant;
use std::collections::BTreeSet;

/// Beyond this many incomplete messages, the one that is closest to its timeout is given up.
const INCOMPLETE_MAX: usize = 2_000;

/// After its producer has closed, a message gets this fraction of the timeout.
const CLOSED_DIVISOR: u32 = 10;

/// How long an incomplete message is waited for.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// `None` for a relayed message until its source has moved on.
    until: Option<Instant>,
    producer: Option<Producer>,
    /// The publish time of the first entry that its relay sent after its latest chunk.
    followed_at_ms: Option<u64>,
}

impl ChunkIndex {
    /// Call for every published entry. A relay sends in order, so a message that its source has left
    /// far behind will not be continued. Its timeout starts only then, because the relay may be away.
    pub fn on_published(&mut self, entry: &[u8], host: &impl Host) {
        let Some((sender, time_ms)) = self.has_relayed.then(|| as_relayed(entry)).flatten() else {
            return;
        };
        let distance_ms = u64::try_from(2 * host.timeout().as_millis()).unwrap_or(u64::MAX);
        for (key, waiting) in &mut self.incomplete {
            if let Some(message) = self.messages.get(*key).filter(|it| it.sender == sender) {
                let since_ms = *waiting
                    .followed_at_ms
                    .get_or_insert(time_ms.max(message.published_ms));
                if time_ms > since_ms.saturating_add(distance_ms) {
                    waiting
                        .until
                        .get_or_insert(host.time().instant.after(host.timeout()));
                }
            }
        }
        self.refresh();
    }

    /// Call when a producer is removed. One that its client has closed is unlikely to return.
    pub fn on_producer_removed(&mut self, producer: Producer, is_closed: bool, host: &impl Host) {
        let now = host.time().instant;
        for (key, waiting) in self
            .incomplete
            .iter_mut()
            .filter(|(_, it)| it.producer == Some(producer))
        {
            match self.messages.get(*key).map(|it| it.sender) {
                Some(Sender::Broker) => waiting.until = Some(now),
                Some(Sender::Client) if is_closed => {
                    waiting.until = waiting
                        .until
                        .min(Some(now.after(host.timeout() / CLOSED_DIVISOR)));
                }
                _ => {}
            }
        }
        self.refresh();
    }

    /// Call while the topic takes no more entries.
    pub fn on_terminated(&mut self, host: &impl Host) {
        if self.has_relayed {
            self.incomplete
                .values_mut()
                .for_each(|it| _ = it.until.get_or_insert(host.time().instant));
            self.refresh();
        }
    }

    pub(super) fn wait_for(
        &mut self,
        key: Key,
        sender: Sender,
        producer: Option<Producer>,
        host: &impl Host,
    ) {
        let now = host.time().instant;
        let until = match sender {
            Sender::Relay(_) => None,
            Sender::Broker if producer.is_none() => Some(now),
            Sender::Client | Sender::Broker => Some(now.after(host.timeout())),
        };
        self.incomplete.insert(
            key,
            Waiting {
                until,
                producer,
                followed_at_ms: None,
            },
        );
    }

    pub(super) fn complete(&mut self, key: Key) {
        self.incomplete.remove(&key);
        self.messages.set_state(key, State::Complete);
    }

    /// A message with a `pending` chunk stays, because its producer may be about to get the last receipt.
    pub(super) fn give_up_overdue<'a>(
        &mut self,
        pending: impl Iterator<Item = &'a Chunk>,
        now: Instant,
    ) {
        let surplus = self.incomplete.len().saturating_sub(INCOMPLETE_MAX);
        if surplus == 0 && self.timeout_at.is_none_or(|at| at > now) {
            return;
        }
        let busy = BTreeSet::from_iter(pending.map(|chunk| chunk.name));
        let mut all = Vec::from_iter(
            self.incomplete
                .iter()
                .map(|(key, it)| (it.until.unwrap_or(Instant(u64::MAX)), *key)),
        );
        all.sort_unstable();
        all.truncate(all.partition_point(|(at, _)| *at <= now).max(surplus));
        for (_, key) in all {
            match self.incomplete.get_mut(&key) {
                Some(waiting) if busy.contains(&key.0) => {
                    waiting.until = Some(now.after(RETRY_AFTER))
                }
                _ => self.give_up(key),
            }
        }
        self.refresh();
    }

    pub(super) fn give_up(&mut self, key: Key) {
        match self.messages.get(key).map(|it| it.state) {
            Some(State::Open) => self.abandon(key),
            Some(State::PartlyRead) => self.messages.set_state(key, State::Fragment),
            _ => {}
        }
        self.incomplete.remove(&key);
    }

    /// No cursor may pass the message before this is stored, or a load would accept its last chunk.
    pub(super) fn abandon(&mut self, key: Key) {
        self.incomplete.remove(&key);
        self.messages.set_state(key, State::Abandoning);
        self.abandoning.0.push(key);
        self.checkpoint.request_reset();
    }

    pub(super) fn refresh(&mut self) {
        let keys = self.incomplete.keys();
        let incomplete = keys.filter_map(|key| self.messages.get(*key));
        let is_relayed = |it: &ChunkedMessage| matches!(it.sender, Sender::Relay(_));
        self.has_relayed = incomplete.clone().any(is_relayed);
        let open = incomplete.filter(|it| it.state == State::Open);
        // Consumers would get the chunks of one that is being abandoned, but must not wait for a store.
        let abandoning = self
            .abandoning
            .0
            .iter()
            .filter(|_| !self.checkpoint.writer().has_failed());
        let open = open.chain(abandoning.filter_map(|key| self.messages.get(*key)));
        self.open_copy = open
            .filter(|it| it.sender == Sender::Broker)
            .map(ChunkedMessage::first)
            .min();
        self.timeout_at = self.incomplete.values().filter_map(|it| it.until).min();
    }
}
