//! The publish path. Entries are appended to the log and confirmed in arrival order.

use crate::Topic;
use crate::admission_queue::{PendingAdmission, WaitsFor};
use crate::context::{ClientKey, Context};
use crate::deduplication::{DuplicateStatus, highest};
use hulse_events::{BrokerError, LogError, LogRequest, MigratedClient, Publish, SessionEvent};
use hulse_model::{Domain, Instant, Position, ProducerId, RequestId, SessionId};
use std::sync::Arc;

/// An append in flight.
#[derive(Debug)]
pub(crate) struct PendingAppend {
    pub op_id: u64,
    /// When the append was issued.
    pub since: Instant,
    /// The producer; `None` if it has disconnected.
    pub client_key: Option<ClientKey>,
    pub sequence_id: u64,
    pub highest_sequence_id: Option<u64>,
    pub messages: u32,
    pub bytes: u64,
    /// Earliest delivery time, in Unix milliseconds.
    pub deliver_at_ms: Option<u64>,
    /// Set if the entry was not sent to the log. Its response waits for all earlier appends.
    pub skipped: Option<SkipReason>,
    /// The producer name under which deduplication records the sequence id.
    pub dedup_name: Option<Arc<str>>,
}

/// Why an entry was not sent to the log.
#[derive(Debug)]
pub(crate) enum SkipReason {
    Rejected(Box<BrokerError>),
    Duplicate,
}

impl Topic {
    /// Handles SEND.
    pub(crate) fn handle_publish(
        &mut self,
        session: SessionId,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) {
        let producer_id = publish.producer_id;
        let client_key = (session, producer_id);
        let open = !self.is_shutting_down();
        let Some(_) = self.producers.get(client_key).filter(|producer| {
            open && producer.close_request.is_none() && !producer.is_disconnecting
        }) else {
            ctx.send_event(session, SessionEvent::Dropped { producer_id });
            return;
        };
        match self.is_publish_throttled(ctx.now.instant) {
            true => self.throttle_publish(client_key, publish),
            false => self.process_publish(client_key, publish, ctx),
        }
    }

    /// Processes a publish that has passed the rate limiter.
    pub(crate) fn process_publish(
        &mut self,
        client_key: ClientKey,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) {
        let bytes = publish.entry.len() as u64;
        let messages = u64::from(publish.messages);
        self.producers
            .throttle
            .consume(messages, bytes, ctx.now.instant);
        if self.name.domain() == Domain::NonPersistent {
            return self.publish_non_persistent(client_key, publish, ctx);
        }
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.pending += 1;
        }
        let op_id = ctx.next_op_id();
        let (skipped, dedup_name) = self.evaluate_publish(client_key, &publish);
        let should_append = skipped.is_none();
        self.producers.pending_bytes += bytes;
        self.producers.pending_appends.push_back(PendingAppend {
            op_id,
            since: ctx.now.instant,
            client_key: Some(client_key),
            sequence_id: publish.sequence_id,
            highest_sequence_id: publish.highest_sequence_id,
            messages: publish.messages,
            bytes,
            deliver_at_ms: publish.deliver_at_ms,
            skipped,
            dedup_name,
        });
        if !should_append {
            return self.respond_to_skipped(ctx);
        }
        ctx.send_log_request(LogRequest::Append {
            op_id,
            body: publish.entry,
            messages: publish.messages,
            deliver_at_ms: publish.deliver_at_ms,
        });
    }

    /// Returns the reason to skip the append, if any, and the producer name for deduplication.
    fn evaluate_publish(
        &mut self,
        client_key: ClientKey,
        publish: &Publish,
    ) -> (Option<SkipReason>, Option<Arc<str>>) {
        if let Some(error) = self.max_delay_error(&publish.entry) {
            return (Some(SkipReason::Rejected(Box::new(error))), None);
        }
        let Some(producer) = self.producers.get(client_key) else {
            return (None, None);
        };
        match self.deduplication.check_duplicate(&producer.name, publish) {
            DuplicateStatus::New(dedup_name) => (None, dedup_name),
            DuplicateStatus::Duplicate => (Some(SkipReason::Duplicate), None),
        }
    }

    /// Handles a persisted entry: sends the receipt and dispatches.
    pub(crate) fn on_append_complete(
        &mut self,
        op_id: u64,
        position: Position,
        ctx: &mut Context<'_>,
    ) {
        let Some(mut append) = self.pop_pending_append(op_id) else {
            return;
        };
        self.entry_ranges.on_stored(position);
        if let Some(due_ms) = append.deliver_at_ms {
            self.index_delayed_entry(due_ms, position, append.bytes);
        }
        let highest = highest(append.sequence_id, append.highest_sequence_id);
        let dedup_name = append.dedup_name.take();
        let counted = dedup_name.clone().map(|name| (name, highest));
        self.record_sequence_id(counted, position, ctx);
        self.ledger_sizes.on_stored(position, append.bytes);
        self.message_counts
            .on_stored(position, append.messages, ctx.now.wall.0);
        self.schedule_backlog_check(ctx);
        self.schedule_expiry_check(ctx);
        self.totals.messages_in += u64::from(append.messages);
        self.totals.entries_in += 1;
        self.totals.bytes_in += append.bytes;
        if let Some((session, producer_id)) = append.client_key {
            ctx.send_event(
                session,
                SessionEvent::Stored {
                    producer_id,
                    sequence_id: append.sequence_id,
                    highest_sequence_id: append.highest_sequence_id,
                    position,
                },
            );
            if let Some(producer) = self.producers.get_mut((session, producer_id)) {
                producer.pending -= 1;
                producer.messages_in += u64::from(append.messages);
                producer.entries_in += 1;
                producer.bytes_in += append.bytes;
            }
            self.finish_close_if_drained((session, producer_id), ctx);
        }
        self.respond_to_skipped(ctx);
        self.trim_if_disk_full(ctx);
        self.maybe_unfence(ctx);
        if let Some(name) = dedup_name {
            self.admit_successor(&name, ctx);
        }
        self.drive_subscriptions(ctx);
    }

    /// Responds to skipped publishes that have reached the front of the queue.
    fn respond_to_skipped(&mut self, ctx: &mut Context<'_>) {
        let is_skipped = |first: &mut PendingAppend| first.skipped.is_some();
        while let Some(mut first) = self.producers.pending_appends.pop_front_if(is_skipped) {
            self.producers.pending_bytes -= first.bytes;
            match first.skipped.take() {
                Some(SkipReason::Rejected(error)) => self.reject_publish(&first, *error, ctx),
                Some(SkipReason::Duplicate) => self.confirm_duplicate(&first, ctx),
                None => {}
            }
        }
    }

    /// Sends the receipt for a duplicate. The original's position is unknown.
    fn confirm_duplicate(&mut self, append: &PendingAppend, ctx: &mut Context<'_>) {
        let Some((session, producer_id)) = append.client_key else {
            return;
        };
        let event = SessionEvent::Stored {
            producer_id,
            sequence_id: append.sequence_id,
            highest_sequence_id: append.highest_sequence_id,
            position: Position::EARLIEST,
        };
        ctx.send_event(session, event);
        if let Some(producer) = self.producers.get_mut((session, producer_id)) {
            producer.pending -= 1;
        }
        self.finish_close_if_drained((session, producer_id), ctx);
    }

    /// Fails one publish without disconnecting any producer.
    pub(crate) fn reject_publish(
        &mut self,
        append: &PendingAppend,
        error: BrokerError,
        ctx: &mut Context<'_>,
    ) {
        let Some((session, producer_id)) = append.client_key else {
            return;
        };
        ctx.send_event(
            session,
            SessionEvent::NotStored {
                producer_id,
                sequence_id: append.sequence_id,
                highest_sequence_id: append.highest_sequence_id,
                error,
            },
        );
        if let Some(producer) = self.producers.get_mut((session, producer_id)) {
            producer.pending -= 1;
        }
        self.finish_close_if_drained((session, producer_id), ctx);
    }

    /// Handles a failed append. The entry may still be on disk or reappear after a restart, so all
    /// producers are disconnected and must resend.
    pub(crate) fn on_append_failed(&mut self, op_id: u64, error: &LogError, ctx: &mut Context<'_>) {
        let Some(append) = self.pop_pending_append(op_id) else {
            return;
        };
        self.totals.publish_failures += 1;
        if let Some((session, producer_id)) = append.client_key {
            ctx.send_event(session, SessionEvent::Dropped { producer_id });
            if let Some(producer) = self.producers.get_mut((session, producer_id)) {
                producer.pending -= 1;
            }
        }
        // Expectation: on a send error, the Go client drops its producer and the C++ client closes
        // the connection. A closed producer reconnects instead, and then learns that the topic is
        // terminated.
        let is_terminated = matches!(error, LogError::Terminated(_));
        if !self.producers.fenced && !is_terminated {
            ctx.report(format!(
                "{}: failed to store an entry: {error}; disconnecting all producers",
                self.name
            ));
            self.producers.fenced = true;
        }
        self.disconnect_producers(ctx);
        self.respond_to_skipped(ctx);
        self.trim_if_disk_full(ctx);
        self.maybe_unfence(ctx);
    }

    /// Removes the append that a log reply belongs to. Replies arrive in order.
    fn pop_pending_append(&mut self, op_id: u64) -> Option<PendingAppend> {
        if op_id <= self.last_stale_op_id {
            return None;
        }
        let append = self.producers.pending_appends.pop_front();
        // Invariant: the log replies to each append once, in order.
        assert!(
            append.as_ref().is_some_and(|append| append.op_id == op_id),
            "{}: the log replied to append {op_id} out of order",
            self.name
        );
        if let Some(append) = &append {
            self.producers.pending_bytes -= append.bytes;
        }
        append
    }

    /// Drops all pending publishes and closes all producers, which then look the topic up again.
    pub(crate) fn disconnect_producers(&mut self, ctx: &mut Context<'_>) {
        self.disconnect_producers_with(
            |producer_id| SessionEvent::CloseProducer { producer_id },
            ctx,
        );
    }

    /// Drops all pending publishes and sends `close_event` to each producer.
    pub(crate) fn disconnect_producers_with(
        &mut self,
        close_event: fn(ProducerId) -> SessionEvent,
        ctx: &mut Context<'_>,
    ) {
        self.drop_throttled(ctx);
        for append in self.producers.pending_appends.iter_mut() {
            if let Some((session, producer_id)) = append.client_key.take() {
                ctx.send_event(session, SessionEvent::Dropped { producer_id });
            }
        }
        let client_keys: Vec<ClientKey> = self
            .producers
            .iter()
            .map(|producer| producer.client_key)
            .collect();
        for client_key in client_keys {
            let Some(producer) = self.producers.remove(client_key) else {
                continue;
            };
            self.deduplication
                .on_producer_removed(&producer.name, ctx.now.instant);
            let (session, producer_id) = client_key;
            match producer.close_request {
                Some(request_id) => ctx.send_event(
                    session,
                    SessionEvent::ProducerClosed {
                        request_id,
                        producer_id,
                    },
                ),
                None => ctx.send_event(session, close_event(producer_id)),
            }
        }
        self.clear_exclusive_owner();
    }

    /// Closes each producer once its pending appends complete.
    pub(crate) fn disconnect_producers_gracefully(&mut self, ctx: &mut Context<'_>) {
        self.drop_throttled(ctx);
        let client_keys: Vec<ClientKey> = self
            .producers
            .iter()
            .map(|producer| producer.client_key)
            .collect();
        for client_key in client_keys {
            if let Some(producer) = self.producers.get_mut(client_key) {
                producer.is_disconnecting = true;
            }
            self.finish_close_if_drained(client_key, ctx);
        }
    }

    fn maybe_unfence(&mut self, ctx: &mut Context<'_>) {
        if self.producers.fenced && self.producers.pending_appends.is_empty() {
            self.producers.fenced = false;
            self.deduplication.reset_to_persisted();
            self.admit_candidate(ctx);
            self.promote_next(ctx);
            self.retry_admissions(|pending| pending.waits_for.depends_on_appends(), ctx);
        }
    }

    /// After a deduplicated append, admits producers that were waiting for the last append under
    /// this name.
    fn admit_successor(&mut self, name: &str, ctx: &mut Context<'_>) {
        let waits = |pending: &PendingAdmission| {
            pending.waits_for == WaitsFor::PreviousProducer && pending.producer_name() == Some(name)
        };
        if !self.admission_queue.is_empty() && !self.has_pending_publish(name) {
            self.retry_admissions(waits, ctx);
        }
        self.admit_candidate(ctx);
    }

    /// Handles CLOSE_PRODUCER.
    pub(crate) fn close_producer(
        &mut self,
        session: SessionId,
        producer_id: ProducerId,
        request_id: RequestId,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, producer_id);
        self.cancel_producer(client_key, ctx);
        match self.producers.get_mut(client_key) {
            Some(producer) if producer.pending > 0 && producer.close_request.is_none() => {
                producer.close_request = Some(request_id)
            }
            Some(producer) if producer.pending > 0 => {
                // A repeated request is confirmed immediately, the first once the publishes
                // complete.
                ctx.send_event(
                    session,
                    SessionEvent::ProducerClosed {
                        request_id,
                        producer_id,
                    },
                );
            }
            _ => {
                ctx.send_event(
                    session,
                    SessionEvent::ProducerClosed {
                        request_id,
                        producer_id,
                    },
                );
                self.remove_producer(client_key, ctx);
            }
        }
    }

    /// Removes a producer that is being closed by the client, the broker or a shutdown, once it has
    /// no pending publishes.
    pub(crate) fn finish_close_if_drained(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        let shutting_down = self.is_shutting_down();
        let Some(producer) = self
            .producers
            .get(client_key)
            .filter(|producer| producer.pending == 0)
        else {
            return;
        };
        let (session, producer_id) = client_key;
        match producer.close_request {
            Some(request_id) => ctx.send_event(
                session,
                SessionEvent::ProducerClosed {
                    request_id,
                    producer_id,
                },
            ),
            None if shutting_down || producer.is_disconnecting => {
                self.notify_migrated(session, MigratedClient::Producer(producer_id), ctx);
                ctx.send_event(
                    session,
                    match self.unloading.is_empty() {
                        true => SessionEvent::CloseProducer { producer_id },
                        false => SessionEvent::UnloadedProducer { producer_id },
                    },
                );
            }
            None => return,
        }
        self.remove_producer(client_key, ctx);
    }

    /// Removes a producer and retries admissions that were waiting for its name.
    pub(crate) fn remove_producer(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        if let Some(producer) = self.producers.remove(client_key) {
            self.deduplication
                .on_producer_removed(&producer.name, ctx.now.instant);
            self.release_exclusive(client_key);
            self.retry_admissions(
                |pending| pending.conflicts_on_producer_name(&producer.name),
                ctx,
            );
            self.promote_next(ctx);
        }
    }
}
