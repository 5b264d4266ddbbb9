//! Tells the application's ack of a chunked message from a library that has given the message up.
//!
//! Expectation: libraries give up a message that stays incomplete for a minute, and acknowledge the
//! chunks that they have. Java and C++ also acknowledge the rest when it arrives. The application
//! sees nothing of that, so the message must come again.

use super::checksums::ATTEMPTS_MAX;
use super::consumer::Consumer;
use super::{Dispatcher, TopicView};
use crate::context::ClientKey;
use hulse_events::AckId;
use hulse_model::{Instant, Now, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// No library gives a message up sooner after its first chunk, unless it is told to.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);

/// Twice the time for which Java groups acks by default.
const OLD_ACKS_WAIT: Duration = Duration::from_millis(200);

/// Until when a message must wait for the acks that a library has kept over a reconnect. Java may have
/// given it up meanwhile, and drops the same chunks again until it has sent their acks.
pub(super) fn old_acks_due(consumer: &Consumer, chunk: &[u8], now: Now) -> Option<Instant> {
    let due = consumer.connected_at.after(OLD_ACKS_WAIT);
    if !consumer.chunk_habits.drops_acked_ids || due <= now.instant {
        return None;
    }
    let metadata = peek(EntryHeaders::parse(chunk).ok()?.metadata).ok()?;
    let age = Duration::from_millis(now.wall.0.saturating_sub(metadata.publish_time_ms));
    (age >= GIVEN_UP_AFTER).then_some(due)
}

/// Which chunks of a message one ACK names.
#[derive(Clone, Copy, Default)]
struct NamedChunks {
    has_first: bool,
    has_last: bool,
}

/// The chunked messages of an ACK, by their last chunks.
fn named_chunks(ids: &[AckId], view: &TopicView<'_>) -> BTreeMap<Position, NamedChunks> {
    let mut messages = BTreeMap::<Position, NamedChunks>::new();
    for id in ids {
        let Some(message) = view.message(id.position) else {
            continue;
        };
        let named = messages.entry(message.last()).or_default();
        let is_last = id.position == message.last();
        // A consumer that has got all chunks under the last id names that id once for each.
        named.has_first |= id.position == message.first() || is_last && named.has_last;
        named.has_last |= is_last;
    }
    messages
}

impl Dispatcher {
    /// Returns the last chunks whose messages this individual ACK must not take, and has those sent again.
    pub(super) fn keep_unseen_messages(
        &mut self,
        sender: ClientKey,
        ids: &[AckId],
        view: &TopicView<'_>,
        now: Instant,
    ) -> BTreeSet<Position> {
        let mut unseen = BTreeSet::new();
        if view.chunks.is_some() && !self.is_replicator() {
            for (last, named) in named_chunks(ids, view) {
                if self.keep_if_unseen(sender, last, named, view, now) {
                    unseen.insert(last);
                }
            }
        }
        unseen
    }

    fn keep_if_unseen(
        &mut self,
        sender: ClientKey,
        last: Position,
        named: NamedChunks,
        view: &TopicView<'_>,
        now: Instant,
    ) -> bool {
        let Some(consumer) = self.consumers.find(sender) else {
            return false;
        };
        let (identity, habits) = (consumer.identity, consumer.chunk_habits);
        let must_name_all =
            habits.acks_all_chunks_at_once && self.uses_last_id(consumer, last, view);
        if let Some(begun) = self.begun_mut(sender, last)
            && !habits.acks_each_chunk
            && now.since(begun.attempt().began_at) >= GIVEN_UP_AFTER
        {
            begun.start_again(now);
            return true;
        }
        if named.has_first && named.has_last {
            return false;
        }
        // Otherwise the ack is for an earlier connection's copy, and a new one is still to come.
        let is_sent =
            self.is_at_consumer(sender, last, view) && self.receiver_of(last) != Some(sender);
        if !named.has_last {
            if is_sent && named.has_first && habits.acks_all_chunks_at_once {
                // The rest is on its way. Java would drop a new copy that came before its ack.
                self.damaged.add(last, identity);
            }
            return true;
        }
        if must_name_all {
            if is_sent && self.damaged.add(last, identity) < ATTEMPTS_MAX {
                self.send_again(sender, last, view);
            }
            return true;
        }
        let is_distrusted = self.damaged.distrusts_ack(last, identity);
        if is_distrusted {
            self.send_again(sender, last, view);
        }
        is_distrusted
    }
}
