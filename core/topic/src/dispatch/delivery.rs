//! The dispatch loop: decides for each message whether it is delivered or waits.

use super::chunks::{Completeness, EarlierChunk};
use super::filtering::Filtered;
use super::mode::Mode;
use super::outstanding::{Row, State, Wait};
use super::permits::{Disposition, PermitCost, compute_cost, replication_cost};
use super::reader::Source;
use super::transactions::held_between;
use super::{Dispatcher, PLACEHOLDER_POSITION, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use crate::subscription::admin::is_replicated;
use bytes::Bytes;
use hulse_chunks::State as MessageState;
use hulse_events::{Delivery, SessionEvent, StoredEntry};
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::replication::origin;
use hulse_replicated_subscriptions::Marker;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Collects the deliveries of one dispatch pass into one event per consumer.
pub(super) type Outbox = BTreeMap<ClientKey, Vec<Delivery>>;

impl Dispatcher {
    /// Delivers and reads as far as permits, credit and limits allow.
    pub fn dispatch(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        self.prune_rollbacks(view);
        let mut outbox = Outbox::default();
        self.continue_messages(view, ctx, &mut outbox);
        while self.step(view, ctx, &mut outbox) {}
        for (client_key, deliveries) in &mut outbox {
            self.prepare_for_link(*client_key, deliveries, view, ctx);
        }
        self.send(outbox, ctx);
        if let Some(chunks) = &mut self.chunks {
            if self.reader.buffered() == 0 {
                chunks.drop_passed();
            }
            self.discard_fragments(view, ctx);
        }
        self.store_damaged(view);
        if self.forgotten.take_unreported() {
            ctx.report(format!(
                "{}: subscription '{}' has too many damaged deliveries or aborts to remember, and refuses a consumer's cumulative acks: close that consumer and subscribe again",
                view.topic, self.name
            ));
        }
        let is_polled = self.mode.is_shared() && !self.consumers.is_empty();
        self.delayed
            .update(is_polled, self.cursor.get_mut(), view, ctx.now);
    }

    fn send(&mut self, outbox: Outbox, ctx: &mut Context<'_>) {
        if let (Mode::Shared(round_robin), false) = (&mut self.mode, outbox.is_empty()) {
            round_robin.end_batch();
        }
        for ((session, consumer_id), deliveries) in outbox {
            ctx.send_event(
                session,
                SessionEvent::Deliver {
                    consumer_id,
                    deliveries,
                },
            );
        }
    }

    /// Whether a consumer could be sent another message.
    pub(super) fn may_start(&self) -> bool {
        if self.is_paused || self.is_closing() {
            return false;
        }
        if self.mode.is_shared() {
            return self.consumers.has_available();
        }
        let eligible = self.mode.eligible(&self.consumers);
        self.is_redrive() || eligible.iter().any(|consumer| consumer.is_available())
    }

    /// One step; false when there is nothing to do until something changes.
    fn step(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>, outbox: &mut Outbox) -> bool {
        if !self.may_start() || self.check_throttled(ctx) {
            return false;
        }
        if self.reader.head(Source::Replayed).is_some() {
            return self.dispatch_head(Source::Replayed, view, ctx, outbox);
        }
        let (settings, is_by_key) = (view.settings, self.mode.keys().is_some());
        let has_ready = self.outstanding.ready_count() > 0;
        // With keys, what has been read goes on to its queue: a consumer may be waiting for it.
        if !self.consumers.is_limit_reached()
            && (is_by_key || !has_ready && !self.has_too_many_retried(settings))
        {
            if self.mode.is_shared()
                && !has_ready
                && self.look_ahead(settings) > 0
                && self.requeue_due(view, ctx)
            {
                return true;
            }
            if self.reader.head(Source::New).is_some() {
                return self.dispatch_head(Source::New, view, ctx, outbox);
            }
        }
        if self.reader.is_idle() {
            if let Some(chunks) = &mut self.chunks {
                chunks.drop_passed();
            }
            self.read_next(view, ctx);
        }
        false
    }

    /// Updates `throttled_until` and returns whether a dispatch rate limit blocks delivery.
    fn check_throttled(&mut self, ctx: &Context<'_>) -> bool {
        let (now, shared) = (ctx.now.instant, &ctx.shared.dispatch_limiter);
        let mut until = self.throttle.blocked_until(now);
        if !self.is_replicator() {
            until = until.max(shared.blocked_until(now));
        }
        if until.is_some() && self.throttled_until.is_none_or(|before| before <= now) {
            self.throttle
                .count_blocking(now, &mut self.totals.throttled_by_subscription);
            shared.count_blocking(now, &mut self.totals.throttled_by_topic);
        }
        self.throttled_until = until;
        until.is_some()
    }

    /// Queues the delayed messages that are due, up to one read's worth. Returns whether it did.
    fn requeue_due(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> bool {
        if let Some(passed) =
            self.delayed
                .skip_indexed(self.reader.read_to(), self.cursor.get(), view)
        {
            self.reader.advance(passed, []);
        }
        let is_by_key = self.mode.keys().is_some();
        let due = self.delayed.take_due(
            self.reader.offered_to(),
            is_by_key,
            self.cursor.get(),
            &self.name,
            view,
            ctx,
        );
        for (position, bytes) in due {
            let row = self.outstanding.get(position);
            if row.is_none_or(|row| row.state == State::Unread) {
                self.requeue(position, row.unwrap_or(Row::ready(bytes)), view.settings);
            }
        }
        self.outstanding.ready_count() > 0
    }

    /// Decides on the entry at the head of a buffer. Returns false if it must stay there for now.
    fn dispatch_head(
        &mut self,
        source: Source,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let Some(entry) = self.reader.head(source) else {
            return false;
        };
        let position = entry.position;
        if self.cursor.is_acked(position, view) {
            self.pass_over(position, view);
            return self.reader.pop(source).is_some();
        }
        if let Some(message) = self.message_to_join(source, position, view) {
            // Acknowledged entries are not read, so that consumer could only get the rest.
            let is_cut =
                self.sends_chunks_as_read(source) && self.cursor.is_acked(message.first(), view);
            if is_cut || message.state() == MessageState::Abandoned {
                self.discard(position, view, ctx);
                return self.reader.pop(source).is_some();
            }
            if position < message.end() {
                match self.on_earlier_chunk(source, position, message, view, ctx) {
                    EarlierChunk::Waits => return false,
                    EarlierChunk::Passed => return self.reader.pop(source).is_some(),
                    EarlierChunk::Delivered => {}
                }
            }
        }
        if self.is_replicator() {
            return self.replicate_head(view, ctx, outbox);
        }
        self.decide_head(source, view, ctx, outbox)
    }

    /// Like [`Self::dispatch_head`], for an unacknowledged entry that may be for a consumer.
    fn decide_head(
        &mut self,
        source: Source,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let Some(entry) = self.reader.head(source) else {
            return false;
        };
        let (position, bytes) = (entry.position, entry.body.len());
        let message = self.message_to_join(source, position, view);
        let previous = self.outstanding.get(position);
        let is_expected = match (source, previous.map(|row| row.state)) {
            (Source::Replayed, state) => state == Some(State::Ready),
            (Source::New, None | Some(State::Unread)) => {
                !(self.mode.is_shared() && self.delayed.is_indexed(position, view))
            }
            (Source::New, _) => false,
        };
        if !is_expected {
            return self.reader.pop(source).is_some();
        }
        if self.cursor.is_held_cumulatively(position) {
            return false;
        }
        if self.is_beyond_repair(entry) {
            self.discard(position, view, ctx);
            return self.reader.pop(source).is_some();
        }
        let (hasher, is_held) = (
            self.mode.hasher(&self.consumers),
            self.cursor.is_held(position),
        );
        let mut remaining = self
            .cursor
            .without_held(position, self.cursor.delivered_ack_set(position));
        if let Some(own) = self.active_rollback() {
            let is_held_back = source == Source::New && own.holds_back(position).is_some();
            if is_held_back || self.pause_after_abort().is_some() {
                return false;
            }
            if source == Source::Replayed
                && let Some(part) = own.missing_part(position)
            {
                let wanted = remaining.get_or_insert_with(|| part.clone());
                wanted.intersect(&part);
                if wanted.is_empty() {
                    self.pass_over(position, view);
                    return self.reader.pop(source).is_some();
                }
            }
        }
        let (cost, is_held) = match compute_cost(&entry.body, remaining, hasher, &self.name) {
            Disposition::Deliver(cost) => (cost, false),
            Disposition::FullyAcked if is_held => {
                match compute_cost(&entry.body, None, hasher, &self.name) {
                    Disposition::Deliver(cost) => (cost, true),
                    _ => return self.reader.pop(source).is_some(),
                }
            }
            Disposition::Marker | Disposition::FullyAcked => {
                if let Some(entry) = self.reader.pop(source) {
                    self.cache_snapshot(&entry, ctx);
                }
                self.discard(position, view, ctx);
                return true;
            }
        };
        if cost.is_chunk && view.message(position).is_none() {
            ctx.shared.unknown_chunk = Some(Box::new(entry.clone()));
            return false;
        }
        if !is_held && self.filters.apply(view.settings) && !matches!(self.mode, Mode::Redrive(_)) {
            match self.filter(entry.clone(), view, ctx) {
                Filtered::Unchanged => {}
                Filtered::Changed => return true,
                Filtered::Deferred => return false,
            }
        }
        let mut row = Row::read(&cost, bytes, previous);
        let is_outside = hasher.is_some()
            && !self.mode.is_shared()
            && !self
                .consumers
                .iter()
                .any(|consumer| consumer.has_hash(cost.hash));
        if !self.mode.is_shared() {
            row.hash = 0;
        }
        let waits =
            if self.mode.is_shared() && self.delayed.delay(position, cost.due_ms, bytes, ctx) {
                State::Unread
            } else if is_held && self.mode.is_shared() {
                State::Waiting(Wait::Transaction)
            } else if is_held || is_outside {
                State::Unread
            } else {
                let ending = message.filter(|message| message.end() == position);
                match ending.map(|message| self.completeness(message, view, ctx)) {
                    None | Some(Completeness::Whole) => {}
                    Some(Completeness::Unknown) => return false,
                    Some(Completeness::Broken) => {
                        self.discard(position, view, ctx);
                        return self.reader.pop(source).is_some();
                    }
                }
                if self.is_redrive() {
                    return self.redrive_head(source, row, view, ctx);
                }
                match self.wait_after_failure(position, &row, ctx.now) {
                    Some(wait) => State::Waiting(wait),
                    None => return self.route(source, row, cost, view, ctx, outbox),
                }
            };
        self.set_row(position, row.with(waits), view.settings);
        self.reader.pop(source).is_some()
    }

    /// Delivers the head if its consumer can take it. A key waits in its queue, and lets others pass.
    fn route(
        &mut self,
        source: Source,
        row: Row,
        cost: PermitCost,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let Some(head) = self.reader.head(source) else {
            return false;
        };
        let position = head.position;
        let mut chosen = self.choose(head.body.len(), row.hash, view.settings);
        let keys = self.mode.keys();
        if keys.is_some_and(|keys| keys.has_earlier(row.hash, position)) {
            chosen = None;
        }
        let Some(at) = chosen else {
            let steps_aside = keys.is_some();
            if steps_aside {
                self.reader.pop(source);
                self.requeue(position, row, view.settings);
            }
            return steps_aside;
        };
        let Some(entry) = self.reader.pop(source) else {
            return false;
        };
        let consumer = self.consumers.select(at).client_key;
        if self.mode.is_shared() {
            self.set_row(
                position,
                row.with(State::Delivered(consumer)),
                view.settings,
            );
        } else {
            self.on_sent_to_active(at, source, position, row.batch_size > 1, view);
        }
        if let Some(message) = self.message_to_join(source, position, view) {
            let identity = self.consumers[at].identity;
            let has_damaged_chunk =
                position == message.end() && self.damaged.on_last_chunk(message, identity);
            if has_damaged_chunk || !self.continues_as_read(source, position, message, view) {
                self.begin_message(at, message.chunks(), &entry, &row, view, ctx.now);
                self.continue_message(at, view, ctx, outbox);
                return true;
            }
            self.on_sent_as_read(position, message, view);
        }
        let delivery = self.charge(at, entry, cost, row.redeliveries, ctx);
        outbox.entry(consumer).or_default().push(delivery);
        true
    }

    /// What the active consumer has needs no row.
    fn on_sent_to_active(
        &mut self,
        at: usize,
        source: Source,
        position: Position,
        is_batch: bool,
        view: &TopicView<'_>,
    ) {
        let consumer = self.consumers[at].identity;
        self.consumers[at].received_to = self.consumers[at].received_to.max(position);
        if source == Source::Replayed {
            self.set_state(position, State::Unread, view.settings);
        }
        self.has_sent_batches |= is_batch;
        let previous = match source {
            Source::New => std::mem::replace(&mut self.sent_in_order_to, position),
            Source::Replayed => position.before(),
        };
        // A later abort could not tell where this copy is among the others.
        let is_first_repeat = source == Source::Replayed
            && view.settings.transactions.is_enabled
            && self.rollbacks.get(consumer).is_none();
        if is_first_repeat {
            self.rollback_at(consumer, self.sent_in_order_to, view);
        }
        if let Some(own) = self.rollbacks.get_mut(consumer) {
            let held = held_between(self.cursor.get(), previous, position);
            if is_batch {
                own.on_batch();
            }
            match source {
                Source::New => own.on_sent_in_order(position, &held),
                Source::Replayed => own.on_sent_again(position, &held),
            }
            if is_first_repeat {
                own.store(self.cursor.get_mut());
            }
        }
    }

    fn choose(&mut self, bytes: usize, hash: u16, settings: &TopicSettings) -> Option<usize> {
        // Waiting consumers take turns entry by entry, however many entries were stored together.
        let batch_max = if self.reader.is_tailing() {
            1
        } else {
            settings.round_robin_entries_max.max(1)
        };
        self.mode.choose(bytes, hash, &self.consumers, batch_max)
    }

    /// Charges an entry to the rate limits and to the consumer at this index. The caller must send it.
    pub(super) fn charge(
        &mut self,
        at: usize,
        entry: StoredEntry,
        cost: PermitCost,
        redeliveries: u32,
        ctx: &mut Context<'_>,
    ) -> Delivery {
        let bytes = entry.body.len() as u64;
        if self.is_replicator() {
            // An entry that came from another cluster is not sent on.
            let is_local = |headers: EntryHeaders<'_>| origin(headers.metadata).cluster.is_none();
            if self.throttle.is_limited() && EntryHeaders::parse(&entry.body).map_or(true, is_local)
            {
                self.throttle.consume(1, bytes, ctx.now.instant);
            }
        } else {
            let messages = if ctx.config.settings.throttle_by_entries {
                1
            } else {
                u64::from(cost.permits)
            };
            self.totals.messages_out += u64::from(cost.batch_size);
            self.totals.bytes_out += bytes;
            self.consume_rate(messages, bytes, ctx);
            self.inspect_delivery(at, &entry, &cost, ctx);
        }
        self.consumers
            .select(at)
            .debit(entry, cost, redeliveries, ctx.now)
    }

    fn consume_rate(&mut self, messages: u64, bytes: u64, ctx: &mut Context<'_>) {
        self.throttle.consume(messages, bytes, ctx.now.instant);
        ctx.shared
            .dispatch_limiter
            .consume(messages, bytes, ctx.now.instant);
        if ctx.shared.dispatch_limiter.is_limited() {
            ctx.shared.last_dispatched = Some(Arc::clone(&self.name));
        }
    }

    /// Acknowledges the messages of an entry that a filter rejects, so that only the rest cost permits.
    fn filter(
        &mut self,
        entry: StoredEntry,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> Filtered {
        let wanted = self
            .cursor
            .without_held(entry.position, self.cursor.remaining(entry.position));
        let (left, rejected) =
            match self
                .filters
                .evaluate(&entry, wanted, view.settings, ctx.now.instant)
            {
                Ok(result) => result,
                Err(outcome) => return outcome,
            };
        if view.settings.throttle_filtered_entries {
            // If any message remains, the bytes are counted on delivery.
            let bytes = if left.is_empty() { entry.body.len() } else { 0 };
            self.consume_rate(u64::from(rejected), bytes as u64, ctx);
        }
        // A batch that is too large for an ack set is delivered whole.
        self.discard_all_but(
            entry.position,
            Some(left).filter(|left| !left.is_empty()),
            view,
            ctx,
        );
        Filtered::Changed
    }

    /// Sends the next message to a replicator, if its window has room.
    fn replicate_head(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let (Some(entry), Some(replicator)) =
            (self.reader.head(Source::New), self.consumers.first())
        else {
            return false;
        };
        let client_key = replicator.client_key;
        let cost = replication_cost(&entry.body);
        let message = view.message(entry.position);
        if cost.is_chunk && message.is_none() {
            ctx.shared.unknown_chunk = Some(Box::new(entry.clone()));
            return false;
        }
        let completeness = message.map(|message| self.completeness(message, view, ctx));
        if !replicator.has_capacity_for(entry.body.len())
            || matches!(completeness, Some(Completeness::Unknown))
        {
            return false;
        }
        let Some(entry) = self.reader.pop(Source::New) else {
            return false;
        };
        match message {
            Some(message) => {
                // Pulsar and earlier releases replicate chunk by chunk, so the remote may have the
                // trimmed ones and wait for the rest.
                let stored = message.after(view.entry_ranges.start().min(entry.position.before()));
                let row = Row::read(&cost, entry.body.len(), None);
                self.begin_message(0, stored, &entry, &row, view, ctx.now);
                self.continue_message(0, view, ctx, outbox);
            }
            None => {
                let delivery = self.charge(0, entry, cost, 0, ctx);
                outbox.entry(client_key).or_default().push(delivery);
            }
        }
        true
    }

    /// Delivers a message of a non-persistent topic to a consumer that is available now. Returns
    /// false if it is dropped.
    pub fn dispatch_non_persistent(
        &mut self,
        body: &Bytes,
        messages: u64,
        ctx: &mut Context<'_>,
    ) -> bool {
        let (settings, mut cost) = (&ctx.config.settings, PermitCost::ONE);
        if !self.is_replicator() {
            let remaining = self
                .filters
                .evaluate_at_once(body, settings, ctx.now.instant);
            match compute_cost(
                body,
                remaining,
                self.mode.hasher(&self.consumers),
                &self.name,
            ) {
                Disposition::Deliver(found) => cost = found,
                Disposition::Marker | Disposition::FullyAcked => return true,
            }
        }
        let chosen = self.choose(body.len(), cost.hash, settings);
        let Some(consumer) = chosen.and_then(|at| self.consumers.get_mut(at)) else {
            self.totals.messages_dropped += messages;
            return false;
        };
        if !matches!(self.mode, Mode::Replicator) {
            self.totals.messages_out += u64::from(cost.batch_size);
            self.totals.bytes_out += body.len() as u64;
        }
        let entry = StoredEntry {
            position: PLACEHOLDER_POSITION,
            body: body.clone(),
        };
        let outbox = Outbox::from([(
            consumer.client_key,
            vec![consumer.debit(entry, cost, 0, ctx.now)],
        )]);
        self.send(outbox, ctx);
        true
    }

    /// Keeps a marker that dispatch has reached, if it is a snapshot of this cluster.
    fn cache_snapshot(&mut self, entry: &StoredEntry, ctx: &Context<'_>) {
        let settings = &ctx.config.settings.replicated_subscriptions;
        if settings.is_enabled
            && is_replicated(self.cursor.get())
            && let Some(Marker::Snapshot { local, remote, .. }) = Marker::decode(&entry.body)
            && !remote.contains_key(&settings.cluster)
        {
            let cache = self.snapshots.get_or_insert_default();
            cache.insert(local, remote, settings.cached_snapshots_max);
        }
    }
}
