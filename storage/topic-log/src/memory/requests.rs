//! Serves requests on an open in-memory log.

use super::MemoryLogs;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::{LogError, LogReply, LogRequest, StoredEntry};
use hulse_io::Rng;
use hulse_model::{Position, TopicName};

impl MemoryLogs {
    pub(super) fn execute_on_open_log(
        &mut self,
        topic: &TopicName,
        request: LogRequest,
        rng: &mut dyn Rng,
    ) {
        use LogRequest as R;
        match request {
            R::Append { .. } | R::Read { .. } | R::ReadAt { .. } => {
                self.serve_entries(topic, request, rng)
            }
            R::CreateCursor { .. } | R::SaveCursor { .. } | R::DeleteCursor { .. } => {
                self.serve_cursors(topic, request, rng)
            }
            R::SetProperties { .. }
            | R::WriteBucket { .. }
            | R::ReadBlock { .. }
            | R::Compaction(_)
            | R::DeleteBuckets { .. } => self.serve_properties_and_buckets(topic, request, rng),
            R::Trim { .. } | R::TrimNow { .. } | R::Terminate | R::Delete | R::Close => {
                self.serve_lifecycle(topic, request)
            }
            R::CheckWrites { op_id } => {
                let result = Ok(());
                self.push_reply(topic, LogReply::WritesChecked { op_id, result });
            }
            R::Offload { .. } => self.serve_lifecycle(topic, request),
            R::Find { .. } | R::FindAndCount { .. } | R::Open { .. } | R::DeleteUnopened => {}
        }
    }

    fn serve_entries(&mut self, topic: &TopicName, request: LogRequest, rng: &mut dyn Rng) {
        let faults = self.faults;
        let Some(log) = self.logs.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::Append { op_id, .. } if log.terminated.is_some() => {
                let error = LogError::Terminated(topic.to_string());
                self.push_reply(topic, LogReply::NotStored { op_id, error });
            }
            LogRequest::Append { op_id, body, .. } if rng.chance(faults.not_stored, 1000) => {
                log.unconfirmed.push(body);
                self.push_reply(
                    topic,
                    LogReply::NotStored {
                        op_id,
                        error: injected_timeout(),
                    },
                );
                self.fail_queued_appends(topic, &injected_timeout());
            }
            LogRequest::Append { op_id, body, .. } => {
                let position = log.store(
                    body,
                    &mut self.last_ledger,
                    rng.chance(faults.rollover, 1000),
                );
                self.push_reply(topic, LogReply::Stored { op_id, position });
            }
            request @ (LogRequest::Read { .. } | LogRequest::ReadAt { .. })
                if rng.chance(faults.not_read, 1000) =>
            {
                self.fail(topic, request, &injected_timeout());
            }
            LogRequest::Read {
                op_id,
                from,
                until,
                entries_max,
                bytes_max,
            } => {
                let read = log.read(from, until, entries_max, bytes_max);
                self.push_read_reply(topic, op_id, read);
            }
            LogRequest::ReadAt {
                op_id,
                mut positions,
            } => {
                positions.sort_unstable();
                positions.dedup();
                let (damaged, intact): (Vec<_>, Vec<_>) = positions
                    .into_iter()
                    .partition(|position| log.damaged.contains(position));
                let entries = intact
                    .into_iter()
                    .filter_map(|position| log.entry(position))
                    .collect();
                self.push_read_reply(topic, op_id, (entries, damaged));
            }
            _ => {}
        }
    }

    fn push_read_reply(
        &mut self,
        topic: &TopicName,
        op_id: OpId,
        (entries, damaged): (Vec<StoredEntry>, Vec<Position>),
    ) {
        let result = Ok(entries);
        let reply = LogReply::Read {
            op_id,
            result,
            damaged,
        };
        self.push_reply(topic, reply);
    }

    fn serve_cursors(&mut self, topic: &TopicName, request: LogRequest, rng: &mut dyn Rng) {
        let faults = self.faults;
        let Some(log) = self.logs.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::CreateCursor {
                op_id,
                name,
                snapshot,
            } => {
                let result = log.create_cursor(&name, snapshot);
                self.push_reply(
                    topic,
                    LogReply::CursorSaved {
                        op_id,
                        name,
                        result,
                    },
                );
            }
            LogRequest::SaveCursor {
                op_id,
                name,
                record,
            } if rng.chance(faults.not_saved, 1000) => {
                if !(log.needs_snapshot.contains(&name) && matches!(record, CursorRecord::Delta(_)))
                {
                    log.maybe_save(name.clone(), record, rng);
                }
                log.needs_snapshot.insert(name.clone());
                self.push_reply(
                    topic,
                    LogReply::CursorSaved {
                        op_id,
                        name,
                        result: Err(injected_timeout()),
                    },
                );
            }
            LogRequest::SaveCursor {
                op_id,
                name,
                record,
            } => {
                let result = log.save(&name, record);
                self.push_reply(
                    topic,
                    LogReply::CursorSaved {
                        op_id,
                        name,
                        result,
                    },
                );
            }
            LogRequest::DeleteCursor { op_id, name } => {
                log.cursors.remove(&name);
                log.needs_snapshot.remove(&name);
                self.push_reply(
                    topic,
                    LogReply::CursorDeleted {
                        op_id,
                        name,
                        result: Ok(()),
                    },
                );
            }
            _ => {}
        }
    }

    fn serve_properties_and_buckets(
        &mut self,
        topic: &TopicName,
        request: LogRequest,
        rng: &mut dyn Rng,
    ) {
        let faults = self.faults;
        let Some(log) = self.logs.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::SetProperties { op_id, changes } => {
                let fails = rng.chance(faults.not_saved, 1000);
                if !fails || rng.chance(500, 1000) {
                    for (key, value) in changes {
                        match value {
                            Some(value) => log.properties.insert(key, value),
                            None => log.properties.remove(&key),
                        };
                    }
                }
                let result = if fails {
                    Err(injected_timeout())
                } else {
                    Ok(())
                };
                self.push_reply(topic, LogReply::PropertiesSet { op_id, result });
            }
            LogRequest::WriteBucket { op_id, blocks } => {
                let fails = rng.chance(faults.not_saved, 1000);
                let written = !fails || rng.chance(500, 1000);
                let bucket = match written {
                    true => log.write_bucket(blocks, &mut self.last_ledger),
                    false => 0,
                };
                let result = if fails {
                    Err(injected_timeout())
                } else {
                    Ok(bucket)
                };
                self.push_reply(topic, LogReply::BucketWritten { op_id, result });
            }
            request @ LogRequest::ReadBlock { .. } if rng.chance(faults.not_read, 1000) => {
                self.fail(topic, request, &injected_timeout());
            }
            LogRequest::ReadBlock {
                op_id,
                bucket,
                block,
            } => {
                let result = log.block(bucket, block);
                self.push_reply(topic, LogReply::BlockRead { op_id, result });
            }
            LogRequest::Compaction(request) => {
                if let Some(reply) = log.compaction.serve(request, &mut self.last_ledger) {
                    self.push_reply(topic, reply);
                }
            }
            LogRequest::DeleteBuckets { buckets } => {
                log.buckets.retain(|bucket, _| !buckets.contains(bucket));
            }
            _ => {}
        }
    }

    /// Handles trim, terminate, delete and close.
    fn serve_lifecycle(&mut self, topic: &TopicName, request: LogRequest) {
        let Some(log) = self.logs.get_mut(topic) else {
            return;
        };
        match request {
            LogRequest::Trim { up_to, .. } => {
                if let Some(first) = log.trim(up_to) {
                    self.push_reply(topic, LogReply::Trimmed { first });
                }
            }
            LogRequest::TrimNow { op_id, up_to, .. } => {
                if let Some(first) = log.trim(up_to) {
                    self.push_reply(topic, LogReply::Trimmed { first });
                }
                let result = Ok(());
                self.push_reply(topic, LogReply::TrimDone { op_id, result });
            }
            LogRequest::Offload { .. } => {
                let result = Err("a log in memory cannot offload".to_owned());
                let event = hulse_events::offload::OffloadEvent::Finished { result };
                self.push_reply(topic, LogReply::Offload(event));
            }
            LogRequest::Terminate => {
                let last = log.entries.last_key_value().map(|(last, _)| *last);
                let last = *log
                    .terminated
                    .get_or_insert(last.unwrap_or(Position::EARLIEST));
                log.unconfirmed.clear();
                log.ledger = None;
                self.push_reply(topic, LogReply::Terminated { result: Ok(last) });
            }
            LogRequest::Delete => {
                self.logs.remove(topic);
                self.open.remove(topic);
                self.push_reply(topic, LogReply::Deleted { result: Ok(()) });
            }
            LogRequest::Close => {
                log.unconfirmed.clear();
                log.needs_snapshot.clear();
                self.open.remove(topic);
                self.push_reply(topic, LogReply::Closed { due: None });
            }
            _ => {}
        }
    }
}

fn injected_timeout() -> LogError {
    LogError::Timeout("injected fault".to_owned())
}
