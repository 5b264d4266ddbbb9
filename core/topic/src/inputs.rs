//! Routes session commands and log replies to their handlers.

use crate::Topic;
use crate::context::{Caller, Context, PendingOp};
use crate::deduplication;
use crate::delayed_index::unindexed::UnindexedLedgers;
use crate::ledger_sizes::LedgerSizes;
use crate::message_counts::MessageCounts;
use crate::phase::Phase;
use hulse_events::{LogReply, TopicCommand};
use hulse_model::SessionId;

impl Topic {
    pub(crate) fn handle_command(
        &mut self,
        session: SessionId,
        command: TopicCommand,
        ctx: &mut Context<'_>,
    ) {
        match command {
            TopicCommand::FindTopic {
                request_id,
                may_create,
            } => self.handle_lookup(session, request_id, may_create, ctx),
            TopicCommand::Prepare {
                request_id,
                may_create,
            } => self.prepare(session, request_id, may_create, ctx),
            // Handled by the schema registry.
            TopicCommand::Schema { .. } => {}
            TopicCommand::DeleteTopic { request_id, force } => {
                self.delete(session, request_id, force, ctx);
            }
            TopicCommand::Admin { request_id, op } => {
                self.handle_admin_op(session, request_id, op, ctx);
            }
            TopicCommand::AddProducer(add) => self.add_producer(session, add, ctx),
            TopicCommand::Publish(publish) => self.handle_publish(session, publish, ctx),
            TopicCommand::PublishesDropped {
                producer_id,
                messages,
            } => self.count_dropped((session, producer_id), messages),
            TopicCommand::CloseProducer {
                request_id,
                producer_id,
            } => {
                self.close_producer(session, producer_id, request_id, ctx);
            }
            TopicCommand::AddConsumer(add) => self.add_consumer(session, add, ctx),
            TopicCommand::Flow {
                consumer_id,
                permits,
            } => self.handle_flow(session, consumer_id, permits, ctx),
            TopicCommand::Written { consumer_id, bytes } => {
                self.handle_written(session, consumer_id, bytes, ctx)
            }
            TopicCommand::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            } => {
                self.handle_ack(session, consumer_id, request_id, kind, &ids, ctx);
            }
            TopicCommand::Redeliver {
                consumer_id,
                positions,
                epoch,
            } => {
                self.handle_redeliver(session, consumer_id, &positions, epoch, ctx);
            }
            TopicCommand::CloseConsumer {
                request_id,
                consumer_id,
            } => {
                self.close_consumer(session, consumer_id, request_id, ctx);
            }
            TopicCommand::Unsubscribe {
                request_id,
                consumer_id,
                force,
            } => {
                let client_key = (session, consumer_id);
                self.handle_unsubscribe(
                    Caller {
                        client_key,
                        request_id,
                    },
                    force,
                    ctx,
                );
            }
            TopicCommand::Seek {
                request_id,
                consumer_id,
                target,
            } => {
                let client_key = (session, consumer_id);
                let caller = Caller {
                    client_key,
                    request_id,
                };
                match self.is_non_persistent() {
                    true => self.ignore_seek(caller, ctx),
                    false => self.handle_seek(caller, target, ctx),
                }
            }
            TopicCommand::GetLastMessageId {
                request_id,
                consumer_id,
            } => {
                let client_key = (session, consumer_id);
                let caller = Caller {
                    client_key,
                    request_id,
                };
                match self.is_non_persistent() {
                    true => self.reject_last_message_id(caller, ctx),
                    false => self.get_last_message_id(caller, ctx),
                }
            }
            TopicCommand::ReadConsumerStats {
                request_id,
                consumer_id,
            } => {
                let client_key = (session, consumer_id);
                self.handle_consumer_stats(
                    Caller {
                        client_key,
                        request_id,
                    },
                    ctx,
                );
            }
            TopicCommand::ConnectionAlive { token } => self.on_probe_reply(session, token, ctx),
            TopicCommand::SessionClosed => self.on_session_closed(session, ctx),
        }
    }

    pub(crate) fn handle_log_reply(&mut self, reply: LogReply, ctx: &mut Context<'_>) {
        match reply {
            LogReply::Found { op_id, result } => {
                if let Phase::Opening { create, .. } = self.phase {
                    self.on_existence_checked(op_id, &result, create, ctx);
                }
                self.on_lookup_reply(op_id, result, ctx);
            }
            LogReply::Opened {
                entry_ranges,
                bytes,
                messages,
                delayed,
                sealed,
                cursors,
                buckets,
                properties,
                terminated,
            } => {
                self.ledger_sizes = LedgerSizes::new(bytes);
                self.message_counts = MessageCounts::new(&entry_ranges, &messages);
                self.unindexed = UnindexedLedgers::new(delayed);
                self.sealed = sealed;
                self.on_log_opened(entry_ranges, cursors, buckets, properties, terminated, ctx);
            }
            LogReply::OpenFailed { error } => self.on_open_failed(&error, ctx),
            LogReply::Stored { op_id, position } => self.on_append_complete(op_id, position, ctx),
            LogReply::NotStored { op_id, error } => self.on_append_failed(op_id, &error, ctx),
            LogReply::Read {
                op_id,
                result,
                damaged,
            } => {
                match ctx.shared.pending_ops.remove(&op_id) {
                    Some(PendingOp::SeekSearch(name)) => {
                        return self.on_seek_search_read(&name, op_id, result, ctx);
                    }
                    Some(PendingOp::LastMessageId) => {
                        return self.on_last_entries_read(op_id, result, ctx);
                    }
                    Some(PendingOp::AdminTimeSearch(search)) => {
                        return self.on_time_search_read(*search, result, ctx);
                    }
                    Some(PendingOp::AdminRead(caller)) => {
                        return Topic::on_admin_entry_read(caller, result, ctx);
                    }
                    Some(PendingOp::BacklogAge(position)) => {
                        return self.on_oldest_read(position, result, ctx);
                    }
                    Some(PendingOp::AgeSearch(search)) => {
                        return self.on_age_search_read(search, result, ctx);
                    }
                    Some(PendingOp::DeduplicationReplay) => {
                        return self.on_sequences_read(result, &damaged, ctx);
                    }
                    Some(PendingOp::Recount(recount)) => {
                        return self.on_recount_read(recount, result, &damaged, ctx);
                    }
                    Some(PendingOp::Trim(_) | PendingOp::Properties(..)) | None => {}
                }
                // An unexpected reply belongs to a log that was lost.
                let Some(name) = ctx.shared.reads.remove(&op_id) else {
                    return;
                };
                self.with_subscription(&name, ctx, |subscription, view, ctx| {
                    subscription.on_read_complete(op_id, result, damaged, view, ctx);
                });
            }
            LogReply::CursorSaved {
                op_id,
                name,
                result,
            } => match name == deduplication::CURSOR_NAME {
                true => self.on_sequences_saved(op_id, result, ctx),
                false => self.on_cursor_saved(op_id, &name, result, ctx),
            },
            LogReply::PropertiesSet { op_id, result } => {
                match ctx.shared.pending_ops.remove(&op_id) {
                    Some(PendingOp::Properties(caller, changes)) => {
                        self.on_properties_stored(caller, changes, result, ctx);
                    }
                    _ => self.on_epoch_stored(op_id, result, ctx),
                }
            }
            LogReply::BucketWritten { op_id, result } => self.on_bucket_written(op_id, result, ctx),
            LogReply::BlockRead { op_id, result } => self.on_block_read(op_id, result, ctx),
            LogReply::CursorDeleted {
                op_id,
                name,
                result,
            } => self.on_cursor_deleted(op_id, &name, result, ctx),
            LogReply::Trimmed { first } => self.on_trimmed(first, ctx),
            LogReply::TrimDone { op_id, result } => self.on_trim_complete(op_id, result, ctx),
            LogReply::Terminated { result } => self.on_terminated(result, ctx),
            LogReply::Deleted { result } => self.on_log_deleted(result, ctx),
            LogReply::Closed { due } => self.on_log_closed(due, ctx),
            LogReply::Lost { error } => self.on_log_lost(&error, ctx),
        }
    }
}
