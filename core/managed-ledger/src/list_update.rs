//! Updates the ledger list one step at a time: rollover, trimming and closing.
//!
//! A rollover follows BookKeeper's rule for chained ledgers: seal the last ledger, create the next,
//! write the list by compare-and-set, and only then write entries. The list is also written before
//! ledgers are deleted (`dropped_ledgers.rs`). In a cluster the next ledger may exist before the
//! last is sealed (`next_ledger.rs`).

use crate::close::REOPEN_AFTER_FAILURE;
use crate::context::{Caller, Context, Effect, TRIES_MAX};
use crate::formats::label::{Birth, Contents, cluster_tag, custom_metadata};
use crate::formats::ledger_list::ListedLedger;
use crate::node_write::{NodeWrite, Progress};
use crate::outage::Outage;
use crate::rollover::CurrentLedger;
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger};
use crate::store::{CallId, StoreError, is_data_lost};
use hulse_events::{LogError, LogReply};
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest, Quorum};
use hulse_model::{Instant, Now, Position};

/// The step in progress.
#[derive(Debug)]
pub(crate) enum Step {
    Idle,
    /// The current ledger is being sealed.
    Sealing {
        pending_call: CallId,
        tries: u32,
    },
    /// An append timed out, or the store rejected the seal: another owner or an earlier attempt may
    /// have sealed the ledger.
    Recovering {
        pending_call: CallId,
        tries: u32,
    },
    /// The next ledger is being created.
    Creating {
        pending_call: CallId,
        tries: u32,
    },
    /// The list is being written.
    Writing {
        write: Box<NodeWrite>,
        next: Option<i64>,
        trimmed: bool,
    },
}

impl ManagedLedger {
    /// Starts the next step, if one is due and none is in progress.
    pub(crate) fn advance(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !matches!(self.phase, Phase::Open | Phase::Closing) || self.is_paused(now) {
            return;
        }
        match &mut self.step {
            Step::Idle => {}
            Step::Writing { write, .. } if self.paused_until.is_some() => {
                self.paused_until = None;
                return write.retry(&mut Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                });
            }
            _ => return,
        }
        self.paused_until = None;
        let closing = matches!(self.phase, Phase::Closing);
        if let Some(current) = &mut self.current {
            if (closing || self.termination.is_requested) && self.queued_appends.is_empty() {
                current.start_closing();
            }
            if !current.is_closing() {
                return self.flush_and_trim(now, effects);
            }
            if !current.is_drained() {
                return;
            }
            return match current.confirmed() {
                (-1, _) => self.drop_current(now, effects),
                _ if current.is_end_unknown() => {
                    self.recover(now, current_id(&self.current), 0, effects)
                }
                (last_entry, length) => self.seal(
                    now,
                    current_id(&self.current),
                    last_entry,
                    length,
                    0,
                    effects,
                ),
            };
        }
        self.flush_and_trim(now, effects);
    }

    /// Whether the retry pause is running. A waiting operation ends it, except during an outage.
    fn is_paused(&self, now: Now) -> bool {
        let closing = matches!(self.phase, Phase::Closing);
        let is_awaited = !self.queued_appends.is_empty()
            || self.properties.has_queued()
            || self.termination.is_awaited
            || !self.trims.is_empty();
        self.paused_until.is_some_and(|until| now.instant < until)
            && (self.outage.is_waiting || !is_awaited)
            && !closing
    }

    /// The rest of [`advance`](ManagedLedger::advance) when the current ledger is writable or there
    /// is none.
    fn flush_and_trim(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.current.is_some() {
            while self
                .current
                .as_ref()
                .is_some_and(|current| !current.is_closing())
                && let Some(add) = self.queued_appends.pop_front()
            {
                self.add_to_current(now, add, effects);
            }
            self.queued_appends.shrink_to_fit();
        } else if let Some(ledger) = self.take_next_ledger(now, effects) {
            return self.add_ledger(now, ledger, effects);
        } else if !self.queued_appends.is_empty() {
            match self.check_list_size(0) {
                Ok(()) => return self.create(now, 0, effects),
                // Trimming goes on, because it makes room.
                Err(error) => self.fail_queued_appends(&error, effects),
            }
            self.terminate_if_requested(effects);
        } else {
            self.terminate_if_requested(effects);
        }
        let trim = self.trim(now);
        if trim.count > 0 || self.list_dirty || self.properties.has_queued() {
            self.list.remember_highest();
            self.drop_oldest_ledgers(now, trim.count);
            return self.write_list(now, None, trim.count > 0, effects);
        }
        self.complete_trim_request(now, effects);
        if matches!(self.phase, Phase::Closing)
            && self.current.is_none()
            && self.queued_appends.is_empty()
            && self.cursors.is_empty()
        {
            if self.delete_requested {
                return self.start_deletion(now, None, effects);
            }
            self.phase = Phase::Closed;
            self.reject_late_appends(effects);
            let retry_at = self
                .dropped
                .has_waiting()
                .then(|| now.instant.after(REOPEN_AFTER_FAILURE));
            let due = Instant::earliest(&[self.maintenance_due(now, effects), retry_at]);
            effects.push(Effect::Reply(LogReply::Closed { due }));
        }
    }

    fn seal(
        &mut self,
        now: Now,
        ledger: i64,
        last_entry: i64,
        length: u64,
        tries: u32,
        effects: &mut Vec<Effect>,
    ) {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let pending_call = ctx.seal(&Caller::Log, ledger, last_entry, length);
        self.step = Step::Sealing {
            pending_call,
            tries,
        };
    }

    fn recover(&mut self, now: Now, ledger: i64, tries: u32, effects: &mut Vec<Effect>) {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let pending_call = ctx.call(&Caller::Log, |op_id| LedgerRequest::Recover {
            op_id,
            ledger,
        });
        self.step = Step::Recovering {
            pending_call,
            tries,
        };
    }

    fn create(&mut self, now: Now, tries: u32, effects: &mut Vec<Effect>) {
        let pending_call = self.request_ledger(now, &Caller::Log, self.settings.quorum, effects);
        self.step = Step::Creating {
            pending_call,
            tries,
        };
    }

    /// What a ledger that is created now says about the log.
    pub(crate) fn birth(&self) -> Birth {
        let unsealed = self.list.ledgers.last().filter(|last| last.entries == 0);
        Birth {
            open_ledger: unsealed.map(|listed| listed.ledger),
            log_created_ms: self.list.created_ms,
            list_version: self.version,
            // Bookies keep a trimmed ledger for a while, so a restore can still find it.
            last_sealed: self.list.last_sealed_entry().max(self.list.last_removed),
            cluster: (self.settings.is_clustered)
                .then(|| cluster_tag(&self.settings.offload.cluster)),
            partitions: self.list.partitions(),
        }
    }

    /// Has the store create a data ledger.
    pub(crate) fn request_ledger(
        &mut self,
        now: Now,
        caller: &Caller,
        quorum: Option<Quorum>,
        effects: &mut Vec<Effect>,
    ) -> CallId {
        let custom = custom_metadata(
            &self.topic,
            Contents::Entries,
            self.birth(),
            &self.list.empty_ledgers,
        );
        self.call(now, caller, effects, |op_id| LedgerRequest::Create {
            op_id,
            quorum,
            custom,
        })
    }

    /// Lists a new ledger, which becomes the current one once the list is stored.
    fn add_ledger(&mut self, now: Now, ledger: i64, effects: &mut Vec<Effect>) {
        let mut listed = ListedLedger::open(ledger);
        listed.opening_id = self.opening_id;
        self.list.ledgers.push(listed);
        if self.settings.entry_metadata.is_enabled() {
            self.list.next_index.get_or_insert(0);
        }
        self.write_list(now, Some(ledger), false, effects);
    }

    fn write_list(
        &mut self,
        now: Now,
        next: Option<i64>,
        trimmed: bool,
        effects: &mut Vec<Effect>,
    ) {
        self.record_compaction();
        self.dropped.record_in(&mut self.list);
        // Most topics have one of each, and `Vec` allocates for four.
        self.list.ledgers.shrink_to_fit();
        self.list.properties.shrink_to_fit();
        let (path, value) = (self.path.clone(), self.list.encode());
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let write = NodeWrite::new(Caller::Log, path, value, Some(self.version)).begin(&mut ctx);
        self.list_dirty = false;
        self.properties.on_write_started();
        self.buckets.on_write_started();
        self.step = Step::Writing {
            write,
            next,
            trimmed,
        };
    }

    /// Drops a ledger that has no confirmed entry.
    fn drop_current(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Some(current) = self.current.take() {
            self.list.remove_empty(current.ledger);
            self.dropped.push(current.ledger);
            // Its label does not say that this one is empty.
            self.discard_next_ledger(now, effects);
            self.list_dirty = true;
            self.counters.rollovers += 1;
        }
        self.advance(now, effects);
    }

    pub(crate) fn handle_step_reply(
        &mut self,
        now: Now,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let call_id = reply.op_id();
        match (std::mem::replace(&mut self.step, Step::Idle), reply) {
            (
                Step::Sealing {
                    pending_call,
                    tries,
                },
                Ledger(LedgerReply::Sealed { result, .. }),
            ) if call_id == Some(pending_call) => {
                self.on_sealed(now, result, tries, effects);
            }
            (
                Step::Recovering {
                    pending_call,
                    tries,
                },
                Ledger(LedgerReply::Recovered { result, .. }),
            ) if call_id == Some(pending_call) => {
                self.on_recovered(now, result, tries, effects);
            }
            (
                Step::Creating {
                    pending_call,
                    tries,
                },
                Ledger(LedgerReply::Created { result, .. }),
            ) if call_id == Some(pending_call) => {
                self.on_created(now, result, tries, effects);
            }
            (
                Step::Writing {
                    mut write,
                    next,
                    trimmed,
                },
                reply,
            ) => {
                let progress = write.handle_reply(
                    &mut Context {
                        now,
                        calls: &mut self.calls,
                        effects,
                    },
                    reply,
                );
                match progress {
                    Progress::Pending => {
                        self.step = Step::Writing {
                            write,
                            next,
                            trimmed,
                        }
                    }
                    Progress::Done(version) => {
                        self.on_list_written(now, version, next, trimmed, effects)
                    }
                    Progress::Conflict(_) => self.on_fenced(now, effects),
                    Progress::Stalled(error) => {
                        self.step = Step::Writing {
                            write,
                            next,
                            trimmed,
                        };
                        if !self.wait_for_metadata(now) {
                            self.fail_waiting(
                                now,
                                error.to_log_error(self.topic.as_str()),
                                effects,
                            );
                        }
                    }
                }
            }
            (step, _) => self.step = step,
        }
    }

    fn on_sealed(
        &mut self,
        now: Now,
        result: Result<(), LedgerError>,
        tries: u32,
        effects: &mut Vec<Effect>,
    ) {
        let Some(current) = &self.current else { return };
        let (ledger, (last_entry, length)) = (current.ledger, current.confirmed());
        match result {
            Ok(()) => self.record_sealed(now, effects),
            Err(LedgerError::NotAllowed(..) | LedgerError::Fenced(_)) => {
                self.recover(now, ledger, 0, effects)
            }
            Err(error) if is_data_lost(&error) => {
                self.fail_log(now, LogError::Damaged(error.to_string()), effects)
            }
            Err(_) if tries + 1 < TRIES_MAX => {
                self.seal(now, ledger, last_entry, length, tries + 1, effects)
            }
            Err(error) => self.pause(now, error.to_log_error(self.topic.as_str()), effects),
        }
    }

    fn on_recovered(
        &mut self,
        now: Now,
        result: Result<(i64, u64), LedgerError>,
        tries: u32,
        effects: &mut Vec<Effect>,
    ) {
        let Some(current) = &self.current else { return };
        let (ledger, (confirmed, _)) = (current.ledger, current.confirmed());
        match result {
            Ok((last, _)) if last >= confirmed => self.record_sealed(now, effects),
            Ok((last, _)) => {
                let text = format!(
                    "ledger {ledger} ends at entry {last}, but entry {confirmed} was confirmed"
                );
                self.fail_log(now, LogError::Damaged(text), effects);
            }
            Err(error) if is_data_lost(&error) => {
                self.fail_log(now, LogError::Damaged(error.to_string()), effects)
            }
            Err(_) if tries + 1 < TRIES_MAX => self.recover(now, ledger, tries + 1, effects),
            Err(error) => self.pause(now, error.to_log_error(self.topic.as_str()), effects),
        }
    }

    /// Records only the confirmed entries, even if the ledger holds more: entries reported as not
    /// stored must not appear later.
    fn record_sealed(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Some(current) = self.current.take() {
            if current.has_unconfirmed() {
                // Its label does not say where this one ends.
                self.discard_next_ledger(now, effects);
            }
            self.list.empty_ledgers.clear();
            let (last_entry, length) = current.confirmed();
            if let Some(listed) = self
                .list
                .ledgers
                .iter_mut()
                .rfind(|listed| listed.ledger == current.ledger)
            {
                listed.entries = last_entry + 1;
                listed.size = i64::try_from(length).unwrap_or(i64::MAX);
                listed.messages = Some(current.messages());
                listed.auxiliary_entries = current.auxiliary_entries();
                listed.delayed_until_ms = current.delayed_until_ms();
                listed.closed_at_ms = i64::try_from(now.wall.0).unwrap_or(i64::MAX).max(1);
            }
            if self.settings.entry_metadata.has_index {
                *self.list.next_index.get_or_insert(0) += current.messages();
            }
            self.list_dirty = true;
            self.counters.rollovers += 1;
        }
        self.advance(now, effects);
    }

    fn on_created(
        &mut self,
        now: Now,
        result: Result<i64, LedgerError>,
        tries: u32,
        effects: &mut Vec<Effect>,
    ) {
        let last = self.list.highest_ledger().unwrap_or(-1);
        match result {
            Ok(ledger) if ledger > last => self.add_ledger(now, ledger, effects),
            Ok(ledger) => {
                // Positions are ordered by ledger id, so cursors would count the entries of a
                // smaller id as acknowledged.
                Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                }
                .delete_in_background(ledger, 0);
                let error = LogError::Io(format!(
                    "storage returned ledger id {ledger}, which is not greater than {last}"
                ));
                self.retry_create(now, error, tries, effects);
            }
            Err(error) => {
                self.retry_create(now, error.to_log_error(self.topic.as_str()), tries, effects)
            }
        }
    }

    fn retry_create(&mut self, now: Now, error: LogError, tries: u32, effects: &mut Vec<Effect>) {
        if tries + 1 < TRIES_MAX {
            self.create(now, tries + 1, effects);
        } else if matches!(error, LogError::Timeout(_)) {
            self.pause(now, error, effects);
        } else {
            // Only appends need a ledger. Trimming and deletion go on, because they make room.
            self.fail_queued_appends(&error, effects);
            self.advance(now, effects);
        }
    }

    fn on_list_written(
        &mut self,
        now: Now,
        version: i64,
        next: Option<i64>,
        trimmed: bool,
        effects: &mut Vec<Effect>,
    ) {
        self.version = version;
        self.outage = Outage::default();
        self.note_listed_ledgers();
        self.on_properties_stored(effects);
        self.on_termination_stored(effects);
        self.on_compaction_stored(effects);
        let highest_dropped = self.dropped.highest().max(self.list.highest_removed);
        self.delete_dropped(now, effects);
        if trimmed {
            let after_dropped = highest_dropped.map_or(0, |ledger| ledger.saturating_add(1));
            let first = self
                .list
                .ledgers
                .first()
                .map_or(after_dropped, |listed| listed.ledger);
            let first = Position::new(first, 0);
            effects.push(Effect::Reply(LogReply::Trimmed { first }));
        }
        if let Some(ledger) = next {
            let current = CurrentLedger::new(ledger, now.instant, &self.settings);
            self.current = Some(current.stretched(self.ledger_stretch()));
        }
        self.on_buckets_stored(now, effects);
        self.advance_offload(now, effects);
        self.advance(now, effects);
    }

    /// Handles repeated failures of the ledger store, whose timeouts may be the metadata store's.
    fn pause(&mut self, now: Now, error: LogError, effects: &mut Vec<Effect>) {
        if !(matches!(error, LogError::Timeout(_)) && self.wait_for_metadata(now)) {
            self.fail_waiting(now, error, effects);
        }
    }

    /// Backs off after repeated storage failures, until `retry_pause` elapses or the next append.
    /// Pending operations fail, unless earlier appends need their replies first. A closing log does
    /// not wait, because the next open recovers it.
    fn fail_waiting(&mut self, now: Now, error: LogError, effects: &mut Vec<Effect>) {
        self.paused_until = Some(now.instant.after(self.settings.retry_pause));
        self.outage.is_waiting = false;
        self.fail_properties(&error, effects);
        self.fail_trims(&error, effects);
        self.fail_termination(&error, effects);
        if self
            .current
            .as_ref()
            .is_some_and(|current| !current.is_drained())
        {
            return;
        }
        self.fail_queued_appends(&error, effects);
        if self.is_terminated() {
            self.reject_late_appends(effects);
        }
        if matches!(self.phase, Phase::Closing) {
            self.abort_close(now, &error, effects);
        }
    }
}

fn current_id(current: &Option<CurrentLedger>) -> i64 {
    current.as_ref().map_or(-1, |current| current.ledger)
}
