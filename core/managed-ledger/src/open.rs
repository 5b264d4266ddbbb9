//! Opens a log.
//!
//! Reads the ledger list, recovers unsealed ledgers (which fences their writer) and writes the list
//! back. That write claims the log: a previous owner's next list write fails with a version
//! conflict. Cursors are recovered next. A concurrent write to the list restarts the procedure.

mod bucket_recovery;
mod cursors;
mod fence_and_recover;
mod find;
mod index_recovery;
pub(crate) mod restored;

pub use find::Partitioned;

use crate::buckets::Buckets;
use crate::context::{Caller, Context, Effect, TRIES_MAX};
use crate::cursor_recovery::Recovery;
use crate::deletion::is_marked_deleted;
use crate::dropped_ledgers::DroppedLedgers;
use crate::formats::ledger_list::LedgerList;
use crate::node_write::{NodeWrite, Progress};
use crate::offload::{FoundCopy, Location, OffloadError};
use crate::procedure::Procedure;
use crate::properties::is_reserved;
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger, Metadata};
use crate::store::{CallId, StoreError, bodies};
use find::{Found, find};
use hulse_events::log::{LedgerMessages, SavedBucket, SavedCursor};
use hulse_events::source_stamp::LogHistory;
use hulse_events::{LogContents, LogError, LogReply};
use hulse_model::ledger::{LedgerError, LedgerReply};
use hulse_model::metadata::{Condition, MetadataReply};
use hulse_model::{Now, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;

/// Maximum restarts caused by concurrent writes to the node.
const RESTARTS_MAX: u32 = 10;

/// The progress of an open.
#[derive(Debug)]
pub(crate) struct Opening {
    create: bool,
    step: OpeningStep,
    tries: u32,
    restarts: u32,
    /// The log was just created, so it has no cursors.
    is_new: bool,
    /// The list had the mark of a restore.
    follows_restore: bool,
    /// What must be unchanged when the log is created.
    preconditions: Vec<Condition>,
    cursors: Vec<SavedCursor>,
    buckets: Vec<SavedBucket>,
}

#[derive(Debug)]
enum OpeningStep {
    Find(Procedure<Result<Found, LogError>>),
    /// Listing the offloaded copies after a restore.
    Copies(Procedure<Result<(Location, Vec<FoundCopy>), OffloadError>>),
    /// Recovering open ledgers and deleting dropped ones.
    Ledgers(BTreeMap<CallId, i64>),
    Claim(Box<NodeWrite>),
    CursorNames(CallId),
    Cursors(BTreeMap<Arc<str>, CursorRecovery>),
    /// Reading the last block of each bucket.
    Buckets(BTreeMap<CallId, (i64, u32)>),
}

/// The path of a cursor's node, and its recovery.
type CursorRecovery = (String, Procedure<Result<Recovery, LogError>>);

impl OpeningStep {
    fn find(ctx: &mut Context, topic: &TopicName, create: bool) -> OpeningStep {
        OpeningStep::Find(Procedure::begin(ctx, Caller::Log, |stores| {
            find(stores, topic.clone(), create)
        }))
    }
}

impl Opening {
    pub(crate) fn begin(ctx: &mut Context, topic: &TopicName, create: bool) -> Box<Opening> {
        Box::new(Opening {
            create,
            step: OpeningStep::find(ctx, topic, create),
            tries: 0,
            restarts: 0,
            is_new: false,
            follows_restore: false,
            preconditions: Vec::new(),
            cursors: Vec::new(),
            buckets: Vec::new(),
        })
    }
}

impl ManagedLedger {
    pub(crate) fn handle_open_reply(
        &mut self,
        now: Now,
        caller: &Caller,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let call_id = reply.op_id();
        match (&mut opening.step, reply) {
            (OpeningStep::Find(procedure), reply) => {
                if let Poll::Ready(found) = procedure.handle_reply(&mut ctx, reply) {
                    let create = opening.create;
                    self.on_found(now, found, create, effects);
                }
            }
            (OpeningStep::Copies(procedure), reply) => {
                if let Poll::Ready(found) = procedure.handle_reply(&mut ctx, reply) {
                    self.on_copies_found(now, found, effects);
                }
            }
            (OpeningStep::Ledgers(pending), Ledger(LedgerReply::Recovered { result, .. })) => {
                if let Some(ledger) = call_id.and_then(|call_id| pending.remove(&call_id)) {
                    self.on_ledger_recovered(now, ledger, result, effects);
                }
            }
            (OpeningStep::Ledgers(pending), Ledger(LedgerReply::Deleted { result, .. })) => {
                if let Some(ledger) = call_id.and_then(|call_id| pending.remove(&call_id)) {
                    if !matches!(result, Ok(()) | Err(LedgerError::NoSuchLedger(_))) {
                        self.dropped.push(ledger);
                    }
                    self.claim_if_recovered(now, effects);
                }
            }
            (OpeningStep::Ledgers(pending), Ledger(LedgerReply::Read { first, result, .. })) => {
                if let Some(ledger) = call_id.and_then(|call_id| pending.remove(&call_id)) {
                    let result = result.map(|entries| bodies(first, entries));
                    self.on_last_entry_read(now, (ledger, first), result, effects);
                }
            }
            (OpeningStep::Claim(write), reply) => {
                let progress = write.handle_reply(&mut ctx, reply);
                self.on_claim_progress(now, progress, effects);
            }
            (
                OpeningStep::CursorNames(pending_call),
                Metadata(MetadataReply::Children { result, .. }),
            ) if call_id == Some(*pending_call) => {
                self.on_cursors_listed(now, result, effects);
            }
            (OpeningStep::Cursors(recoveries), reply) => {
                if let Caller::Cursor(name) = caller
                    && let Some((_, recovery)) = recoveries.get_mut(name)
                    && let Poll::Ready(result) = recovery.handle_reply(&mut ctx, reply)
                {
                    self.on_cursor_recovered(now, name, result, effects);
                }
            }
            (OpeningStep::Buckets(pending), Ledger(LedgerReply::Read { first, result, .. })) => {
                if let Some(bucket) = call_id.and_then(|call_id| pending.remove(&call_id)) {
                    let result = result.map(|entries| bodies(first, entries));
                    self.on_bucket_read(now, bucket, result, effects);
                }
            }
            _ => {}
        }
    }

    /// Restarts the open after an unfinished deletion has completed.
    pub(crate) fn reopen(&mut self, now: Now, create: bool, effects: &mut Vec<Effect>) {
        self.list = LedgerList::default();
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let opening = Opening::begin(&mut ctx, &self.topic, create);
        self.phase = Phase::Opening(opening);
    }

    fn opening_step(&mut self) -> Option<&mut OpeningStep> {
        match &mut self.phase {
            Phase::Opening(opening) => Some(&mut opening.step),
            _ => None,
        }
    }

    fn set_opening_step(&mut self, step: OpeningStep) {
        if let Phase::Opening(opening) = &mut self.phase {
            opening.step = step;
        }
    }

    fn on_found(
        &mut self,
        now: Now,
        found: Result<Found, LogError>,
        create: bool,
        effects: &mut Vec<Effect>,
    ) {
        match found {
            Ok(Found::List {
                is_closed: true, ..
            }) if !self.is_opened_to_delete => {
                self.fail_to_open(LogError::BeingDeleted(self.topic.to_string()), effects)
            }
            Ok(Found::List {
                value,
                stat,
                partitions,
                ..
            }) => {
                let list = match LedgerList::decode(&value) {
                    Ok(list) => list,
                    // Deletion can proceed without the list, but the ledgers in it are not
                    // reclaimed.
                    Err(_) if self.delete_requested => LedgerList::default(),
                    Err(error) => {
                        let error = LogError::Damaged(format!("{}: {error}", self.path));
                        return self.fail_to_open(error, effects);
                    }
                };
                self.buckets = Buckets::from_list(&list);
                self.list = list;
                self.version = stat.version;
                self.record_partitions(partitions);
                if self.list.created_ms == 0 {
                    // etcd has no times.
                    self.list.created_ms = Some(stat.created_ms)
                        .filter(|it| *it > 0)
                        .unwrap_or(now.wall.0);
                }
                match (is_marked_deleted(&self.list), self.delete_requested) {
                    (_, true) => self.start_deletion(now, None, effects),
                    (true, false) => self.start_deletion(now, Some(create), effects),
                    (false, false) => match self.restore_compaction() {
                        Ok(()) => self.find_copies(now, effects),
                        Err(error) => {
                            let error = LogError::Damaged(format!("{}: {error}", self.path));
                            self.fail_to_open(error, effects)
                        }
                    },
                }
            }
            Ok(Found::Missing {
                conditions,
                partitions,
            }) => {
                self.record_partitions(partitions);
                self.create_log(now, conditions, effects);
            }
            Err(error) => self.fail_to_open(error, effects),
        }
    }

    /// Only a cluster's restore needs the count. It stays in the list, so that later loads do not depend on the
    /// configuration store.
    fn record_partitions(&mut self, count: u32) {
        if self.settings.is_clustered && count > 0 {
            self.list.set_partitions(count);
        }
    }

    fn create_log(&mut self, now: Now, preconditions: Vec<Condition>, effects: &mut Vec<Effect>) {
        if let Phase::Opening(opening) = &mut self.phase {
            (opening.is_new, opening.preconditions) = (true, preconditions);
        }
        self.compaction = None;
        self.list.created_ms = now.wall.0;
        self.claim(now, None, effects);
    }

    fn claim(&mut self, now: Now, expect: Option<i64>, effects: &mut Vec<Effect>) {
        self.list.owner.clone_from(&self.owner);
        self.list.excludes_pulsar |= self.settings.excludes_pulsar;
        self.dropped.record_in(&mut self.list);
        let (path, value) = (self.path.clone(), self.list.encode());
        let only_if = match &mut self.phase {
            Phase::Opening(opening) => std::mem::take(&mut opening.preconditions),
            _ => Vec::new(),
        };
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let write = NodeWrite::new(Caller::Log, path, value, expect);
        let write = write.only_if(only_if).begin(&mut ctx);
        self.set_opening_step(OpeningStep::Claim(write));
    }

    fn on_claim_progress(&mut self, now: Now, progress: Progress, effects: &mut Vec<Effect>) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        match progress {
            Progress::Pending => {}
            Progress::Conflict(text) => {
                opening.restarts += 1;
                opening.is_new = false;
                opening.tries = 0;
                self.dropped = DroppedLedgers::default();
                self.list = LedgerList::default();
                if opening.restarts > RESTARTS_MAX {
                    return self.fail_to_open(
                        LogError::Io(format!(
                            "too many concurrent updates of the ledger list: {text}"
                        )),
                        effects,
                    );
                }
                let mut ctx = Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                };
                opening.step = OpeningStep::find(&mut ctx, &self.topic, opening.create);
            }
            Progress::Stalled(error) => {
                self.fail_to_open(error.to_log_error(self.topic.as_str()), effects)
            }
            Progress::Done(version) => {
                self.version = version;
                opening.tries = 0;
                let is_new = opening.is_new;
                self.delete_dropped(now, effects);
                let mut ctx = Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                };
                for ledger in self.buckets.incomplete() {
                    ctx.delete_in_background(ledger, 0);
                }
                if is_new {
                    self.finish_open(now, effects)
                } else {
                    self.list_cursors(now, effects)
                }
            }
        }
    }

    fn finish_open(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let mut cursors = std::mem::take(&mut opening.cursors);
        cursors.sort_by(|a, b| a.name.cmp(&b.name));
        let mut buckets = std::mem::take(&mut opening.buckets);
        buckets.sort_by_key(|found| found.bucket);
        let follows_restore = opening.follows_restore;
        self.phase = Phase::Open;
        self.delete_leftovers(now, effects);
        let entry_ranges = self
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
            .filter_map(|listed| {
                Some(LedgerMessages {
                    ledger: listed.ledger,
                    messages: listed.messages?,
                    auxiliary_entries: listed.auxiliary_entries,
                })
            })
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
        properties.retain(|(key, _)| !is_reserved(key));
        effects.push(Effect::Reply(LogReply::Opened(Box::new(LogContents {
            entry_ranges,
            bytes,
            messages,
            delayed,
            sealed,
            history: Box::new(self.note_opening(now, follows_restore)),
            cursors,
            buckets,
            compacted: self.compacted_ledger().map(Box::new),
            properties,
            terminated: self.list.terminated,
        }))));
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for writer in self.cursors.values_mut() {
            writer.resume_deletion(&mut ctx);
        }
        self.advance_offload(now, effects);
        if self.list_dirty {
            self.advance(now, effects);
        }
    }

    /// Gives this opening an id that no other has, including those that a restore has lost.
    fn note_opening(&mut self, now: Now, follows_restore: bool) -> LogHistory {
        let listed = self.list.ledgers.iter();
        let mut openings: Vec<(i64, u64)> = listed
            .filter_map(|listed| Some((listed.ledger, listed.opening_id?)))
            .collect();
        openings.dedup_by_key(|(_, opening_id)| *opening_id);
        // The list cannot supply a counter, because a restore would turn that back. The nanoseconds tell
        // openings apart even on a machine whose wall clock starts at the same time after every boot.
        let opening_id = (now.wall.0.rotate_left(32) ^ now.instant.0).max(1);
        let first_ledger = self
            .list
            .last_sealed_entry()
            .map_or(0, |last| last.ledger + 1);
        openings.retain(|(ledger, _)| *ledger < first_ledger);
        openings.push((first_ledger, opening_id));
        self.opening_id = Some(opening_id);
        LogHistory {
            created_ms: self.list.created_ms,
            openings,
            follows_restore,
        }
    }

    fn fail_to_open(&mut self, error: LogError, effects: &mut Vec<Effect>) {
        self.phase = Phase::Closed;
        self.cursors.clear();
        effects.push(Effect::Reply(match self.delete_requested {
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
