//! The permit balance of one consumer.
//!
//! A client grants its window, and returns a message's permit when the application takes the
//! message. A recording does not show that moment, but an acknowledgement proves that it has
//! passed. Clients collect up to half the window before they send a FLOW, which then returns all
//! that they have collected. So permits have leaked if
//!
//! - more than half the window is acknowledged and not returned when the consumer ends, or
//! - its last FLOW left acknowledged permits unreturned. An acknowledgement from another thread can
//!   overtake a FLOW, so the FLOW before must have done the same, or follow a discarded entry.
//!
//! Expectation: `hulse-client` fits its window to a budget in bytes. The window grows by at most one
//! permit per message received, and may shrink, so only a stall proves a leak.

use super::Seen;
use super::delivered::{Name, Position};
use super::finding::{FindingKind, Findings, FrameRef};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::CommandMessage;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The permits of a consumer, from one SUBSCRIBE until it is closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PermitBalance {
    /// The connection.
    pub connection: u32,
    /// The consumer's id on the connection.
    pub consumer_id: u64,
    /// The topic.
    pub topic: Arc<str>,
    /// The subscription.
    pub subscription: Arc<str>,
    /// Permits granted before the first MESSAGE: the size of the client's receiver queue.
    pub window: u64,
    /// The sum of all FLOW commands.
    pub granted: u64,
    /// Permits used by MESSAGE commands.
    pub used: u64,
    /// Permits of the entries that the client has wholly acknowledged or discarded.
    pub acknowledged: u64,
}

impl PermitBalance {
    /// The permits that the broker has left. A batch can make this negative.
    #[must_use]
    pub fn balance(&self) -> i64 {
        self.granted.wrapping_sub(self.used).cast_signed()
    }

    /// The permits of acknowledged entries that the client has not returned.
    #[must_use]
    pub fn unreturned(&self) -> u64 {
        self.acknowledged.saturating_sub(self.granted - self.window)
    }
}

/// The effect of a FLOW or a MESSAGE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PermitChange {
    /// Positive for a FLOW, negative for a MESSAGE.
    pub change: i64,
    /// The consumer after the change.
    pub after: PermitBalance,
}

/// The permits that a delivery uses: the number that the broker states (PIP-491), or else the
/// messages of the entry that are not yet acknowledged.
#[must_use]
pub fn delivery_permits(message: &CommandMessage, entry: &[u8]) -> u32 {
    if let Some(permits) = message.message_permits {
        return permits;
    }
    if !message.ack_set.is_empty() {
        return message.ack_set.iter().map(|word| word.count_ones()).sum();
    }
    let metadata = EntryHeaders::parse(entry)
        .ok()
        .and_then(|entry| peek(entry.metadata).ok());
    metadata.map_or(1, |metadata| metadata.message_count())
}

/// Whether an entry is a chunk other than the first, which Hulse sends even without a permit.
pub(super) fn continues_message(entry: &[u8]) -> bool {
    let metadata = EntryHeaders::parse(entry)
        .ok()
        .and_then(|entry| peek(entry.metadata).ok());
    metadata.is_some_and(|metadata| metadata.is_chunk() && metadata.chunk_id > Some(0))
}

#[derive(Default)]
pub(super) struct Permits {
    totals: PermitBalance,
    /// The permits of each unacknowledged entry. A redelivery adds none, because the client may
    /// acknowledge the entry while the second copy is still in its queue.
    unacknowledged: BTreeMap<Position, u32>,
    entries: u64,
    resizes_window: bool,
    first_flow: Option<FrameRef>,
    last_flow: Option<FrameRef>,
    /// The permits unreturned after the last FLOW, and how many of them are certainly lost.
    after_flow: (u64, u64),
    last_message: Option<FrameRef>,
    /// The first acknowledgement that discarded a corrupt batch.
    discard: Option<FrameRef>,
    /// The largest excess, and the first FLOW with one.
    excess: Option<(u64, FrameRef)>,
    /// The first MESSAGE for which no permit was left.
    overrun: Option<FrameRef>,
}

impl Permits {
    pub fn new(connection: u32, consumer_id: u64, (topic, subscription): Name) -> Permits {
        let totals = PermitBalance {
            connection,
            consumer_id,
            topic,
            subscription,
            ..PermitBalance::default()
        };
        Permits {
            totals,
            ..Permits::default()
        }
    }

    pub fn totals(&self) -> &PermitBalance {
        &self.totals
    }

    pub fn unacknowledged_entries(&self) -> usize {
        self.unacknowledged.len()
    }

    pub fn flow(&mut self, seen: Seen<'_>, permits: u32) -> PermitChange {
        let totals = &mut self.totals;
        totals.granted += u64::from(permits);
        if self.entries == 0 {
            totals.window = totals.granted;
        }
        let frame = FrameRef::new(seen);
        let available = totals.granted.saturating_sub(totals.used);
        self.resizes_window = seen.resizes_window;
        let allowed = totals.window + if self.resizes_window { totals.used } else { 0 };
        if available > allowed {
            let (most, _) = self.excess.get_or_insert_with(|| (0, frame.clone()));
            *most = (available - allowed).max(*most);
        }
        let unreturned = totals.unreturned();
        let lost = match self.discard {
            Some(_) => unreturned,
            None => unreturned.min(self.after_flow.0),
        };
        self.after_flow = (unreturned, lost);
        self.first_flow.get_or_insert_with(|| frame.clone());
        self.last_flow = Some(frame);
        self.changed(i64::from(permits))
    }

    /// Without a position, an acknowledgement of the entry is not counted.
    pub fn deliver(
        &mut self,
        seen: Seen<'_>,
        position: Option<Position>,
        permits: u32,
        continues_message: bool,
    ) -> PermitChange {
        self.totals.used += u64::from(permits);
        self.entries += 1;
        if let Some(position) = position {
            self.unacknowledged.entry(position).or_insert(permits);
        }
        let frame = FrameRef::new(seen);
        // Pulsar reads one entry per permit without knowing the sizes of batches.
        if self.entries > self.totals.granted && !continues_message {
            self.overrun.get_or_insert_with(|| frame.clone());
        }
        self.last_message = Some(frame);
        self.changed(-i64::from(permits))
    }

    fn changed(&self, change: i64) -> PermitChange {
        let after = self.totals.clone();
        PermitChange { change, after }
    }

    pub fn acknowledge(&mut self, seen: Seen<'_>, position: Position, is_discard: bool) {
        let permits = self.unacknowledged.remove(&position).unwrap_or(0);
        self.totals.acknowledged += u64::from(permits);
        if is_discard && permits > 1 {
            self.discard.get_or_insert_with(|| FrameRef::new(seen));
        }
    }

    pub fn acknowledge_before(&mut self, position: Position) {
        let entries = self.unacknowledged.extract_if(..position, |_, _| true);
        self.totals.acknowledged += entries.map(|(_, permits)| u64::from(permits)).sum::<u64>();
    }

    /// Reports what the consumer's end proves.
    pub fn end(self, findings: &mut Findings) -> PermitBalance {
        let totals = self.totals;
        let (window, connection) = (totals.window, totals.connection);
        let who = format!(
            "consumer {} of {} on {}",
            totals.consumer_id, totals.subscription, totals.topic
        );
        // Without a receiver queue, a client grants one permit when it wants the next message.
        let beyond_half = totals.unreturned().saturating_sub(window.div_ceil(2));
        let lost = self.after_flow.1.max(beyond_half);
        let has_stalled = totals.balance() <= 0 && totals.acknowledged == totals.used;
        if window > 1 && lost > 0 && (has_stalled || !self.resizes_window) {
            let mut text = format!(
                "{who} did not return {} of the {} permits of messages that it acknowledged or \
                 discarded, and has lost at least {lost}; its window is {window} and its balance {}",
                totals.unreturned(),
                totals.acknowledged,
                totals.balance()
            );
            if has_stalled {
                text.push_str(", so delivery has stalled");
            }
            let frames = [
                self.first_flow.clone(),
                self.discard,
                self.last_flow,
                self.last_message,
            ];
            let frames = frames.into_iter().flatten().collect();
            findings.add(FindingKind::LeakedPermits, connection, text, frames);
        }
        if let Some((excess, flow)) = self.excess {
            let text = format!(
                "{who} returned {excess} more permits than were used; its window is {window}"
            );
            let frames = self.first_flow.into_iter().chain([flow]).collect();
            findings.add(FindingKind::ExcessPermits, connection, text, frames);
        }
        if let Some(message) = self.overrun {
            let text = format!("the broker sent {who} more entries than it had granted permits");
            findings.add(FindingKind::ExcessPermits, connection, text, vec![message]);
        }
        totals
    }
}
