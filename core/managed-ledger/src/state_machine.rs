//! The state machine of one managed ledger: a chain of ledgers, of which the last is open for
//! writing.
//!
//! The first append creates the first ledger, so opening costs only one read and one write of the
//! metadata node. Pulsar creates a ledger on open; clients cannot tell the difference.

use crate::buckets::Buckets;
use crate::compaction::Compaction;
use crate::context::{Caller, Context, Effect, PendingCalls, TRIES_MAX};
use crate::cursor_writer::{CursorOp, CursorWriter};
use crate::deletion::Deletion;
use crate::dropped_ledgers::DroppedLedgers;
use crate::formats::ledger_list::LedgerList;
use crate::inactivity::InactivityTimer;
use crate::list_update::Step;
use crate::next_ledger::NextLedger;
use crate::offload::Offloading;
use crate::open::Opening;
use crate::outage::Outage;
use crate::properties::PropertyWrites;
use crate::range::{self, LedgerRange};
use crate::rollover::{CurrentLedger, PendingAdd};
use crate::settings::Settings;
use crate::store::StoreReply::{self, Ledger};
use crate::termination::Termination;
use crate::trimming::TrimRequest;
use hulse_collections::{SmallMap, prefetch};
use hulse_events::LogRequest;
use hulse_events::log::OpId;
use hulse_model::ledger::{LedgerError, LedgerReply};
use hulse_model::{Instant, Now, Position, TopicName, paths};
use std::collections::VecDeque;
use std::sync::Arc;

/// The log of one topic.
#[derive(Debug)]
pub struct ManagedLedger {
    pub(crate) topic: TopicName,
    pub(crate) path: String,
    /// Identifies this owner in a cluster.
    pub(crate) owner: Option<String>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) calls: PendingCalls,
    pub(crate) phase: Phase,
    /// The intended ledger list. Equals the stored list unless `list_dirty` is set or a write is in
    /// flight.
    pub(crate) list: LedgerList,
    /// The version of the list's node.
    pub(crate) version: i64,
    /// The stored list is out of date.
    pub(crate) list_dirty: bool,
    pub(crate) current: Option<CurrentLedger>,
    pub(crate) next_ledger: NextLedger,
    /// Identifies this opening of the log, and is noted with each new ledger.
    pub(crate) opening_id: Option<u64>,
    pub(crate) inactivity: InactivityTimer,
    pub(crate) step: Step,
    pub(crate) outage: Outage,
    /// When to retry the current step after repeated storage failures.
    pub(crate) paused_until: Option<Instant>,
    /// When the retention time of the oldest consumed ledger expires.
    pub(crate) trim_again_at: Option<Instant>,
    /// Appends waiting for an open ledger.
    pub(crate) queued_appends: VecDeque<PendingAdd>,
    /// Appends received after `Close` or `Terminate`. Rejected after earlier appends have their
    /// replies.
    pub(crate) late_appends: Vec<OpId>,
    /// The message index that follows the pending appends.
    pub(crate) next_index: u64,
    pub(crate) properties: PropertyWrites,
    pub(crate) termination: Termination,
    /// Pending `TrimNow` requests; the first is in progress.
    pub(crate) trims: VecDeque<TrimRequest>,
    /// Ledgers that are no longer in the list.
    pub(crate) dropped: DroppedLedgers,
    pub(crate) offloading: Option<Box<Offloading>>,
    /// Entries up to this position are no longer needed.
    pub(crate) consumed: Option<Position>,
    /// The entries count as consumed only because there is no subscription yet.
    pub(crate) no_subscription: bool,
    /// Boxed, because a B-tree node allocates eleven slots and most logs have few cursors.
    pub(crate) cursors: SmallMap<Arc<str>, Box<CursorWriter>>,
    pub(crate) buckets: Buckets,
    pub(crate) compaction: Option<Box<Compaction>>,
    pub(crate) counters: Counters,
    /// The log is being closed in order to be deleted.
    pub(crate) delete_requested: bool,
    /// The log is being deleted because it cannot be opened.
    pub(crate) is_unopened: bool,
    /// The log opens even if its topic is being deleted.
    pub(crate) is_opened_to_delete: bool,
}

/// The lifecycle of a log.
#[derive(Debug)]
pub(crate) enum Phase {
    Opening(Box<Opening>),
    Open,
    Closing,
    Deleting(Deletion),
    /// Closed, deleted, lost or failed to open. This phase is final.
    Closed,
}

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Ledger rollovers.
    pub rollovers: u64,
    /// Ledgers removed because everything in them was consumed.
    pub trims: u64,
}

impl ManagedLedger {
    /// Deletes a log without opening it. Its contents may be unreadable; only the ledger list's
    /// node has to exist.
    #[must_use]
    pub fn delete_unopened(
        now: Now,
        topic: &TopicName,
        settings: Arc<Settings>,
        first_op_id: OpId,
        effects: &mut Vec<Effect>,
    ) -> ManagedLedger {
        ManagedLedger {
            delete_requested: true,
            is_unopened: true,
            is_opened_to_delete: true,
            ..ManagedLedger::open(now, topic, false, settings, first_op_id, effects)
        }
    }

    /// Starts opening a topic's log, creating it if `create` is set and the namespace exists.
    /// Replies with `Opened` or `OpenFailed`.
    ///
    /// The op ids of its store requests count up from `first_op_id` in the lowest 31 bits, so the
    /// driver can route replies by the other bits.
    #[must_use]
    pub fn open(
        now: Now,
        topic: &TopicName,
        create: bool,
        settings: Arc<Settings>,
        first_op_id: OpId,
        effects: &mut Vec<Effect>,
    ) -> ManagedLedger {
        let mut calls = PendingCalls::new(first_op_id);
        let path = paths::log(topic);
        let mut ctx = Context {
            now,
            calls: &mut calls,
            effects,
        };
        let opening = Opening::begin(&mut ctx, topic, create);
        ManagedLedger {
            topic: topic.clone(),
            path,
            owner: None,
            settings,
            calls,
            phase: Phase::Opening(opening),
            list: LedgerList::default(),
            version: 0,
            list_dirty: false,
            current: None,
            next_ledger: NextLedger::NotNeeded,
            opening_id: None,
            inactivity: InactivityTimer::default(),
            step: Step::Idle,
            outage: Outage::default(),
            paused_until: None,
            trim_again_at: None,
            queued_appends: VecDeque::new(),
            late_appends: Vec::new(),
            properties: PropertyWrites::default(),
            termination: Termination::default(),
            trims: VecDeque::new(),
            dropped: DroppedLedgers::default(),
            offloading: None,
            consumed: None,
            no_subscription: false,
            cursors: SmallMap::default(),
            buckets: Buckets::default(),
            compaction: None,
            next_index: 0,
            counters: Counters::default(),
            delete_requested: false,
            is_unopened: false,
            is_opened_to_delete: false,
        }
    }

    /// Names the owner in the ledger list, so that no other owner writes the same bytes. Call right
    /// after [`ManagedLedger::open`].
    #[must_use]
    pub fn with_owner(self, owner: &str) -> ManagedLedger {
        let owner = Some(owner.to_owned());
        ManagedLedger { owner, ..self }
    }

    /// Lets the log open even if its topic is being deleted. Call right after [`ManagedLedger::open`].
    #[must_use]
    pub fn opened_to_delete(self) -> ManagedLedger {
        ManagedLedger {
            is_opened_to_delete: true,
            ..self
        }
    }

    /// Whether the log is closed, deleted, lost or failed to open.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// Whether entries can be read: the log has opened and has not finished closing.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Closing)
    }

    /// The settings in effect.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Counters since the log was opened.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The ledger that is open for writing, if any.
    #[must_use]
    pub fn open_ledger(&self) -> Option<i64> {
        self.current.as_ref().map(|current| current.ledger)
    }

    /// The first contiguous range of confirmed entries within `from..=until`.
    #[must_use]
    pub fn next_range(&self, from: Position, until: Position) -> Option<LedgerRange> {
        if !matches!(self.phase, Phase::Open | Phase::Closing) {
            return None;
        }
        let open = self
            .current
            .as_ref()
            .map(|current| (current.ledger, current.confirmed().0));
        range::next_range(&self.list.ledgers, open, from, until)
    }

    /// Replaces the settings and applies the new retention to consumed ledgers.
    pub fn change_settings(
        &mut self,
        now: Now,
        settings: Arc<Settings>,
        effects: &mut Vec<Effect>,
    ) {
        for writer in self.cursors.values_mut() {
            writer.change_settings(Arc::clone(&settings));
        }
        if settings.inactive_timeout != self.settings.inactive_timeout {
            self.inactivity = InactivityTimer::default();
        }
        self.settings = settings;
        if self.is_open() {
            self.handle_timeout(now, effects);
        }
    }

    /// Handles a request from the topic. `Find`, opening, `DeleteUnopened` and reads are the driver's.
    pub fn handle(&mut self, now: Now, request: LogRequest, effects: &mut Vec<Effect>) {
        match request {
            LogRequest::Append {
                op_id,
                messages,
                deliver_at_ms,
                body,
            } => {
                let add = PendingAdd {
                    op_id,
                    messages,
                    deliver_at_ms,
                    body,
                };
                self.append(now, add, effects);
            }
            LogRequest::CreateCursor {
                op_id,
                name,
                snapshot,
            } => {
                self.submit_cursor_op(now, &name, CursorOp::Create { op_id, snapshot }, effects);
            }
            LogRequest::SaveCursor {
                op_id,
                name,
                record,
            } => self.submit_cursor_op(now, &name, CursorOp::Save { op_id, record }, effects),
            LogRequest::DeleteCursor { op_id, name } => {
                self.submit_cursor_op(now, &name, CursorOp::Delete { op_id }, effects)
            }
            LogRequest::SetProperties { op_id, changes } => {
                self.set_properties(now, op_id, changes, effects)
            }
            LogRequest::WriteBucket { op_id, blocks } => {
                self.write_bucket(now, op_id, blocks, effects)
            }
            LogRequest::ReadBlock {
                op_id,
                bucket,
                block,
            } => self.read_block(now, op_id, (bucket, block), effects),
            LogRequest::DeleteBuckets { buckets } => self.delete_buckets(now, &buckets, effects),
            LogRequest::Compaction(request) => self.handle_compaction(now, request, effects),
            LogRequest::Trim {
                up_to,
                no_subscription,
            } => {
                self.consumed = Some(up_to);
                self.no_subscription = no_subscription;
                self.advance(now, effects);
            }
            LogRequest::TrimNow {
                op_id,
                up_to,
                ignore_retention,
                include_open_ledger,
            } => {
                if include_open_ledger {
                    self.close_consumed_ledger(up_to);
                }
                let request = TrimRequest {
                    op_id,
                    up_to,
                    ignore_retention,
                };
                self.trim_now(now, request, effects);
            }
            LogRequest::CheckWrites { op_id } => self.check_writes(now, op_id, effects),
            LogRequest::Offload { before } => self.request_offload(now, before, effects),
            LogRequest::Terminate => self.terminate(now, effects),
            LogRequest::Delete => self.delete(now, effects),
            LogRequest::Close => self.close(now, effects),
            LogRequest::Find { .. }
            | LogRequest::FindAndCount { .. }
            | LogRequest::Open { .. }
            | LogRequest::OpenToDelete
            | LogRequest::DeleteUnopened
            | LogRequest::Read { .. }
            | LogRequest::ReadAt { .. } => unreachable!("the driver handles {request:?}"),
        }
    }

    /// Handles a storage reply.
    pub fn handle_reply(&mut self, now: Now, mut reply: StoreReply, effects: &mut Vec<Effect>) {
        match &mut reply {
            Ledger(LedgerReply::Read {
                result: Err(error), ..
            }) => *error = self.settings.judge_read_error(error.clone()),
            Ledger(LedgerReply::Created {
                result: Ok(ledger), ..
            }) => self.calls.unlisted.insert(*ledger),
            _ => {}
        }
        let caller = match (&reply, reply.op_id()) {
            (_, Some(call_id)) => self.calls.take(call_id),
            // Fast path: nearly all replies are of this kind, and the current ledger is accessed
            // anyway.
            (Ledger(LedgerReply::Appended { ledger, .. }), None) if self.is_current(*ledger) => {
                Some(Caller::Log)
            }
            (Ledger(LedgerReply::Appended { ledger, .. }), None) => {
                self.calls.writer(*ledger).cloned()
            }
            _ => None,
        };
        match caller {
            None => {}
            Some(Caller::Cleanup { ledger, tries }) => {
                self.on_cleanup_reply(now, ledger, tries, &reply, effects)
            }
            _ if self.is_closed() => self.delete_orphan(now, &reply, effects),
            Some(caller) if matches!(self.phase, Phase::Opening(_)) => {
                self.handle_open_reply(now, &caller, reply, effects)
            }
            Some(Caller::Log) if matches!(self.phase, Phase::Deleting(_)) => {
                self.handle_deletion_reply(now, reply, effects)
            }
            Some(Caller::Log) => match reply {
                Ledger(LedgerReply::Appended {
                    ledger,
                    entry,
                    result,
                }) => self.on_appended(now, ledger, entry, result, effects),
                reply => self.handle_step_reply(now, reply, effects),
            },
            Some(Caller::NextLedger { after }) => {
                self.on_next_ledger_created(now, after, &reply, effects)
            }
            Some(Caller::WriteCheck(op_id)) => self.on_write_checked(now, op_id, &reply, effects),
            Some(Caller::InactivityCheck) => self.on_inactivity_checked(now, &reply, effects),
            Some(Caller::Offload) => {
                if let StoreReply::Offload(reply) = reply {
                    self.handle_offload_reply(now, reply, effects);
                }
            }
            Some(Caller::Cursor(name)) => self.handle_cursor_reply(now, &name, reply, effects),
            Some(Caller::Compaction) => self.handle_compaction_reply(now, reply, effects),
            Some(Caller::Bucket) => self.handle_bucket_reply(now, reply, effects),
            Some(Caller::Block(op_id)) => self.handle_block_reply(op_id, reply, effects),
        }
    }

    /// Prefetches the state needed for an append reply from this ledger; see
    /// [`hulse_collections::prefetch()`].
    pub fn prefetch_for_reply(&self, ledger: i64) {
        self.list.ledgers.last().into_iter().for_each(prefetch);
        if !self.is_current(ledger)
            && let Some((name, writer)) = self.cursors.first_key_value()
        {
            prefetch(&**name);
            prefetch(&**writer);
        }
    }

    fn is_current(&self, ledger: i64) -> bool {
        self.open_ledger() == Some(ledger)
    }

    /// When `handle_timeout` should next be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.is_closed() {
            return None;
        }
        let roll = self.rollover_deadline();
        Instant::earliest(&[
            roll,
            self.inactivity.deadline(),
            self.paused_until,
            self.trim_again_at,
            self.offload_deadline(),
        ])
    }

    /// Runs the work due at [`next_deadline`](ManagedLedger::next_deadline). May be called at any
    /// time.
    pub fn handle_timeout(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.seal_if_inactive(now, effects);
        if self.rollover_deadline().is_some_and(|at| now.instant >= at) {
            self.roll_over(now, effects);
        }
        self.trim_again_at = None;
        self.advance_offload(now, effects);
        self.advance(now, effects);
    }

    /// Deletes a ledger whose creation completed after the log began closing; nothing would ever
    /// refer to it.
    pub(crate) fn delete_orphan(
        &mut self,
        now: Now,
        reply: &StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        if let Ledger(LedgerReply::Created {
            result: Ok(ledger), ..
        }) = reply
        {
            let mut ctx = Context {
                now,
                calls: &mut self.calls,
                effects,
            };
            ctx.delete_in_background(*ledger, 0);
        }
    }

    fn on_cleanup_reply(
        &mut self,
        now: Now,
        ledger: i64,
        tries: u32,
        reply: &StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let failed = matches!(reply, Ledger(LedgerReply::Deleted { result: Err(error), .. }) if !matches!(error, LedgerError::NoSuchLedger(_)));
        if failed && tries + 1 < TRIES_MAX {
            let mut ctx = Context {
                now,
                calls: &mut self.calls,
                effects,
            };
            return ctx.delete_in_background(ledger, tries + 1);
        }
        self.dropped.on_delete_finished(ledger, !failed);
        if !failed {
            self.calls.unlisted.remove(ledger);
            self.on_bucket_deleted(ledger);
        }
    }
}
