//! Feeds and drives the index of chunked messages.

use super::{LoadedTopic, Phase};
use crate::admission_queue::{AdmissionRequest, WaitsFor};
use crate::context::{ClientKey, Context};
use crate::dispatch::Dispatcher;
use hulse_chunks::Chunk;
use hulse_events::transactions::TxnId;
use hulse_events::{AdminOp, Control, ErrorCode, LogError, Publish, SeekTarget, StoredEntry};
use hulse_model::Position;
use hulse_transactions::Buffer;

impl LoadedTopic {
    /// Sends a publish to the log. Returns false if it is rejected or a duplicate.
    pub(super) fn append(
        &mut self,
        client_key: ClientKey,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) -> bool {
        let mut chunk = None;
        if let Some((index, _)) = self.ledgers.chunks_mut() {
            let is_relay = self.publisher.is_relay(client_key);
            if is_relay {
                index.on_relayed(&publish.entry, ctx);
            }
            if let Some(found) = chunk_of(&publish) {
                let found = if is_relay {
                    found
                } else {
                    found.sent_by_client()
                };
                let verdict = index.check(&found, self.publisher.pending_chunks(), ctx);
                chunk = Some((found, verdict));
            }
        }
        self.publisher
            .append(client_key, publish, chunk, self.ledgers.buffer(), ctx)
    }

    /// Whether a publish is a chunk that must wait for the index to be stored.
    pub(super) fn must_hold(&mut self, is_chunk: bool, ctx: &Context<'_>) -> bool {
        let must_hold = is_chunk && !self.ledgers.chunks_or_create(ctx.now).prepare();
        self.has_held_chunks |= must_hold;
        must_hold
    }

    /// Call after each input while the log is open.
    pub(super) fn drive_chunks(&mut self, ctx: &mut Context<'_>) {
        while let Some(entry) = ctx.shared.unknown_chunk.take() {
            let index = self.ledgers.chunks_or_create(ctx.now);
            if let Some(chunk) = Chunk::of(&entry.body) {
                index.on_read(entry.position, &chunk, ctx);
            }
            self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
        }
        if std::mem::take(&mut self.has_held_chunks) {
            for client_key in self.publisher.producer_keys() {
                self.release_publishes(client_key, ctx);
            }
            // A chunk may be the first message of a transaction, and no further input may come.
            self.drive_transactions(ctx);
        }
        let open_after = self
            .ledgers
            .buffer()
            .map_or(Position::LATEST, Buffer::max_read_position);
        if let Some((index, ranges)) = self.ledgers.chunks_mut() {
            if self.subscriptions.is_terminated() {
                index.on_terminated(ctx);
            }
            if let Some(wanted) = ctx.shared.wanted_chunks.take() {
                index.scan(*wanted, ranges);
            }
            let was_due = index.next_timeout().is_some_and(|at| at <= ctx.now.instant);
            index.drive(
                ranges,
                self.phase == Phase::Draining,
                self.publisher.pending_chunks(),
                ctx,
            );
            index.evict(ranges, ctx, |message| {
                // The index must recognise every resend of an open transaction.
                message.last() > open_after
                    || self
                        .subscriptions
                        .iter()
                        .any(|it| it.dispatcher().uses(message))
            });
            if was_due {
                self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
            }
        }
    }

    pub(super) fn on_chunks_saved(
        &mut self,
        op_id: u64,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some((index, _)) = self.ledgers.chunks_mut() else {
            return;
        };
        let abandoned = index.on_saved(op_id, result, ctx);
        ctx.shared.totals.messages_abandoned += abandoned;
        if abandoned > 0 {
            self.subscriptions.skip_aborted_again();
        }
        self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
        self.backlog_manager(ctx.config).update_trim_position(ctx);
    }

    /// Whether a request waits for the replay, or for the messages around where it puts a cursor.
    pub(super) fn awaits_chunks(&self, request: &AdmissionRequest, ctx: &mut Context<'_>) -> bool {
        let Some(index) = self.ledgers.chunks() else {
            return false;
        };
        let mut is_unknown =
            |target| ctx.must_look_around(target, Some(index), self.ledgers.entry_ranges());
        index.is_replaying()
            || match request {
                AdmissionRequest::Consumer(add) => add
                    .start
                    .as_ref()
                    .is_some_and(|it| !add.durable && is_unknown(it.0)),
                AdmissionRequest::Admin { op, .. } => match &**op {
                    AdminOp::Subscribe {
                        start: SeekTarget::Id(target, _),
                        ..
                    }
                    | AdminOp::Control {
                        control: Control::Skip(target, _),
                        ..
                    } => is_unknown(*target),
                    AdminOp::Transaction(_) => {
                        let mut all = self.subscriptions.iter();
                        all.any(|it| self.held_ack_awaits_scan(it.dispatcher(), ctx))
                    }
                    _ => false,
                },
                _ => false,
            }
    }

    /// Whether the outcome of a transaction waits for the same. Until then, its acks could take a part of a message.
    pub(super) fn outcome_awaits_chunks(&self, id: TxnId, ctx: &mut Context<'_>) -> bool {
        let Some(index) = self.ledgers.chunks() else {
            return false;
        };
        let all = self.subscriptions.iter();
        all.filter(|it| it.dispatcher().has_acks_of(id))
            .any(|it| index.is_replaying() || self.held_ack_awaits_scan(it.dispatcher(), ctx))
    }

    fn held_ack_awaits_scan(&self, dispatcher: &Dispatcher, ctx: &mut Context<'_>) -> bool {
        let Some(held_to) = unread_cumulative_ack(dispatcher) else {
            return false;
        };
        let (index, ranges) = (self.ledgers.chunks(), self.ledgers.entry_ranges());
        ctx.must_scan_for_ack(dispatcher.cursor(), held_to, index, ranges)
    }

    pub(super) fn on_chunks_read(
        &mut self,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: &[Position],
        ctx: &mut Context<'_>,
    ) {
        let is_open = self.is_open();
        let Some((index, ranges)) = self.ledgers.chunks_mut().filter(|_| is_open) else {
            return;
        };
        if let Err(error) = index.on_entries(result, damaged, ranges, ctx) {
            let text = format!(
                "{}: its chunked messages cannot be read: {error}",
                ctx.config.name
            );
            if !index.is_replaying() {
                self.subscriptions.on_scan_failed(&self.ledgers, &text, ctx);
            }
            return self.reject_pending_admissions(ErrorCode::PersistenceError, &text, ctx);
        }
        if !index.is_replaying() {
            self.subscriptions.drive_subscriptions(&self.ledgers, ctx);
            self.backlog_manager(ctx.config).update_trim_position(ctx);
            self.retry_admissions(|pending| pending.waits_for == WaitsFor::Log, ctx);
        }
    }
}

/// The end of the cumulative ack that a transaction holds, unless the subscription has read that far since its load.
fn unread_cumulative_ack(dispatcher: &Dispatcher) -> Option<Position> {
    let (_, held_to) = dispatcher.cursor().pending_acks()?.cumulative()?;
    (!dispatcher.has_read(held_to)).then_some(held_to)
}

fn chunk_of(publish: &Publish) -> Option<Chunk> {
    publish.is_chunk.then(|| Chunk::of(&publish.entry))?
}
