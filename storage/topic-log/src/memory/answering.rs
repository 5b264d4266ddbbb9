//! What a log that is open answers.

use super::MemoryLogs;
use hulse_events::log::{CursorRecord, Ticket};
use hulse_events::{LogError, LogReply, LogRequest, StoredEntry};
use hulse_io::Dice;
use hulse_model::{Position, TopicName};

impl MemoryLogs {
    pub(super) fn carry_out_open(
        &mut self,
        topic: &TopicName,
        request: LogRequest,
        dice: &mut dyn Dice,
    ) {
        use LogRequest as R;
        match request {
            R::Append { .. } | R::Read { .. } | R::ReadAt { .. } => {
                self.serve_entries(topic, request, dice)
            }
            R::CreateCursor { .. } | R::SaveCursor { .. } | R::DeleteCursor { .. } => {
                self.serve_cursors(topic, request, dice)
            }
            R::SetProperties { .. }
            | R::WriteBucket { .. }
            | R::ReadBlock { .. }
            | R::ForgetBuckets { .. } => self.serve_what_lies_beside(topic, request, dice),
            R::Trim { .. } | R::TrimNow { .. } | R::Terminate | R::Delete | R::Close => {
                self.end(topic, request)
            }
            R::Find { .. } | R::Open { .. } | R::Raze => {}
        }
    }

    fn serve_entries(&mut self, topic: &TopicName, request: LogRequest, dice: &mut dyn Dice) {
        let trouble = self.trouble;
        let Some(kept) = self.kept.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::Append { ticket, .. } if kept.terminated.is_some() => {
                let error = LogError::Terminated(topic.to_string());
                self.say(topic, LogReply::NotStored { ticket, error });
            }
            LogRequest::Append { ticket, body, .. } if dice.chance(trouble.not_stored, 1000) => {
                kept.ghosts.push(body);
                self.say(
                    topic,
                    LogReply::NotStored {
                        ticket,
                        error: late(),
                    },
                );
                self.fail_appends_behind(topic, &late());
            }
            LogRequest::Append { ticket, body, .. } => {
                let position =
                    kept.store(body, &mut self.last_ledger, dice.chance(trouble.roll, 1000));
                self.say(topic, LogReply::Stored { ticket, position });
            }
            request @ (LogRequest::Read { .. } | LogRequest::ReadAt { .. })
                if dice.chance(trouble.not_read, 1000) =>
            {
                self.fail(topic, request, &late());
            }
            LogRequest::Read {
                ticket,
                from,
                until,
                entries_max,
                bytes_max,
            } => {
                let read = kept.read(from, until, entries_max, bytes_max);
                self.say_read(topic, ticket, read);
            }
            LogRequest::ReadAt {
                ticket,
                mut positions,
            } => {
                positions.sort_unstable();
                positions.dedup();
                let (damaged, fine): (Vec<_>, Vec<_>) = positions
                    .into_iter()
                    .partition(|position| kept.damaged.contains(position));
                let entries = fine
                    .into_iter()
                    .filter_map(|position| kept.entry(position))
                    .collect();
                self.say_read(topic, ticket, (entries, damaged));
            }
            _ => {}
        }
    }

    fn say_read(
        &mut self,
        topic: &TopicName,
        ticket: Ticket,
        (entries, damaged): (Vec<StoredEntry>, Vec<Position>),
    ) {
        let result = Ok(entries);
        let reply = LogReply::Read {
            ticket,
            result,
            damaged,
        };
        self.say(topic, reply);
    }

    fn serve_cursors(&mut self, topic: &TopicName, request: LogRequest, dice: &mut dyn Dice) {
        let trouble = self.trouble;
        let Some(kept) = self.kept.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::CreateCursor {
                ticket,
                name,
                snapshot,
            } => {
                let result = kept.create_cursor(&name, snapshot);
                self.say(
                    topic,
                    LogReply::CursorSaved {
                        ticket,
                        name,
                        result,
                    },
                );
            }
            LogRequest::SaveCursor {
                ticket,
                name,
                record,
            } if dice.chance(trouble.not_saved, 1000) => {
                if !(kept.broken.contains(&name) && matches!(record, CursorRecord::Delta(_))) {
                    kept.may_save(name.clone(), record, dice);
                }
                kept.broken.insert(name.clone());
                self.say(
                    topic,
                    LogReply::CursorSaved {
                        ticket,
                        name,
                        result: Err(late()),
                    },
                );
            }
            LogRequest::SaveCursor {
                ticket,
                name,
                record,
            } => {
                let result = kept.save(&name, record);
                self.say(
                    topic,
                    LogReply::CursorSaved {
                        ticket,
                        name,
                        result,
                    },
                );
            }
            LogRequest::DeleteCursor { ticket, name } => {
                kept.cursors.remove(&name);
                kept.broken.remove(&name);
                self.say(
                    topic,
                    LogReply::CursorDeleted {
                        ticket,
                        name,
                        result: Ok(()),
                    },
                );
            }
            _ => {}
        }
    }

    /// Properties and buckets.
    fn serve_what_lies_beside(
        &mut self,
        topic: &TopicName,
        request: LogRequest,
        dice: &mut dyn Dice,
    ) {
        let trouble = self.trouble;
        let Some(kept) = self.kept.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::SetProperties { ticket, changes } => {
                let fails = dice.chance(trouble.not_saved, 1000);
                if !fails || dice.chance(500, 1000) {
                    for (key, value) in changes {
                        match value {
                            Some(value) => kept.properties.insert(key, value),
                            None => kept.properties.remove(&key),
                        };
                    }
                }
                let result = if fails { Err(late()) } else { Ok(()) };
                self.say(topic, LogReply::PropertiesSet { ticket, result });
            }
            LogRequest::WriteBucket { ticket, blocks } => {
                let fails = dice.chance(trouble.not_saved, 1000);
                let written = !fails || dice.chance(500, 1000);
                let bucket = match written {
                    true => kept.write_bucket(blocks, &mut self.last_ledger),
                    false => 0,
                };
                let result = if fails { Err(late()) } else { Ok(bucket) };
                self.say(topic, LogReply::BucketWritten { ticket, result });
            }
            request @ LogRequest::ReadBlock { .. } if dice.chance(trouble.not_read, 1000) => {
                self.fail(topic, request, &late());
            }
            LogRequest::ReadBlock {
                ticket,
                bucket,
                block,
            } => {
                let result = kept.block(bucket, block);
                self.say(topic, LogReply::BlockRead { ticket, result });
            }
            LogRequest::ForgetBuckets { buckets } => {
                kept.buckets.retain(|bucket, _| !buckets.contains(bucket));
            }
            _ => {}
        }
    }

    /// What ends a part of the log, or all of it.
    fn end(&mut self, topic: &TopicName, request: LogRequest) {
        let Some(kept) = self.kept.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::Trim { up_to, .. } => {
                if let Some(first) = kept.trim(up_to) {
                    self.say(topic, LogReply::Trimmed { first });
                }
            }
            LogRequest::TrimNow { ticket, up_to, .. } => {
                if let Some(first) = kept.trim(up_to) {
                    self.say(topic, LogReply::Trimmed { first });
                }
                let result = Ok(());
                self.say(topic, LogReply::TrimDone { ticket, result });
            }
            LogRequest::Terminate => {
                let last = kept.entries.last_key_value().map(|(last, _)| *last);
                let last = *kept
                    .terminated
                    .get_or_insert(last.unwrap_or(Position::EARLIEST));
                kept.ghosts.clear();
                kept.ledger = None;
                self.say(topic, LogReply::Terminated { result: Ok(last) });
            }
            LogRequest::Delete => {
                self.kept.remove(topic);
                self.open.remove(topic);
                self.say(topic, LogReply::Deleted { result: Ok(()) });
            }
            LogRequest::Close => {
                kept.ghosts.clear();
                kept.broken.clear();
                self.open.remove(topic);
                self.say(topic, LogReply::Closed { due: None });
            }
            _ => {}
        }
    }
}

fn late() -> LogError {
    LogError::Timeout("made to fail".to_owned())
}
