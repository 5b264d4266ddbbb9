//! Keeps a copy of the watched metadata up to date, and issues all writes.
//!
//! A path is *settled* while no read or write of it is due or in flight. Only a settled path is
//! written, and each write is followed by a read. The store applies requests on one path in order,
//! so that read shows the outcome even of a write that timed out.
//!
//! Every broker hears of every move and load report. If the store sends the value along, they need not
//! all read it.

use crate::interface::{Effect, WATCH_OP_ID};
use crate::key::{Key, ROOTS};
use bytes::Bytes;
use hulse_model::metadata::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Stat,
};
use hulse_model::{Instant, OpId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Reads in flight, so that a reload does not delay the requests of topics.
const READS_MAX: usize = 500;

/// The delay after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a reply revealed.
pub(crate) enum Update {
    /// The current value and version of a key.
    Value(String, Option<(Bytes, i64)>),
    /// The result of [`Mirror::list_once`]; `None` if it failed.
    Listed(OpId, Option<Vec<String>>),
}

enum Operation {
    Read,
    Write(String),
    /// A step of a reload, with the number of levels below the path.
    Walk(usize),
    ListOnce,
}

#[derive(Default)]
pub(crate) struct Mirror {
    last_op_id: OpId,
    in_flight: BTreeMap<OpId, Operation>,
    outbox: Vec<MetadataRequest>,
    /// The keys that existed at their last read.
    known: BTreeSet<String>,
    /// Keys to read once they are not `busy`.
    stale: BTreeSet<String>,
    /// Keys with a request in flight.
    busy: BTreeSet<String>,
    /// Directories to list, with their depth.
    unlisted: BTreeMap<String, usize>,
    walks_in_flight: usize,
    /// The keys that the current reload has yet to read.
    unread: BTreeSet<String>,
    /// Keys and directories whose last request failed. They are read at `retry_at`.
    failed_keys: BTreeSet<String>,
    failed_directories: BTreeMap<String, usize>,
    retry_at: Option<Instant>,
    last_error: Option<MetadataError>,
}

impl Mirror {
    /// Reads everything again.
    pub fn reload(&mut self) {
        for path in self.known.clone() {
            self.visit(path, 0);
        }
        for (root, depth) in ROOTS {
            self.visit(root.to_owned(), depth);
        }
    }

    /// Whether the last reload is complete.
    pub fn is_loaded(&self) -> bool {
        self.unread.is_empty()
            && self.unlisted.is_empty()
            && self.failed_directories.is_empty()
            && self.walks_in_flight == 0
    }

    pub fn is_settled(&self, path: &str) -> bool {
        !self.stale.contains(path) && !self.busy.contains(path) && !self.failed_keys.contains(path)
    }

    /// The error of the last request that failed, unless a write has succeeded since.
    pub fn last_error(&self) -> Option<&MetadataError> {
        self.last_error.as_ref()
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Reads a key again.
    pub fn refresh(&mut self, path: String) {
        if Key::parse(&path).is_some() {
            self.failed_keys.remove(&path);
            self.stale.insert(path);
        }
    }

    /// Writes a key if it is settled. Either way an [`Update::Value`] for it follows. With a
    /// `guard`, the write applies only while that key exists.
    pub fn put(
        &mut self,
        path: String,
        value: Bytes,
        (expect, kind): (Expect, KeyKind),
        guard: Option<String>,
    ) {
        self.write(path, guard, |op_id, path| MetadataRequest::Put {
            op_id,
            path,
            value,
            expect,
            kind,
        });
    }

    /// Like [`Mirror::put`], for a deletion.
    pub fn delete(&mut self, path: String, expect: Expect, guard: Option<String>) {
        self.write(path, guard, |op_id, path| MetadataRequest::Delete {
            op_id,
            path,
            expect,
        });
    }

    /// Lists a directory in the store itself.
    pub fn list_once(&mut self, path: String) -> OpId {
        let op_id = self.begin(Operation::ListOnce);
        self.outbox.push(MetadataRequest::Children { op_id, path });
        op_id
    }

    pub fn on_reply(&mut self, now: Instant, reply: MetadataReply) -> Option<Update> {
        if let MetadataReply::Got {
            op_id: WATCH_OP_ID,
            path,
            result: Ok(found),
        } = reply
        {
            return self.on_watched(path, found);
        }
        let operation = self.in_flight.remove(&reply.op_id()?)?;
        match (operation, reply) {
            (Operation::Read, MetadataReply::Got { path, result, .. }) => {
                self.busy.remove(&path);
                match result {
                    Ok(found) => return Some(self.update(path, found)),
                    Err(error) => self.fail_key(now, path, error),
                }
            }
            (Operation::Write(path), MetadataReply::Put { result, .. }) => {
                self.on_written(now, path, result.map(drop));
            }
            (Operation::Write(path), MetadataReply::Deleted { result, .. }) => {
                self.on_written(now, path, result);
            }
            (Operation::Walk(depth), MetadataReply::Children { path, result, .. }) => {
                self.walks_in_flight -= 1;
                match result {
                    Ok(names) => {
                        for name in names {
                            self.visit(format!("{path}/{name}"), depth - 1);
                        }
                    }
                    Err(error) => {
                        self.failed_directories.insert(path, depth);
                        self.retry_later(now, error);
                    }
                }
            }
            (Operation::ListOnce, MetadataReply::Children { op_id, result, .. }) => {
                return Some(Update::Listed(op_id, result.ok()));
            }
            (_, reply) => unreachable!("{reply:?} does not match its request"),
        }
        None
    }

    /// Emits the writes, and the reads that are due.
    pub fn flush(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.stale.append(&mut self.failed_keys);
            self.unlisted.append(&mut self.failed_directories);
        }
        while self.in_flight.len() < READS_MAX
            && let Some((path, depth)) = self.unlisted.pop_first()
        {
            self.walks_in_flight += 1;
            let op_id = self.begin(Operation::Walk(depth));
            self.outbox.push(MetadataRequest::Children { op_id, path });
        }
        let room = READS_MAX.saturating_sub(self.in_flight.len());
        let due = self.stale.extract_if(.., |path| !self.busy.contains(path));
        for path in due.take(room).collect::<Vec<String>>() {
            self.busy.insert(path.clone());
            let op_id = self.begin(Operation::Read);
            self.outbox.push(MetadataRequest::Get { op_id, path });
        }
        effects.extend(self.outbox.drain(..).map(Effect::Metadata));
    }

    fn on_watched(&mut self, path: String, found: Option<(Bytes, Stat)>) -> Option<Update> {
        // The boundaries of a split must not overtake the reads of its assignments.
        if self.is_settled(&path) && !matches!(Key::parse(&path)?, Key::LocalPolicies(_)) {
            return Some(self.update(path, found));
        }
        self.refresh(path);
        None
    }

    fn update(&mut self, path: String, found: Option<(Bytes, Stat)>) -> Update {
        self.unread.remove(&path);
        match found {
            Some(_) => self.known.insert(path.clone()),
            None => self.known.remove(&path),
        };
        Update::Value(path, found.map(|(value, stat)| (value, stat.version)))
    }

    fn visit(&mut self, path: String, depth: usize) {
        if Key::parse(&path).is_some() {
            self.unread.insert(path.clone());
            self.refresh(path.clone());
        }
        if depth > 0 {
            self.unlisted.insert(path, depth);
        }
    }

    fn write(
        &mut self,
        path: String,
        guard: Option<String>,
        request: impl FnOnce(OpId, String) -> MetadataRequest,
    ) {
        if !self.is_settled(&path) {
            return;
        }
        self.busy.insert(path.clone());
        let change = request(self.begin(Operation::Write(path.clone())), path);
        self.outbox.push(match guard {
            None => change,
            Some(guard) => MetadataRequest::OnlyIf {
                conditions: vec![Condition::Key(guard, Expect::Version(0))],
                change: Box::new(change),
            },
        });
    }

    fn begin(&mut self, operation: Operation) -> OpId {
        self.last_op_id += 1;
        self.in_flight.insert(self.last_op_id, operation);
        self.last_op_id
    }

    fn on_written(&mut self, now: Instant, path: String, result: Result<(), MetadataError>) {
        self.busy.remove(&path);
        match result {
            Ok(()) => {
                self.last_error = None;
                self.stale.insert(path);
            }
            Err(error) => self.fail_key(now, path, error),
        }
    }

    fn fail_key(&mut self, now: Instant, path: String, error: MetadataError) {
        if !self.stale.contains(&path) {
            self.failed_keys.insert(path);
        }
        self.retry_later(now, error);
    }

    fn retry_later(&mut self, now: Instant, error: MetadataError) {
        self.retry_at.get_or_insert(now.after(RETRY_DELAY));
        if !matches!(error, MetadataError::BadVersion(..)) {
            self.last_error = Some(error);
        }
    }
}
