//! Dispatch to a replicator: every entry, including markers and delayed messages, costs one permit.
//! Filters and the topic's dispatch rate do not apply.

use super::consumer::Consumer;
use super::non_persistent::{DispatchOutcome, PLACEHOLDER_POSITION};
use super::permits::PermitCost;
use super::{Dispatcher, Outbox, TopicView};
use crate::context::{ClientKey, Context};
use bytes::Bytes;
use hulse_events::replication::{ReplicatorProgress, WINDOW_BYTES_MIN};
use hulse_events::{AckId, AckKind, AddConsumer, KeySharedPolicy, StoredEntry, SubscriptionType};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::lenient;

/// The most entries in a replicator's window, however small they are.
const WINDOW_ENTRIES_MAX: u32 = 32 * 1024;

const ONE_PERMIT: PermitCost = PermitCost {
    permits: 1,
    batch_size: 1,
    ack_set: None,
    chunk: None,
    due_ms: None,
    hash: 0,
};

impl Dispatcher {
    pub fn is_replicator(&self) -> bool {
        self.is_replicator
    }

    /// Delivers all unacknowledged entries to a replicator, in place of any earlier one.
    pub fn attach_replicator(
        &mut self,
        client_key: ClientKey,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        self.remove_all_consumers();
        let add = AddConsumer {
            name: self.name.to_string(),
            uses_auto_consume: true,
            ..AddConsumer::with_defaults(client_key.1, &self.name, SubscriptionType::Exclusive)
        };
        let mut consumer = Consumer::new(client_key, add, WINDOW_BYTES_MIN, ctx.now);
        consumer.add_permits(WINDOW_ENTRIES_MAX, ctx.now.wall);
        let mode = (SubscriptionType::Exclusive, KeySharedPolicy::default());
        self.add_consumer(consumer, mode, view, ctx);
    }

    /// Acknowledges entries and reopens the window. Returns false if they were delivered to an
    /// earlier replicator.
    pub fn on_replicator_progress(
        &mut self,
        progress: &ReplicatorProgress,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let attached = self.consumers.first().map(|consumer| consumer.client_key);
        let Some(client_key) = attached.filter(|(_, id)| *id == progress.consumer_id) else {
            return false;
        };
        if self.cursor.is_durable() {
            let ids = progress.positions.iter().map(|&position| AckId {
                position,
                remaining: None,
            });
            let ids: Vec<AckId> = ids.collect();
            if let Err(error) = self.ack(client_key, AckKind::Individual, &ids, view, ctx.now.wall)
            {
                ctx.report(format!("{}: {}: {}", view.topic, self.name, error.message));
            }
        }
        // Otherwise many idle topics could each keep a large window, and fill them all at once.
        let is_caught_up =
            self.cursor.is_durable() && self.cursor.mark_delete() >= view.entry_ranges.end();
        if let Some(consumer) = self.consumer(client_key) {
            let entries = u32::try_from(progress.positions.len()).unwrap_or(u32::MAX);
            consumer.add_permits(entries, ctx.now.wall);
            consumer.on_written(progress.bytes);
            consumer.set_unwritten_bytes_max(match is_caught_up {
                true => WINDOW_BYTES_MIN,
                false => progress.window_bytes.max(WINDOW_BYTES_MIN),
            });
        }
        true
    }

    /// Delivers the next entry. Returns false if it must wait.
    pub(super) fn replicate_head(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let Some(entry) = self.reader.buffer.front().cloned() else {
            return false;
        };
        if !self.is_acked(entry.position, view) {
            let bytes = entry.body.len();
            let is_charged = self.throttle.is_limited() && !is_replicated(&entry.body);
            if !self.emit_to_replicator(entry, ctx, outbox) {
                return false;
            }
            if is_charged {
                self.throttle.consume(1, bytes as u64, ctx.now.instant);
            }
        }
        self.reader.buffer.pop_front();
        true
    }

    /// Delivers an entry of a non-persistent topic, if the window has room.
    pub(super) fn replicate_non_persistent(
        &mut self,
        entry: &Bytes,
        ctx: &mut Context<'_>,
    ) -> DispatchOutcome {
        let entry = StoredEntry {
            position: PLACEHOLDER_POSITION,
            body: entry.clone(),
        };
        let mut outbox = Outbox::default();
        if !self.emit_to_replicator(entry, ctx, &mut outbox) {
            return DispatchOutcome::Dropped;
        }
        outbox.send(ctx);
        DispatchOutcome::Handled
    }

    fn emit_to_replicator(
        &mut self,
        entry: StoredEntry,
        ctx: &Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let consumer = self.consumers.get_mut(0);
        let Some(consumer) = consumer.filter(|it| it.has_capacity_for(entry.body.len())) else {
            return false;
        };
        let deliveries = outbox.deliveries.entry(consumer.client_key).or_default();
        deliveries.push(consumer.debit(entry, ONE_PERMIT, 0, ctx.now));
        true
    }
}

/// Whether an entry came from another cluster, so that it is not sent.
fn is_replicated(entry: &[u8]) -> bool {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| lenient::message_metadata(headers.metadata).ok());
    metadata.is_some_and(|metadata| metadata.replicated_from.is_some())
}
