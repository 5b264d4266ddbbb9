//! Opening a log.
//!
//! Read the node; recover the ledgers that no writer sealed, which fences that writer; write the list
//! back, which claims the log: a former owner's next write of the list finds another version and it
//! knows that it has lost. Then the cursors. If somebody else writes in between, begin again.

mod cursors;
mod finding_buckets;
mod ledgers;

use crate::buckets::Buckets;
use crate::cursor_restore::CursorRestore;
use crate::deleting::is_marked;
use crate::dropping::Dropped;
use crate::forms::ledger_list::LedgerList;
use crate::machine::{ManagedLedger, Phase};
use crate::node_write::{NodeWrite, Progress};
use crate::properties::is_own;
use crate::storage::{Answer, Call, Fault, Tag};
use crate::turn::{Effect, Owner, TRIES_MAX, Turn};
use bytes::Bytes;
use hulse_events::log::{SavedBucket, SavedCursor};
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use hulse_model::name::url_encode;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How often opening begins again because somebody else wrote the node.
const RESTARTS_MAX: u32 = 10;

/// How far opening is.
#[derive(Debug)]
pub(crate) struct Opening {
    create: bool,
    step: OpeningStep,
    tries: u32,
    restarts: u32,
    /// The log was made just now, so it has no cursors.
    is_new: bool,
    /// What was read because the log is to be made, by path, with its version: it must be so still when that happens. Otherwise
    /// its namespace could be deleted in between, or a topic of its name made with partitions.
    read: Vec<(String, Option<i64>)>,
    found: Vec<SavedCursor>,
    buckets: Vec<SavedBucket>,
}

#[derive(Debug)]
enum OpeningStep {
    /// Reading the list.
    List(Tag),
    /// Looking whether the namespace exists.
    Namespace(Tag),
    /// Looking whether a topic of this name has partitions.
    Partitions(Tag),
    /// Recovering ledgers, and deleting those that were to go, by the number of the call.
    Ledgers(BTreeMap<Tag, i64>),
    Claim(NodeWrite),
    CursorNames(Tag),
    Cursors(BTreeMap<Arc<str>, CursorRestore>),
    /// Reading the last blocks of buckets, by the number of the call.
    Buckets(BTreeMap<Tag, (i64, u32)>),
}

impl Opening {
    pub(crate) fn begin(turn: &mut Turn, path: String, create: bool) -> Opening {
        let waits_for = turn.call(&Owner::Log, |tag| Call::GetNode { tag, path });
        Opening {
            create,
            step: OpeningStep::List(waits_for),
            tries: 0,
            restarts: 0,
            is_new: false,
            read: Vec::new(),
            found: Vec::new(),
            buckets: Vec::new(),
        }
    }
}

impl ManagedLedger {
    pub(crate) fn opening_answered(
        &mut self,
        now: Now,
        owner: &Owner,
        answer: Answer,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let tag = answer.tag();
        match (&mut opening.step, answer) {
            (OpeningStep::List(waits_for), Answer::Got { result, .. })
                if tag == Some(*waits_for) =>
            {
                self.list_read(now, result, effects);
            }
            (OpeningStep::Namespace(waits_for), Answer::Got { result, .. })
                if tag == Some(*waits_for) =>
            {
                self.namespace_read(now, result, effects);
            }
            (OpeningStep::Partitions(waits_for), Answer::Got { result, .. })
                if tag == Some(*waits_for) =>
            {
                self.partitions_read(now, result, effects);
            }
            (OpeningStep::Ledgers(asked), Answer::Recovered { result, .. }) => {
                if let Some(ledger) = tag.and_then(|tag| asked.remove(&tag)) {
                    self.ledger_recovered(now, ledger, result, effects);
                }
            }
            (OpeningStep::Ledgers(asked), Answer::Deleted { result, .. }) => {
                if let Some(ledger) = tag.and_then(|tag| asked.remove(&tag)) {
                    if !matches!(result, Ok(()) | Err(Fault::Missing(_))) {
                        self.dropped.push(ledger);
                    }
                    self.claim_recovered(now, effects);
                }
            }
            (OpeningStep::Claim(write), answer) => {
                let progress = write.answered(&mut turn, answer);
                self.claimed(now, progress, effects);
            }
            (OpeningStep::CursorNames(waits_for), Answer::Listed { result, .. })
                if tag == Some(*waits_for) =>
            {
                self.cursors_listed(now, result, effects);
            }
            (OpeningStep::Cursors(restores), answer) => {
                if let Owner::Cursor(name) = owner
                    && let Some(restore) = restores.get_mut(name)
                {
                    let restored = restore.answered(&mut turn, answer);
                    self.cursor_restored(now, name, restored, effects);
                }
            }
            (OpeningStep::Buckets(asked), Answer::Read { result, .. }) => {
                if let Some(bucket) = tag.and_then(|tag| asked.remove(&tag)) {
                    self.bucket_found(now, bucket, result, effects);
                }
            }
            _ => {}
        }
    }

    /// What stood in the way is deleted.
    pub(crate) fn open_again(&mut self, now: Now, create: bool, effects: &mut Vec<Effect>) {
        self.list = LedgerList::default();
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let opening = Opening::begin(&mut turn, self.path.clone(), create);
        self.phase = Phase::Opening(opening);
    }

    fn go_on(&mut self, step: OpeningStep) {
        if let Phase::Opening(opening) = &mut self.phase {
            opening.step = step;
        }
    }

    fn read_list(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let path = self.path.clone();
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let waits_for = turn.call(&Owner::Log, |tag| Call::GetNode { tag, path });
        self.go_on(OpeningStep::List(waits_for));
    }

    fn list_read(
        &mut self,
        now: Now,
        result: Result<Option<(Bytes, i64)>, Fault>,
        effects: &mut Vec<Effect>,
    ) {
        let create = matches!(&self.phase, Phase::Opening(opening) if opening.create);
        match result {
            Ok(Some((value, version))) => {
                let list = match LedgerList::decode(&value) {
                    Ok(list) => list,
                    // Who wants it gone need not know what it said. The space of what it named stays taken.
                    Err(_) if self.doomed => LedgerList::default(),
                    Err(error) => {
                        let error = LogError::Damaged(format!("{}: {error}", self.path));
                        return self.fail_to_open(error, effects);
                    }
                };
                self.buckets = Buckets::of(&list);
                self.list = list;
                self.version = version;
                match (is_marked(&self.list), self.doomed) {
                    (true, true) => self.finish_deleting(now, None, effects),
                    (true, false) => self.finish_deleting(now, Some(create), effects),
                    (false, true) => self.begin_deleting(now, effects),
                    (false, false) => self.recover_ledgers(now, effects),
                }
            }
            Ok(None) if create => self.read_namespace(now, effects),
            Ok(None) => self.fail_to_open(LogError::NoSuchTopic(self.topic.to_string()), effects),
            Err(_) if self.may_retry() => self.read_list(now, effects),
            Err(fault) => self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects),
        }
    }

    fn read_namespace(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let path = self.namespace_path();
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let waits_for = turn.call(&Owner::Log, |tag| Call::GetNode { tag, path });
        self.go_on(OpeningStep::Namespace(waits_for));
    }

    fn namespace_path(&self) -> String {
        format!("/admin/policies/{}", self.topic.namespace())
    }

    /// Something that the making of the log depends on.
    fn note_read(&mut self, path: String, version: Option<i64>) {
        if let Phase::Opening(opening) = &mut self.phase {
            opening.read.push((path, version));
        }
    }

    fn namespace_read(
        &mut self,
        now: Now,
        result: Result<Option<(Bytes, i64)>, Fault>,
        effects: &mut Vec<Effect>,
    ) {
        match result {
            Ok(Some((_, version))) => {
                self.note_read(self.namespace_path(), Some(version));
                match self.topic.partition() {
                    // What a partition belongs to was looked at before.
                    Some(_) => self.make(now, effects),
                    None => self.read_partitions(now, effects),
                }
            }
            Ok(None) => {
                self.fail_to_open(
                    LogError::NoSuchNamespace(self.topic.namespace().to_string()),
                    effects,
                );
            }
            Err(_) if self.may_retry() => self.read_namespace(now, effects),
            Err(fault) => self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects),
        }
    }

    /// A client that asked before the topic had partitions would use it without: what it sends would reach nobody.
    fn read_partitions(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let path = self.partitions_path();
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let waits_for = turn.call(&Owner::Log, |tag| Call::GetNode { tag, path });
        self.go_on(OpeningStep::Partitions(waits_for));
    }

    fn partitions_path(&self) -> String {
        let (namespace, domain) = (self.topic.namespace(), self.topic.domain().as_str());
        let local = url_encode(self.topic.local());
        format!("/admin/partitioned-topics/{namespace}/{domain}/{local}")
    }

    fn partitions_read(
        &mut self,
        now: Now,
        result: Result<Option<(Bytes, i64)>, Fault>,
        effects: &mut Vec<Effect>,
    ) {
        match result {
            Ok(None) => {
                self.note_read(self.partitions_path(), None);
                self.make(now, effects);
            }
            // Also while it is being deleted: what comes now would lose what belongs to it with the others.
            Ok(Some(_)) => {
                self.fail_to_open(LogError::IsPartitioned(self.topic.to_string()), effects);
            }
            Err(_) if self.may_retry() => self.read_partitions(now, effects),
            Err(fault) => self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects),
        }
    }

    fn make(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Phase::Opening(opening) = &mut self.phase {
            opening.is_new = true;
        }
        self.claim(now, None, effects);
    }

    fn claim(&mut self, now: Now, expect: Option<i64>, effects: &mut Vec<Effect>) {
        self.dropped.note_in(&mut self.list);
        let (path, value) = (self.path.clone(), self.list.encode());
        let only_if = match &mut self.phase {
            Phase::Opening(opening) => std::mem::take(&mut opening.read),
            _ => Vec::new(),
        };
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let write = NodeWrite::new(Owner::Log, path, value, expect);
        let write = write.only_if(only_if).begin(&mut turn);
        self.go_on(OpeningStep::Claim(write));
    }

    fn claimed(&mut self, now: Now, progress: Progress, effects: &mut Vec<Effect>) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        match progress {
            Progress::Pending => {}
            Progress::Taken(text) => {
                opening.restarts += 1;
                opening.is_new = false;
                opening.tries = 0;
                self.dropped = Dropped::default();
                self.list = LedgerList::default();
                if opening.restarts > RESTARTS_MAX {
                    return self.fail_to_open(
                        LogError::Io(format!("others keep writing it: {text}")),
                        effects,
                    );
                }
                self.read_list(now, effects);
            }
            Progress::Stalled(fault) => {
                self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects)
            }
            Progress::Done(version) => {
                self.version = version;
                opening.tries = 0;
                let is_new = opening.is_new;
                self.delete_dropped(now, effects);
                let mut turn = Turn {
                    now,
                    tags: &mut self.tags,
                    effects,
                };
                for ledger in self.buckets.remains() {
                    turn.sweep(ledger, 0);
                }
                if is_new {
                    self.opened(now, effects)
                } else {
                    self.list_cursors(now, effects)
                }
            }
        }
    }

    fn opened(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let mut cursors = std::mem::take(&mut opening.found);
        cursors.sort_by(|a, b| a.name.cmp(&b.name));
        let mut buckets = std::mem::take(&mut opening.buckets);
        buckets.sort_by_key(|found| found.bucket);
        self.phase = Phase::Open;
        let extent = self
            .list
            .ledgers
            .iter()
            .map(|listed| (listed.ledger, listed.last_entry()))
            .collect();
        let bytes = self
            .list
            .ledgers
            .iter()
            .map(|listed| (listed.ledger, listed.size.max(0).unsigned_abs()))
            .collect();
        let listed = self.list.ledgers.iter();
        let messages = listed
            .filter_map(|listed| Some((listed.ledger, listed.messages?)))
            .collect();
        let listed = self.list.ledgers.iter();
        let delayed = listed
            .filter_map(|listed| Some((listed.ledger, listed.delayed_until_ms?)))
            .collect();
        let listed = self.list.ledgers.iter();
        let sealed = listed
            .filter_map(|listed| Some((listed.ledger, u64::try_from(listed.closed_at_ms).ok()?)))
            .collect();
        let mut properties = self.list.properties.clone();
        properties.retain(|(key, _)| !is_own(key));
        effects.push(Effect::Reply(LogReply::Opened {
            extent,
            bytes,
            messages,
            delayed,
            sealed,
            cursors,
            buckets,
            properties,
            terminated: self.list.terminated,
        }));
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        for keeper in self.cursors.values_mut() {
            keeper.clear_remains(&mut turn);
        }
    }

    fn fail_to_open(&mut self, error: LogError, effects: &mut Vec<Effect>) {
        self.phase = Phase::Gone;
        self.cursors.clear();
        effects.push(Effect::Reply(match self.doomed {
            true => LogReply::Deleted { result: Err(error) },
            false => LogReply::OpenFailed { error },
        }));
    }

    fn may_retry(&mut self) -> bool {
        let Phase::Opening(opening) = &mut self.phase else {
            return false;
        };
        opening.tries += 1;
        opening.tries < TRIES_MAX
    }
}
