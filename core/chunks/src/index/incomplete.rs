//! How long the index waits for the rest of a message.

use super::{ChunkIndex, Host, RETRY_AFTER};
use crate::chunk::{Chunk, Sender, as_relayed};
use crate::message::State;
use crate::messages::Key;
use crate::waits::{Producer, Until};
use hulse_model::Instant;
use std::collections::BTreeSet;

/// Beyond this many incomplete messages, the one that is closest to its timeout is given up.
const INCOMPLETE_MAX: usize = 2_000;

/// After its producer has closed, a message gets this fraction of the timeout.
const CLOSED_DIVISOR: u32 = 10;

/// A message that a link has had to start again gets this many timeouts while that link is connected.
/// Otherwise it would never cross a link that needs longer than the timeout for one chunk.
const RESTARTED_FACTOR: u32 = 1_000;

impl ChunkIndex {
    /// Call for every entry that another site sends. A relay sends in order, so a message that its source
    /// has left far behind will not be continued. Its timeout starts only then, because the relay may be away.
    pub fn on_relayed(&mut self, entry: &[u8], host: &impl Host) {
        if self.incomplete.without_timeout().is_none() {
            return;
        }
        let Some((source, time_ms)) = as_relayed(entry) else {
            return;
        };
        let distance_ms = u64::try_from(2 * host.timeout().as_millis()).unwrap_or(u64::MAX);
        for (until, key) in self.incomplete.passed_by(source, time_ms) {
            let next = if let Until::SourceMovesOn { after_ms: None, .. } = until {
                let own_ms = self
                    .messages
                    .get(key)
                    .map_or(0, |message| message.published_ms);
                let after_ms = Some(time_ms.max(own_ms).saturating_add(distance_ms));
                Until::SourceMovesOn { source, after_ms }
            } else {
                Until::Time(host.time().instant.after(host.timeout()))
            };
            self.incomplete.set(key, next);
        }
    }

    /// Call when a producer is removed. One that its client has closed is unlikely to return.
    pub fn on_producer_removed(&mut self, producer: Producer, is_closed: bool, host: &impl Host) {
        let divisor = if is_closed { CLOSED_DIVISOR } else { 1 };
        self.incomplete.shorten(
            producer,
            host.time().instant.after(host.timeout() / divisor),
        );
    }

    /// Call while the topic takes no more entries.
    pub fn on_terminated(&mut self, host: &impl Host) {
        while let Some(key) = self.incomplete.without_timeout() {
            self.incomplete.set(key, Until::Time(host.time().instant));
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
            Sender::Relay(source) => Until::SourceMovesOn {
                source,
                after_ms: None,
            },
            Sender::Link if producer.is_some() && self.is_restarted(key) => {
                Until::Time(now.after(host.timeout().saturating_mul(RESTARTED_FACTOR)))
            }
            Sender::Link | Sender::Client => Until::Time(now.after(host.timeout())),
        };
        self.incomplete.insert(key, until, producer);
    }

    fn is_restarted(&self, (name, first): Key) -> bool {
        self.messages
            .latest(name, first)
            .is_some_and(|(_, earlier)| {
                matches!(earlier.state, State::Abandoning | State::Abandoned)
            })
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
        if surplus == 0 && self.incomplete.next_timeout().is_none_or(|at| at > now) {
            return;
        }
        let busy = BTreeSet::from_iter(pending.map(|chunk| chunk.name));
        let mut overdue = Vec::new();
        for (until, key) in self.incomplete.in_order() {
            if overdue.len() >= surplus && until > Until::Time(now) {
                break;
            }
            overdue.push((until, key));
        }
        for (until, key @ (name, _)) in overdue {
            if busy.contains(&name) {
                self.incomplete
                    .set(key, until.max(Until::Time(now.after(RETRY_AFTER))));
            } else {
                self.give_up(key);
            }
        }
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
}
