//! Publishing: entries go to the log in the order they came, and are answered in that order.

use crate::Topic;
use crate::admission_queue::{PendingAdmission, WaitsFor};
use crate::context::{ClientKey, Context};
use crate::deduplication::{DuplicateStatus, highest};
use hulse_events::{BrokerError, LogError, LogRequest, MigratedClient, Publish, SessionEvent};
use hulse_model::{Domain, Instant, Position, ProducerId, RequestId, SessionId};
use std::sync::Arc;

/// An append the log has not answered.
#[derive(Debug)]
pub(crate) struct PendingAppend {
    pub op_id: u64,
    /// When it was asked for.
    pub since: Instant,
    /// Whose; `None` when nobody is left to be told.
    pub client_key: Option<ClientKey>,
    pub sequence_id: u64,
    pub highest_sequence_id: Option<u64>,
    pub messages: u32,
    pub bytes: u64,
    /// Not to be delivered before, milliseconds since 1970.
    pub deliver_at_ms: Option<u64>,
    /// The log never got it: its producer is answered when everything before is.
    pub skipped: Option<SkipReason>,
    /// By this name its sequence id counts when it is stored.
    pub dedup_name: Option<Arc<str>>,
}

/// Why the log was not asked to store something.
#[derive(Debug)]
pub(crate) enum SkipReason {
    /// It is refused.
    Rejected(Box<BrokerError>),
    /// It was stored before.
    Duplicate,
}

impl Topic {
    /// SEND came.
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

    /// A publish whose turn it is.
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

    /// Whether the log is to store it, and for whom its sequence id counts.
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

    /// An entry is on disk.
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

    /// Publishes that the log never got have their turn when nothing is before them.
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

    /// It is there already; where, nobody remembers.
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

    /// One publish comes to nothing. Its producer is told so, and that is all: nobody has to start anew.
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

    /// An entry is not on disk. It may be there all the same, or come back after a restart, so its producer must not
    /// go on as if nothing had happened: everybody starts anew.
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
        // Expectation: a client that hears of a refused message forgets its producer (Go) or closes the connection (C++). One
        // whose producer is closed comes back, and is told then that the topic has ended.
        let is_terminated = matches!(error, LogError::Terminated(_));
        if !self.producers.fenced && !is_terminated {
            ctx.report(format!(
                "{}: an entry was not stored: {error}; all producers start anew",
                self.name
            ));
            self.producers.fenced = true;
        }
        self.disconnect_producers(ctx);
        self.respond_to_skipped(ctx);
        self.trim_if_disk_full(ctx);
        self.maybe_unfence(ctx);
    }

    /// The append that the log has answered. Its answers come in order.
    fn pop_pending_append(&mut self, op_id: u64) -> Option<PendingAppend> {
        if op_id <= self.last_stale_op_id {
            return None;
        }
        let append = self.producers.pending_appends.pop_front();
        // Invariant: the log answers appends in order, each once.
        assert!(
            append.as_ref().is_some_and(|append| append.op_id == op_id),
            "{}: the log answered append {op_id} out of order",
            self.name
        );
        if let Some(append) = &append {
            self.producers.pending_bytes -= append.bytes;
        }
        append
    }

    /// Everything pending is dropped, every producer told to look the topic up again.
    pub(crate) fn disconnect_producers(&mut self, ctx: &mut Context<'_>) {
        self.disconnect_producers_with(
            |producer_id| SessionEvent::CloseProducer { producer_id },
            ctx,
        );
    }

    /// Everything pending is dropped, every producer told so.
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

    /// Every producer is told to look the topic up again, once what the log has of it is answered.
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

    /// An entry is on disk whose sequence id counts: whoever waited for the last one of this name may come.
    fn admit_successor(&mut self, name: &str, ctx: &mut Context<'_>) {
        let waits = |pending: &PendingAdmission| {
            pending.waits_for == WaitsFor::PreviousProducer && pending.producer_name() == Some(name)
        };
        if !self.admission_queue.is_empty() && !self.has_pending_publish(name) {
            self.retry_admissions(waits, ctx);
        }
        self.admit_candidate(ctx);
    }

    /// CLOSE_PRODUCER came.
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
                // Asked twice: the second is answered at once, the first when it is true.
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

    /// A producer that leaves or was dismissed, or one of a topic that shuts down, goes when its last publish is answered.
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

    /// A producer is gone; who wanted its name may have it.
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
