//! An in-memory topic log. The test controls when requests complete and whether they fail.

use bytes::Bytes;
use hulse_events::compaction::CompactedLedger;
use hulse_events::log::{BucketId, CursorRecord, LedgerMessages, SavedBucket, TopicExistence};
use hulse_events::source_stamp::LogHistory;
use hulse_events::{LogContents, LogError, LogReply, LogRequest, SavedCursor, StoredEntry};
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Debug)]
pub struct MemoryLog {
    pub requests: VecDeque<LogRequest>,
    pub existence: TopicExistence,
    pub is_open: bool,
    pub entries: BTreeMap<Position, Bytes>,
    /// Message count per ledger. Missing for ledgers that were open during a crash.
    pub messages: BTreeMap<i64, LedgerMessages>,
    /// The latest delivery time per ledger.
    pub delayed: BTreeMap<i64, u64>,
    pub sealed: Vec<(i64, u64)>,
    pub cursors: BTreeMap<String, SavedCursor>,
    pub properties: BTreeMap<String, String>,
    pub buckets: BTreeMap<BucketId, Vec<Bytes>>,
    pub blocks_read: u64,
    pub entries_read: u64,
    pub buckets_to_fail: u32,
    /// Reads give up these entries, as with `autoSkipNonRecoverableData`.
    pub damaged: BTreeSet<Position>,
    /// Reads fail at these entries.
    pub unreadable: BTreeSet<Position>,
    pub trims: Vec<Position>,
    /// Whether the last trim was requested because the topic has no subscription.
    pub trims_without_subscription: bool,
    pub compacted: Option<CompactedLedger>,
    pub terminated: Option<Position>,
    pub saves: u64,
    pub entries_per_ledger: i64,
    /// Number of upcoming requests of each kind that fail.
    pub appends_to_fail: u32,
    pub saves_to_fail: u32,
    pub reads_to_fail: u32,
    pub blocks_to_fail: u32,
    pub deletes_to_fail: u32,
    /// The errors of the next cursor saves.
    pub save_errors: VecDeque<LogError>,
    pub check_error: Option<LogError>,
    pub open_error: Option<LogError>,
    pub find_error: Option<LogError>,
    /// The next open is the first after a restore.
    pub is_restored: bool,
    last: Position,
    last_bucket: BucketId,
}

impl MemoryLog {
    pub fn new() -> MemoryLog {
        MemoryLog {
            requests: VecDeque::new(),
            existence: TopicExistence {
                exists: false,
                namespace_exists: true,
                ..TopicExistence::default()
            },
            is_open: false,
            entries: BTreeMap::new(),
            messages: BTreeMap::new(),
            delayed: BTreeMap::new(),
            sealed: Vec::new(),
            cursors: BTreeMap::new(),
            properties: BTreeMap::new(),
            buckets: BTreeMap::new(),
            blocks_read: 0,
            entries_read: 0,
            buckets_to_fail: 0,
            damaged: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            trims: Vec::new(),
            trims_without_subscription: false,
            compacted: None,
            terminated: None,
            saves: 0,
            entries_per_ledger: i64::MAX,
            appends_to_fail: 0,
            saves_to_fail: 0,
            reads_to_fail: 0,
            blocks_to_fail: 0,
            deletes_to_fail: 0,
            save_errors: VecDeque::new(),
            check_error: None,
            open_error: None,
            find_error: None,
            is_restored: false,
            last: Position::new(0, -1),
            last_bucket: 0,
        }
    }

    /// Simulates a crash. Pending requests have no effect here, although in a real log they might.
    pub fn crash(&mut self) {
        self.requests.clear();
        if std::mem::take(&mut self.is_open) {
            self.messages.remove(&self.last.ledger);
            self.delayed.remove(&self.last.ledger);
        }
    }

    /// Completes the pending request at `index`.
    pub fn complete(&mut self, index: usize) -> Option<LogReply> {
        let request = self.requests.remove(index)?;
        Some(match request {
            LogRequest::Find { op_id } | LogRequest::FindAndCount { op_id } => {
                let result = self.find_error.clone().map_or(Ok(self.existence), Err);
                LogReply::Found { op_id, result }
            }
            LogRequest::Open { create } => self.open(create),
            LogRequest::OpenToDelete => self.open(false),
            LogRequest::Append {
                op_id,
                body,
                messages,
                deliver_at_ms,
            } => {
                let reply = self.append(op_id, messages, body);
                if let (LogReply::Stored { position, .. }, Some(due_ms)) = (&reply, deliver_at_ms) {
                    let until = self.delayed.entry(position.ledger).or_default();
                    *until = due_ms.max(*until);
                }
                reply
            }
            LogRequest::Read {
                op_id,
                from,
                until,
                entries_max,
                bytes_max,
            } => self.read(op_id, from, until, entries_max, bytes_max),
            LogRequest::ReadAt { op_id, positions } => self.read_at(op_id, &positions),
            LogRequest::CreateCursor {
                op_id,
                name,
                snapshot,
            } => {
                // As in the real log, creating an existing cursor fails.
                let fails =
                    take_failure(&mut self.saves_to_fail) || self.cursors.contains_key(&name);
                if !fails {
                    let cursor = SavedCursor {
                        name: name.clone(),
                        snapshot,
                        deltas: Vec::new(),
                        lost: None,
                    };
                    self.cursors.insert(name.clone(), cursor);
                }
                LogReply::CursorSaved {
                    op_id,
                    name,
                    result: outcome(fails),
                }
            }
            LogRequest::SaveCursor {
                op_id,
                name,
                record,
            } => self.save(op_id, name, record),
            LogRequest::DeleteCursor { op_id, name } => {
                let fails = take_failure(&mut self.deletes_to_fail);
                if !fails {
                    self.cursors.remove(&name);
                }
                LogReply::CursorDeleted {
                    op_id,
                    name,
                    result: outcome(fails),
                }
            }
            LogRequest::SetProperties { op_id, changes } => {
                // As in the real log, reserved properties cannot be set.
                let own = ["hulse.deleting", "hulse.buckets", "hulse.dropped"];
                let is_own = changes.iter().any(|(key, _)| own.contains(&key.as_str()));
                let fails = take_failure(&mut self.saves_to_fail) || is_own;
                for (key, value) in changes.into_iter().filter(|_| !fails) {
                    match value {
                        Some(value) => self.properties.insert(key, value),
                        None => self.properties.remove(&key),
                    };
                }
                LogReply::PropertiesSet {
                    op_id,
                    result: outcome(fails),
                }
            }
            LogRequest::WriteBucket { op_id, blocks } => {
                self.last_bucket += 1;
                let fails = take_failure(&mut self.buckets_to_fail);
                if !fails {
                    self.buckets.insert(self.last_bucket, blocks);
                }
                let result = outcome(fails).map(|()| self.last_bucket);
                LogReply::BucketWritten { op_id, result }
            }
            LogRequest::ReadBlock {
                op_id,
                bucket,
                block,
            } => {
                self.blocks_read += 1;
                let fails =
                    take_failure(&mut self.blocks_to_fail) || take_failure(&mut self.reads_to_fail);
                let blocks = self.buckets.get(&bucket);
                let found = blocks.and_then(|blocks| blocks.get(block as usize).cloned());
                let missing = || LogError::Damaged("no such block".to_owned());
                let result = outcome(fails).and_then(|()| found.ok_or_else(missing));
                LogReply::BlockRead { op_id, result }
            }
            LogRequest::Compaction(_) => panic!("compaction is tested in the shard, on real logs"),
            LogRequest::DeleteBuckets { buckets } => {
                self.buckets.retain(|bucket, _| !buckets.contains(bucket));
                return None;
            }
            LogRequest::Trim {
                up_to,
                no_subscription,
            } => {
                self.trims_without_subscription = no_subscription;
                self.trims.push(up_to);
                return None;
            }
            LogRequest::TrimNow { op_id, up_to, .. } => {
                self.trims.push(up_to);
                let result = outcome(take_failure(&mut self.saves_to_fail));
                LogReply::TrimDone { op_id, result }
            }
            LogRequest::CheckWrites { op_id } => {
                let result = self.check_error.clone().map_or(Ok(()), Err);
                LogReply::WritesChecked { op_id, result }
            }
            LogRequest::Offload { .. } => return None,
            LogRequest::Terminate => {
                let last = self.entries.last_key_value().map(|(last, _)| *last);
                let last = last.unwrap_or(Position::EARLIEST);
                self.terminated.get_or_insert(last);
                let result = outcome(take_failure(&mut self.saves_to_fail)).map(|()| last);
                LogReply::Terminated { result }
            }
            LogRequest::DeleteUnopened => {
                assert!(!self.is_open, "DeleteUnopened on an open log");
                self.existence.exists = false;
                LogReply::Deleted { result: Ok(()) }
            }
            LogRequest::Delete => {
                assert!(self.is_open, "deleted while not open");
                self.is_open = false;
                let fails = take_failure(&mut self.deletes_to_fail);
                if !fails {
                    self.existence.exists = false;
                    self.entries.clear();
                    self.cursors.clear();
                    self.buckets.clear();
                    self.properties.clear();
                }
                LogReply::Deleted {
                    result: outcome(fails),
                }
            }
            LogRequest::Close => {
                assert!(self.is_open, "closed while not open");
                self.is_open = false;
                LogReply::Closed { due: None }
            }
        })
    }

    fn open(&mut self, create: bool) -> LogReply {
        assert!(!self.is_open, "opened twice");
        if let Some(error) = self.open_error.clone() {
            return LogReply::OpenFailed { error };
        }
        if !self.existence.exists && !create {
            return LogReply::OpenFailed {
                error: LogError::NoSuchTopic("t".to_owned()),
            };
        }
        self.existence.exists = true;
        self.is_open = true;
        let mut ranges: Vec<(i64, i64)> = Vec::new();
        let mut bytes: Vec<(i64, u64)> = Vec::new();
        for (position, body) in &self.entries {
            let size = body.len() as u64;
            match (ranges.last_mut(), bytes.last_mut()) {
                (Some(last), Some(sum)) if last.0 == position.ledger => {
                    last.1 = position.entry;
                    sum.1 += size;
                }
                _ => {
                    ranges.push((position.ledger, position.entry));
                    bytes.push((position.ledger, size));
                }
            }
        }
        // A new owner writes to a new ledger.
        self.last = Position::new(self.last.ledger + 1, -1);
        LogReply::Opened(Box::new(LogContents {
            entry_ranges: ranges,
            bytes,
            messages: self.messages.values().copied().collect(),
            delayed: self.delayed.clone().into_iter().collect(),
            sealed: self.sealed.clone(),
            history: Box::new(LogHistory {
                follows_restore: std::mem::take(&mut self.is_restored),
                ..LogHistory::default()
            }),
            cursors: self.cursors.values().cloned().collect(),
            buckets: self.saved_buckets(),
            compacted: self.compacted.map(Box::new),
            properties: self.properties.clone().into_iter().collect(),
            terminated: self.terminated,
        }))
    }

    fn saved_buckets(&self) -> Vec<SavedBucket> {
        let all = self.buckets.iter();
        let all = all.map(|(bucket, blocks)| SavedBucket {
            bucket: *bucket,
            blocks: blocks.len() as u32,
            last: blocks.last().cloned().unwrap_or_default(),
        });
        all.collect()
    }

    fn append(&mut self, op_id: u64, messages: u32, body: Bytes) -> LogReply {
        assert!(self.is_open, "append to a log that is not open");
        if self.terminated.is_some() {
            let error = LogError::Terminated("t".to_owned());
            return LogReply::NotStored { op_id, error };
        }
        if take_failure(&mut self.appends_to_fail) {
            return LogReply::NotStored {
                op_id,
                error: LogError::Io("the disk is gone".to_owned()),
            };
        }
        self.last = match self.last.entry + 1 < self.entries_per_ledger {
            true => self.last.after(),
            false => Position::new(self.last.ledger + 1, 0),
        };
        self.entries.insert(self.last, body);
        let counted = self.messages.entry(self.last.ledger).or_default();
        counted.ledger = self.last.ledger;
        counted.messages += u64::from(messages.max(1));
        counted.auxiliary_entries += u64::from(messages == 0);
        LogReply::Stored {
            op_id,
            position: self.last,
        }
    }

    fn read(
        &mut self,
        op_id: u64,
        from: Position,
        until: Position,
        entries_max: u32,
        bytes_max: usize,
    ) -> LogReply {
        assert!(self.is_open, "read of a log that is not open");
        if take_failure(&mut self.reads_to_fail) {
            return LogReply::Read {
                op_id,
                result: outcome(true).map(|()| Vec::new()),
                damaged: Vec::new(),
            };
        }
        let (mut found, mut damaged, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (position, body) in self.entries.range(from..=until) {
            if !found.is_empty()
                && (found.len() >= entries_max as usize || bytes + body.len() > bytes_max)
            {
                break;
            }
            match self.unreadable.contains(position) {
                true if found.is_empty() => return unreadable(op_id),
                true => break,
                false => {}
            }
            if self.damaged.contains(position) {
                damaged.push(*position);
                continue;
            }
            bytes += body.len();
            self.entries_read += 1;
            found.push(StoredEntry {
                position: *position,
                body: body.clone(),
            });
        }
        LogReply::Read {
            op_id,
            result: Ok(found),
            damaged,
        }
    }

    fn read_at(&mut self, op_id: u64, positions: &[Position]) -> LogReply {
        assert!(self.is_open, "read of a log that is not open");
        if take_failure(&mut self.reads_to_fail) {
            return LogReply::Read {
                op_id,
                result: outcome(true).map(|()| Vec::new()),
                damaged: Vec::new(),
            };
        }
        if positions.iter().any(|it| self.unreadable.contains(it)) {
            return unreadable(op_id);
        }
        let (bad, good): (Vec<Position>, Vec<Position>) = positions
            .iter()
            .partition(|position| self.damaged.contains(position));
        let entry = |position: &Position| {
            Some(StoredEntry {
                position: *position,
                body: self.entries.get(position)?.clone(),
            })
        };
        LogReply::Read {
            op_id,
            result: Ok(good.iter().filter_map(entry).collect()),
            damaged: bad,
        }
    }

    fn save(&mut self, op_id: u64, name: String, record: CursorRecord) -> LogReply {
        assert!(self.is_open, "save to a log that is not open");
        self.saves += 1;
        if let Some(error) = self.save_errors.pop_front() {
            let result = Err(error);
            return LogReply::CursorSaved {
                op_id,
                name,
                result,
            };
        }
        let fails = take_failure(&mut self.saves_to_fail);
        if !fails {
            let cursor = self
                .cursors
                .get_mut(&name)
                .expect("a cursor that was created");
            match record {
                CursorRecord::Snapshot(bytes) | CursorRecord::Reset(bytes) => {
                    cursor.snapshot = bytes;
                    cursor.deltas.clear();
                }
                CursorRecord::Delta(bytes) => cursor.deltas.push(bytes),
            }
        }
        LogReply::CursorSaved {
            op_id,
            name,
            result: outcome(fails),
        }
    }
}

fn take_failure(left: &mut u32) -> bool {
    let any = *left > 0;
    *left = left.saturating_sub(1);
    any
}

fn outcome(fails: bool) -> Result<(), LogError> {
    if fails {
        Err(LogError::Io("the disk is gone".to_owned()))
    } else {
        Ok(())
    }
}

fn unreadable(op_id: u64) -> LogReply {
    LogReply::Read {
        op_id,
        result: Err(LogError::Damaged("a bit has flipped".to_owned())),
        damaged: Vec::new(),
    }
}
