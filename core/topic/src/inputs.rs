//! Which room takes which letter, and which answer of the log.

use crate::Topic;
use crate::deduplication;
use crate::delays::unread::Unread;
use crate::phase::Phase;
use crate::tally::Tally;
use crate::turn::{Asker, Quest, Turn};
use crate::volume::Volume;
use hulse_events::{LogReply, TopicLetter};
use hulse_model::SessionId;

impl Topic {
    /// A session wrote.
    pub(crate) fn letter(&mut self, session: SessionId, letter: TopicLetter, turn: &mut Turn<'_>) {
        match letter {
            TopicLetter::FindTopic {
                request_id,
                may_create,
            } => self.find(session, request_id, may_create, turn),
            TopicLetter::Prepare {
                request_id,
                may_create,
            } => self.prepare(session, request_id, may_create, turn),
            // For the registry beside the topics.
            TopicLetter::Schema { .. } => {}
            TopicLetter::DeleteTopic { request_id, force } => {
                self.delete(session, request_id, force, turn);
            }
            TopicLetter::DoTask { request_id, task } => {
                self.do_task(session, request_id, task, turn);
            }
            TopicLetter::AddProducer(add) => self.add_producer(session, add, turn),
            TopicLetter::Publish(publish) => self.publish(session, publish, turn),
            TopicLetter::PublishesDropped {
                producer_id,
                messages,
            } => self.count_dropped((session, producer_id), messages),
            TopicLetter::CloseProducer {
                request_id,
                producer_id,
            } => {
                self.close_producer(session, producer_id, request_id, turn);
            }
            TopicLetter::AddConsumer(add) => self.add_consumer(session, add, turn),
            TopicLetter::Flow {
                consumer_id,
                permits,
            } => self.flow(session, consumer_id, permits, turn),
            TopicLetter::Written { consumer_id, bytes } => {
                self.written(session, consumer_id, bytes, turn)
            }
            TopicLetter::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            } => {
                self.ack(session, consumer_id, request_id, kind, &ids, turn);
            }
            TopicLetter::Redeliver {
                consumer_id,
                positions,
                epoch,
            } => {
                self.redeliver(session, consumer_id, &positions, epoch, turn);
            }
            TopicLetter::CloseConsumer {
                request_id,
                consumer_id,
            } => {
                self.close_consumer(session, consumer_id, request_id, turn);
            }
            TopicLetter::Unsubscribe {
                request_id,
                consumer_id,
                force,
            } => {
                let seat = (session, consumer_id);
                self.unsubscribe(Asker { seat, request_id }, force, turn);
            }
            TopicLetter::Seek {
                request_id,
                consumer_id,
                target,
            } => {
                let seat = (session, consumer_id);
                let asker = Asker { seat, request_id };
                match self.only_passes() {
                    true => self.passes_over(asker, turn),
                    false => self.seek(asker, target, turn),
                }
            }
            TopicLetter::GetLastMessageId {
                request_id,
                consumer_id,
            } => {
                let seat = (session, consumer_id);
                let asker = Asker { seat, request_id };
                match self.only_passes() {
                    true => self.refuse_last_id(asker, turn),
                    false => self.get_last_message_id(asker, turn),
                }
            }
            TopicLetter::ReadConsumerStats {
                request_id,
                consumer_id,
            } => {
                let seat = (session, consumer_id);
                self.report_consumer(Asker { seat, request_id }, turn);
            }
            TopicLetter::StillHere { token } => self.still_here(session, token, turn),
            TopicLetter::SessionGone => self.session_gone(session, turn),
        }
    }

    /// The log answered.
    pub(crate) fn log_replied(&mut self, reply: LogReply, turn: &mut Turn<'_>) {
        match reply {
            LogReply::Found { ticket, result } => {
                if let Phase::Opening { create, .. } = self.phase {
                    self.looked_around(ticket, &result, create, turn);
                }
                self.found(ticket, result, turn);
            }
            LogReply::Opened {
                extent,
                bytes,
                messages,
                delayed,
                sealed,
                cursors,
                buckets,
                properties,
                terminated,
            } => {
                self.volume = Volume::new(bytes);
                self.tally = Tally::new(&extent, &messages);
                self.unread = Unread::of(delayed);
                self.sealed = sealed;
                self.opened(extent, cursors, buckets, properties, terminated, turn);
            }
            LogReply::OpenFailed { error } => self.open_failed(&error, turn),
            LogReply::Stored { ticket, position } => self.stored(ticket, position, turn),
            LogReply::NotStored { ticket, error } => self.not_stored(ticket, &error, turn),
            LogReply::Read {
                ticket,
                result,
                damaged,
            } => {
                match turn.errands.quests.remove(&ticket) {
                    Some(Quest::Time(name)) => return self.searched(&name, ticket, result, turn),
                    Some(Quest::LastId) => return self.last_entries_read(ticket, result, turn),
                    Some(Quest::Date(dating)) => return self.dated(*dating, result, turn),
                    Some(Quest::Entry(asker)) => return Topic::entry_read(asker, result, turn),
                    Some(Quest::Oldest(position)) => {
                        return self.oldest_read(position, result, turn);
                    }
                    Some(Quest::Old(search)) => {
                        return self.old_read(search, result, turn);
                    }
                    Some(Quest::Sequences) => return self.sequences_read(result, &damaged, turn),
                    Some(Quest::Count(counting)) => {
                        return self.counted(counting, result, &damaged, turn);
                    }
                    Some(Quest::Trim(_) | Quest::Properties(..)) | None => {}
                }
                // An answer that nobody waits for is of a log that was lost.
                let Some(name) = turn.errands.readers.remove(&ticket) else {
                    return;
                };
                self.with(&name, turn, |subscription, view, turn| {
                    subscription.read_done(ticket, result, damaged, view, turn);
                });
            }
            LogReply::CursorSaved {
                ticket,
                name,
                result,
            } => match name == deduplication::CURSOR {
                true => self.sequences_saved(ticket, result, turn),
                false => self.cursor_saved(ticket, &name, result, turn),
            },
            LogReply::PropertiesSet { ticket, result } => {
                match turn.errands.quests.remove(&ticket) {
                    Some(Quest::Properties(asker, changes)) => {
                        self.properties_changed(asker, changes, result, turn);
                    }
                    _ => self.epoch_set(ticket, result, turn),
                }
            }
            LogReply::BucketWritten { ticket, result } => self.bucket_written(ticket, result, turn),
            LogReply::BlockRead { ticket, result } => self.block_read(ticket, result, turn),
            LogReply::CursorDeleted {
                ticket,
                name,
                result,
            } => self.cursor_deleted(ticket, &name, result, turn),
            LogReply::Trimmed { first } => self.trimmed(first, turn),
            LogReply::TrimDone { ticket, result } => self.trim_done(ticket, result, turn),
            LogReply::Terminated { result } => self.terminated(result, turn),
            LogReply::Deleted { result } => self.log_deleted(result, turn),
            LogReply::Closed { due } => self.closed(due, turn),
            LogReply::Lost { error } => self.lost(&error, turn),
        }
    }
}
