//! Sends and acks in transactions. Only the client concerned waits for the coordinator.

use crate::context::{ClientKey, Context, broker_error};
use crate::loaded::LoadedTopic;
use hulse_events::transactions::{TxnAck, TxnId, TxnUse};
use hulse_events::{ErrorCode, Publish};
use hulse_model::{Position, SessionId};
use hulse_pulsar_wire::entry::add_transaction_id;
use hulse_transactions::{Fingerprint, Verdict};

impl LoadedTopic {
    fn verdict(&mut self, using: &TxnUse, ctx: &mut Context<'_>) -> Verdict {
        match self.participation().resolver_mut().check(using, ctx) {
            Verdict::Accept if !self.ledgers.buffer_or_create().is_ready() => Verdict::Wait,
            verdict => verdict,
        }
    }

    fn send_verdict(&mut self, using: &TxnUse, ctx: &mut Context<'_>) -> Verdict {
        match self.verdict(using, ctx) {
            Verdict::Accept if !self.ledgers.buffer_or_create().prepare_sends(using.id) => {
                Verdict::Wait
            }
            verdict => verdict,
        }
    }

    /// Handles a publish that has a transaction, is a chunk, or follows one that waits.
    pub(in crate::loaded) fn publish_in_order(
        &mut self,
        client_key: ClientKey,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) {
        let is_behind = self.publisher.first_held(client_key).is_some();
        if let Some(using) = publish.transaction.as_ref().filter(|_| is_behind) {
            // The questions about a producer's transactions need not wait for each other.
            self.verdict(using, ctx);
        }
        self.publisher.hold(client_key, publish);
        if !is_behind {
            self.release_publishes(client_key, ctx);
        }
    }

    pub(in crate::loaded) fn release_publishes(
        &mut self,
        client_key: ClientKey,
        ctx: &mut Context<'_>,
    ) {
        while let Some(first) = self.publisher.first_held(client_key) {
            let using = first.transaction.as_deref().cloned();
            if self.must_hold(first.is_chunk, ctx) {
                return;
            }
            let verdict = using
                .as_ref()
                .map_or(Verdict::Plain, |using| self.send_verdict(using, ctx));
            if let (Verdict::Wait, Some(using)) = (&verdict, &using) {
                self.participation()
                    .wait_for(using.id)
                    .producers
                    .insert(client_key);
                return;
            }
            if let Some(publish) = self.publisher.pop_held(client_key) {
                self.append_or_refuse(client_key, publish, verdict, ctx);
            }
        }
    }

    fn append_or_refuse(
        &mut self,
        client_key: ClientKey,
        mut publish: Publish,
        verdict: Verdict,
        ctx: &mut Context<'_>,
    ) {
        // Expectation: a send error disables the Go client's producer. Outside a batch its id is
        // never stale, so the message is dropped with its transaction, whose commit will fail.
        let is_dropped = publish.transaction.as_ref().is_some_and(|using| {
            using.is_untagged
                && self.participation().resolver().is_aborted(using.id)
                && crate::config::metadata_of(&publish.entry)
                    .is_some_and(|it| it.num_messages_in_batch.is_none())
        });
        publish.transaction.take_if(|_| verdict != Verdict::Accept);
        let id = publish.transaction.as_ref().map(|using| using.id);
        let entry = match (verdict, &publish.transaction) {
            (Verdict::Refuse(error), _) => Err(error.message),
            // A replay finds the transaction only in the metadata.
            (_, Some(using)) if using.is_untagged => {
                add_transaction_id(&publish.entry, using.id.coordinator, using.id.sequence)
                    .map_err(|error| error.to_string())
            }
            _ => Ok(publish.entry.clone()),
        };
        let is_appended = match entry {
            Ok(entry) => self.append_once(client_key, Publish { entry, ..publish }, ctx),
            // Expectation: after any other code, the Java client reconnects and sends it again.
            Err(text) => self.publisher.skip(
                client_key,
                publish,
                (!is_dropped).then(|| broker_error(ErrorCode::NotAllowedError, text)),
                ctx,
            ),
        };
        if !is_appended {
            self.respond_to_skipped(ctx);
        } else if let Some(id) = id {
            self.participation().resolver_mut().count_append(id, 1);
        }
    }

    /// Like [`Self::append`], but a resend in a transaction gets a duplicate's receipt.
    fn append_once(
        &mut self,
        client_key: ClientKey,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) -> bool {
        let Some(id) = publish.transaction.as_ref().map(|using| using.id) else {
            return self.append(client_key, publish, ctx);
        };
        let send = Fingerprint::of(&publish.entry);
        if let Some(send) = send
            && !self.publisher.repeats(client_key, id, send)
            && self.ledgers.buffer_or_create().is_resend(id, send)
        {
            return self.publisher.skip(client_key, publish, None, ctx);
        }
        let is_appended = self.append(client_key, publish, ctx);
        if is_appended && let Some(send) = send {
            self.ledgers.buffer_or_create().on_appending(id, send);
        }
        is_appended
    }

    /// Call for every completed append; `stored` is its position and size unless it failed.
    pub(in crate::loaded) fn record_append(
        &mut self,
        id: Option<TxnId>,
        stored: Option<(Position, u64)>,
        ctx: &Context<'_>,
    ) {
        let (Some((buffer, _)), Some(participation)) =
            (self.ledgers.buffer_mut(), &mut self.participation)
        else {
            return;
        };
        if let Some((position, bytes)) = stored {
            buffer.on_stored(position, bytes, id, ctx);
        } else if let Some(id) = id {
            buffer.on_append_failed(id);
        }
        if let Some(id) = id {
            participation.resolver_mut().count_append(id, -1);
            if let Some(info) = participation.resolver().info(id) {
                buffer.describe(id, info);
            }
        }
    }

    pub(in crate::loaded) fn handle_transactional_ack(
        &mut self,
        session: SessionId,
        ack: Box<TxnAck>,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = self
            .subscriptions
            .name_of((session, ack.consumer_id))
            .cloned()
        else {
            return crate::subscription::consumers::reject_ack(
                session,
                ack.consumer_id,
                Some(ack.request_id),
                ctx,
            );
        };
        match self.verdict(&ack.transaction, ctx) {
            Verdict::Wait => self
                .participation()
                .wait_for(ack.transaction.id)
                .acks
                .push((session, ack)),
            Verdict::Refuse(error) => {
                self.subscriptions.give_back_refused(
                    &self.ledgers,
                    &name,
                    session,
                    &ack,
                    error,
                    ctx,
                );
            }
            Verdict::Accept | Verdict::Plain => {
                self.subscriptions
                    .hold_acks(&self.ledgers, &name, session, &ack, ctx)
            }
        }
    }

    /// Handles an ACK with `ChecksumMismatch`, which does not wait behind the consumer's other acks.
    pub(in crate::loaded) fn handle_checksum_mismatch(
        &mut self,
        reporter: ClientKey,
        positions: &[Position],
        ctx: &mut Context<'_>,
    ) {
        if let Some(participation) = &mut self.participation
            && let Some(first) = positions.iter().min()
        {
            participation.refuse_overtaken(reporter, *first, ctx);
        }
        self.subscriptions
            .handle_checksum_mismatch(&self.ledgers, reporter, positions, ctx);
    }

    /// Goes on with the clients that waited for a verdict on this transaction.
    pub(super) fn release_waiting(&mut self, id: TxnId, ctx: &mut Context<'_>) {
        let waiting = self.participation().take_waiting(id);
        for client_key in waiting.producers {
            self.release_publishes(client_key, ctx);
        }
        for (session, ack) in waiting.acks {
            self.handle_transactional_ack(session, ack, ctx);
        }
        for (session, command) in self.participation().take_behind() {
            self.handle_command(session, command, ctx);
        }
    }
}
