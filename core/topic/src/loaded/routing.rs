//! Routes the inputs of a loaded topic to its components.

use super::LoadedTopic;
use crate::admission_queue::WaitsFor;
use crate::backlog::trimming::on_trim_complete;
use crate::context::{Caller, Context, PendingOp};
use crate::subscription::Subscriptions;
use crate::subscription::consumers::confirm_close_consumer;
use crate::subscription::last_message_id::SearchRead;
use crate::subscription::unsubscribe::CursorDeletion;
use hulse_events::{DeadLetterResponse, ErrorCode, LogError, LogReply, StoredEntry, TopicCommand};
use hulse_model::{Position, SessionId};

impl LoadedTopic {
    /// Handles a command from a connected producer or consumer.
    pub(crate) fn handle_command(
        &mut self,
        session: SessionId,
        command: TopicCommand,
        ctx: &mut Context<'_>,
    ) {
        let command = match &mut self.participation {
            Some(participation) => participation.hold_back(session, command, ctx),
            None => Some(command),
        };
        let Some(command) = command else { return };
        match command {
            TopicCommand::PublishesDropped {
                producer_id,
                messages,
            } => self
                .publisher
                .count_dropped((session, producer_id), messages),
            TopicCommand::CloseProducer {
                request_id,
                producer_id,
            } => self.close_producer((session, producer_id), request_id, ctx),
            TopicCommand::Flow {
                consumer_id,
                permits,
            } => self
                .subscriptions
                .handle_flow(&self.ledgers, session, consumer_id, permits, ctx),
            TopicCommand::Written { consumer_id, bytes } => {
                self.subscriptions
                    .handle_written(&self.ledgers, session, consumer_id, bytes, ctx)
            }
            TopicCommand::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            } => self.subscriptions.handle_ack(
                &self.ledgers,
                (session, consumer_id),
                request_id,
                kind,
                &ids,
                ctx,
            ),
            TopicCommand::Redeliver {
                consumer_id,
                positions,
                epoch,
            } => self.subscriptions.handle_redeliver(
                &self.ledgers,
                session,
                consumer_id,
                &positions,
                epoch,
                ctx,
            ),
            TopicCommand::ChecksumMismatch {
                consumer_id,
                positions,
            } => self.handle_checksum_mismatch((session, consumer_id), &positions, ctx),
            TopicCommand::CloseConsumer {
                request_id,
                consumer_id,
                is_by_broker,
            } => {
                confirm_close_consumer(Caller::consumer(session, consumer_id, request_id), ctx);
                if !is_by_broker {
                    self.subscriptions
                        .on_closed_by_client((session, consumer_id));
                }
                self.remove_consumers(&[(session, consumer_id)], ctx);
            }
            TopicCommand::Unsubscribe {
                request_id,
                consumer_id,
                force,
            } => self.handle_unsubscribe(
                Caller::consumer(session, consumer_id, request_id),
                force,
                ctx,
            ),
            TopicCommand::Seek {
                request_id,
                consumer_id,
                target,
            } => {
                let caller = Caller::consumer(session, consumer_id, request_id);
                match ctx.config.is_non_persistent() {
                    true => self.subscriptions.ignore_seek(caller, ctx),
                    false => self.handle_seek(caller, target, ctx),
                }
            }
            TopicCommand::GetLastMessageId {
                request_id,
                consumer_id,
            } => {
                let caller = Caller::consumer(session, consumer_id, request_id);
                match ctx.config.is_non_persistent() {
                    true => self.subscriptions.reject_last_message_id(caller, ctx),
                    false => self
                        .last_message_lookup
                        .get_or_insert_default()
                        .get_last_message_id(&self.ledgers, &self.subscriptions, caller, ctx),
                }
            }
            TopicCommand::ReadConsumerStats {
                request_id,
                consumer_id,
            } => self.subscriptions.handle_consumer_stats(
                &self.ledgers,
                Caller::consumer(session, consumer_id, request_id),
                ctx,
            ),
            TopicCommand::TransactionalAck(ack) => self.handle_transactional_ack(session, ack, ctx),
            TopicCommand::ConnectionAlive { token } => self.on_probe_reply(session, token, ctx),
            TopicCommand::SessionClosed => self.on_session_closed(session, ctx),
            // Handled by `route_command` or the schema registry.
            TopicCommand::Publish(_)
            | TopicCommand::FindTopic { .. }
            | TopicCommand::Prepare { .. }
            | TopicCommand::Schema { .. }
            | TopicCommand::DeleteTopic { .. }
            | TopicCommand::Admin { .. }
            | TopicCommand::AddProducer(_)
            | TopicCommand::AddConsumer(_) => {}
        }
    }

    /// Handles the reply to an operation on the open log.
    pub(crate) fn handle_log_reply(&mut self, mut reply: LogReply, ctx: &mut Context<'_>) {
        if let Some(owner) = self.checkpoint_owner(&reply) {
            return self.on_checkpoint_reply(owner, reply, ctx);
        }
        let is_open = self.is_open();
        self.mask_aborted(&mut reply, ctx);
        match reply {
            reply if self.compaction.awaits(&reply) => self.on_compaction_reply(reply, ctx),
            LogReply::NotStored { op_id, error } => self.on_append_failed(op_id, &error, ctx),
            LogReply::Read {
                op_id,
                result,
                damaged,
            } => self.on_read(op_id, result, damaged, ctx),
            LogReply::CursorSaved {
                op_id,
                name,
                result,
            } => self.on_cursor_saved(op_id, &name, result, ctx),
            LogReply::PropertiesSet { op_id, result } => {
                match ctx.in_flight.pending_ops.remove(&op_id) {
                    Some(PendingOp::Properties(caller, changes)) => self
                        .properties
                        .on_properties_stored(caller, changes, result, ctx),
                    _ => self.publisher.on_epoch_stored(op_id, result, ctx),
                }
            }
            LogReply::BucketWritten { op_id, result } => self
                .subscriptions
                .on_bucket_written(op_id, result, is_open, ctx),
            // The compaction was aborted.
            LogReply::Compaction { .. } => {}
            LogReply::BlockRead { op_id, result }
                if matches!(
                    ctx.in_flight.pending_ops.get(&op_id),
                    Some(PendingOp::LastMessageId)
                ) =>
            {
                ctx.in_flight.pending_ops.remove(&op_id);
                self.on_last_message_read(op_id, result.map(SearchRead::Block), ctx)
            }
            LogReply::BlockRead { op_id, result }
                if self.subscriptions.is_compacted_read(op_id, ctx) =>
            {
                self.subscriptions
                    .on_compacted_block(&self.ledgers, op_id, result, ctx)
            }
            LogReply::BlockRead { op_id, result } => {
                self.subscriptions
                    .on_block_read(&self.ledgers, op_id, result, ctx)
            }
            LogReply::CursorDeleted {
                op_id,
                name,
                result,
            } => {
                match self
                    .subscriptions
                    .on_cursor_deleted(&self.ledgers, op_id, &name, result, ctx)
                {
                    Some(CursorDeletion::Done(caller)) => {
                        self.finish_unsubscribe(&name, caller, ctx)
                    }
                    Some(CursorDeletion::Failed) => {
                        self.run_replicators(ctx);
                        self.retry_admissions_if_unfenced(&name, ctx)
                    }
                    None => {}
                }
            }
            LogReply::Trimmed { first } => {
                self.ledgers.on_trimmed(first);
                self.subscriptions.clamp_cursors(&self.ledgers, ctx);
            }
            LogReply::TrimDone { op_id, result } => on_trim_complete(op_id, result, ctx),
            LogReply::WritesChecked { op_id, result } => {
                self.publisher.on_writes_checked(op_id, &result, ctx);
                self.retry_admissions(|pending| pending.waits_for == WaitsFor::WriteCheck, ctx);
            }
            LogReply::Terminated { result } => self.on_terminated(&result, ctx),
            // Handled by `route_log_reply`.
            LogReply::Stored { .. }
            | LogReply::Found { .. }
            | LogReply::Offload(_)
            | LogReply::Opened { .. }
            | LogReply::OpenFailed { .. }
            | LogReply::Deleted { .. }
            | LogReply::Closed { .. }
            | LogReply::Lost { .. } => {}
        }
    }

    /// Hides aborted entries from the reads of dispatch, compaction, the last message id and the
    /// index of dead letters, and abandoned ones from compaction.
    fn mask_aborted(&self, reply: &mut LogReply, ctx: &Context<'_>) {
        let chunks = self.ledgers.chunks();
        let abandoned = chunks.filter(|_| self.compaction.awaits(reply));
        let LogReply::Read {
            op_id,
            result: Ok(entries),
            ..
        } = reply
        else {
            return;
        };
        if let Some(buffer) = self.ledgers.buffer()
            && matches!(
                ctx.in_flight.pending_ops.get(op_id),
                None | Some(PendingOp::LastMessageId | PendingOp::DeadLetterScan(_))
            )
        {
            buffer.mask_aborted(entries, self.ledgers.entry_ranges());
        }
        for entry in entries
            .iter_mut()
            .filter(|it| abandoned.is_some_and(|index| index.is_abandoned(it.position)))
        {
            entry.body = hulse_transactions::abort_marker();
        }
    }

    /// Routes the result of a read to the operation that issued it.
    fn on_read(
        &mut self,
        op_id: u64,
        result: Result<Vec<StoredEntry>, LogError>,
        damaged: Vec<Position>,
        ctx: &mut Context<'_>,
    ) {
        let is_open = self.is_open();
        ctx.storage_stats().count_read(&result);
        match ctx.in_flight.pending_ops.remove(&op_id) {
            Some(PendingOp::SeekSearch(name)) => {
                self.subscriptions
                    .on_seek_search_read(&self.ledgers, &name, op_id, result, ctx);
                self.continue_seek(&name, ctx);
            }
            Some(PendingOp::LastMessageId) => {
                self.on_last_message_read(op_id, result.map(SearchRead::Entries), ctx)
            }
            Some(PendingOp::Markers(..) | PendingOp::DeadLetterScan(_)) if !is_open => {}
            Some(PendingOp::DeadLetterScan(from)) => {
                self.on_dead_letters_scanned(from, result, ctx)
            }
            Some(PendingOp::Markers(name, from)) => {
                self.subscriptions
                    .on_markers_read(&self.ledgers, &name, from, result, ctx)
            }
            Some(PendingOp::AdminTimeSearch(search)) => {
                self.subscriptions
                    .on_time_search_read(&self.ledgers, *search, result, ctx)
            }
            Some(PendingOp::AdminRead(caller)) => {
                Subscriptions::on_admin_entry_read(caller, result, &damaged, ctx)
            }
            Some(PendingOp::Analysis(analysis)) if !is_open => {
                analysis
                    .caller
                    .reject(ErrorCode::ServiceNotReady, "The topic was closed", ctx)
            }
            Some(PendingOp::Analysis(analysis)) => {
                self.subscriptions
                    .on_analysis_read(&self.ledgers, analysis, result, ctx)
            }
            Some(PendingOp::BacklogAge(position)) => {
                self.on_backlog_age_read(position, result, ctx)
            }
            Some(PendingOp::AgeSearch(search)) => self
                .backlog_manager(ctx.config)
                .on_age_search_read(search, result, ctx),
            Some(PendingOp::SizeScan(scan)) => self
                .backlog_manager(ctx.config)
                .on_size_scan_read(scan, result, &damaged, ctx),
            Some(PendingOp::Recount(recount)) => self.subscriptions.on_recount_read(
                &mut self.ledgers,
                recount,
                result,
                &damaged,
                is_open,
                ctx,
            ),
            Some(PendingOp::Trim(_) | PendingOp::WriteCheck(_) | PendingOp::Properties(..))
            | None => {
                self.subscriptions
                    .on_read_complete(&self.ledgers, op_id, result, damaged, ctx)
            }
        }
    }

    fn on_last_message_read(
        &mut self,
        op_id: u64,
        result: Result<SearchRead, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(lookup) = &mut self.last_message_lookup {
            lookup.on_read(&self.ledgers, &self.subscriptions, op_id, result, ctx);
        }
    }

    /// Handles a response from the dead-letter producer.
    pub(crate) fn handle_dead_letter_response(
        &mut self,
        response: DeadLetterResponse,
        ctx: &mut Context<'_>,
    ) {
        self.subscriptions
            .on_dead_letter_response(&self.ledgers, response, ctx);
    }

    /// Handles the expired deadlines of all components.
    pub(crate) fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.instant;
        for name in self.subscriptions.due_subscriptions(ctx) {
            self.subscriptions.handle_timeout(&self.ledgers, &name, ctx);
            self.remove_unused_non_durable(&name, ctx);
            let is_ready = self.is_ready();
            self.subscriptions
                .expire_if_due(&self.ledgers, &name, is_ready, ctx);
        }
        self.release_throttled(ctx);
        self.take_snapshot_if_due(ctx);
        if self.backlog.quota_deadline().is_some_and(|at| at <= now) {
            self.check_backlog(ctx);
        }
        if self.is_open() {
            self.publisher.deduplication_mut().drive(&self.ledgers, ctx);
            self.backlog_manager(ctx.config).expire_if_due(ctx);
            if self.compaction.next_deadline().is_some_and(|at| at <= now) {
                self.prepare_compaction(ctx);
                let needed_after = || self.subscriptions.tombstones_needed_after(&self.ledgers);
                self.compaction
                    .handle_timeout(&self.ledgers, needed_after, ctx);
            }
        }
    }

    fn on_session_closed(&mut self, session: SessionId, ctx: &mut Context<'_>) {
        ctx.admissions.remove_session(session);
        self.forget_transactions_of(session);
        self.publisher.drop_candidate(|(of, _)| of == session, ctx);
        for client_key in self.publisher.producers_of(session) {
            self.remove_producer(client_key, ctx);
        }
        let client_keys = self
            .subscriptions
            .on_connection_lost(&self.ledgers, session, ctx);
        self.remove_consumers(&client_keys, ctx);
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Probe(session), ctx);
    }
}
