//! Deletes a log permanently.
//!
//! The log is closed first, so that nothing is in flight. The ledger list is then marked by
//! compare-and-set; from that point the deletion is irreversible and the next open resumes it.
//! Cursors and their ledgers are deleted first, then the data ledgers, then offloaded objects, and
//! the list's node last, so everything that still exists stays referenced.

use crate::buckets::Buckets;
use crate::context::{Caller, Context, Effect, TRIES_MAX};
use crate::dropped_ledgers;
use crate::formats::compacted;
use crate::formats::cursor_node::CursorNode;
use crate::formats::ledger_list::LedgerList;
use crate::node_write::{NodeWrite, Progress};
use crate::offload::{LedgerObjects, OffloadError, OffloadReply, OffloadRequest};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger, Metadata};
use crate::store::{CallId, StoreError};
use hulse_events::offload::OffloadEvent;
use hulse_events::{LogError, LogReply};
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{Expect, MetadataReply, MetadataRequest, Stat};
use hulse_model::{Now, paths};

/// The ledger list property that marks a log as being deleted.
pub(crate) const PROPERTY: &str = "hulse.deleting";

/// The progress of a deletion.
#[derive(Debug)]
pub(crate) struct Deletion {
    /// Set if an open found an earlier owner's unfinished deletion: whether to create the log
    /// afterwards.
    reopen: Option<bool>,
    step: Step,
    tries: u32,
    /// Names of the remaining cursor nodes.
    cursors: Vec<String>,
    /// The remaining ledgers.
    ledgers: Vec<i64>,
    /// The remaining offloaded objects, in batches.
    objects: Vec<Vec<LedgerObjects>>,
}

#[derive(Debug)]
enum Step {
    Marking(NodeWrite),
    ListingCursors(CallId),
    /// Reading the node of the last of `cursors`.
    ReadingCursor(CallId),
    /// Reading the list's node, to confirm that the cursor belongs to the marked log. Another broker
    /// may have finished the deletion and created the topic again, and ledger deletes are not
    /// conditional. Holds the cursor node's version and its ledgers.
    CheckingMark(CallId, i64, Vec<i64>),
    /// Deleting a ledger of that cursor. Holds the node's version and its remaining ledgers.
    DeletingCursorLedger(CallId, i64, Vec<i64>),
    DeletingCursorNode(CallId),
    /// Deleting the last of `ledgers`.
    DeletingLedger(CallId),
    /// Deleting the last of `objects`.
    DeletingObjects(CallId),
    DeletingListNode(CallId),
    /// Reading the list's node after a delete with unknown outcome.
    CheckingListNode(CallId),
}

pub(crate) fn is_marked_deleted(list: &LedgerList) -> bool {
    list.properties.iter().any(|(key, _)| key == PROPERTY)
}

impl ManagedLedger {
    /// Closes the log, then deletes it.
    pub(crate) fn delete(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !matches!(self.phase, Phase::Open) {
            let error = LogError::Io(format!("the log of {} is not open", self.topic));
            return effects.push(Effect::Reply(LogReply::Deleted { result: Err(error) }));
        }
        self.delete_requested = true;
        self.close(now, effects);
    }

    /// Marks the ledger list, once the log is closed.
    pub(crate) fn start_deletion(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.list
            .properties
            .push((PROPERTY.to_owned(), String::new()));
        self.dropped.record_in(&mut self.list);
        let (path, value) = (self.path.clone(), self.list.encode());
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let expect = Some(self.version);
        let write = NodeWrite::new(Caller::Log, path, value, expect).begin(&mut ctx);
        self.enter_deletion(Step::Marking(write), None);
    }

    /// Resumes the deletion of a log whose list is already marked. `reopen`: whether to create the
    /// log afterwards.
    pub(crate) fn resume_deletion(
        &mut self,
        now: Now,
        reopen: Option<bool>,
        effects: &mut Vec<Effect>,
    ) {
        self.enter_deletion(Step::ListingCursors(0), reopen);
        self.list_cursors_to_delete(now, effects);
    }

    fn enter_deletion(&mut self, step: Step, reopen: Option<bool>) {
        self.phase = Phase::Deleting(Deletion {
            reopen,
            step,
            tries: 0,
            cursors: Vec::new(),
            objects: self.all_objects(),
            ledgers: self
                .list
                .ledgers
                .iter()
                .map(|one| one.ledger)
                .chain(Buckets::from_list(&self.list).ledgers())
                .chain(compacted::ledgers_in(&self.list))
                .chain(dropped_ledgers::listed_in(&self.list))
                .collect(),
        });
    }

    pub(crate) fn handle_deletion_reply(
        &mut self,
        now: Now,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Deleting(deletion) = &mut self.phase else {
            return;
        };
        let call_id = reply.op_id();
        let error = match (&mut deletion.step, reply) {
            (Step::Marking(write), reply) => {
                let mut ctx = Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                };
                match write.handle_reply(&mut ctx, reply) {
                    Progress::Pending => return,
                    Progress::Done(version) => {
                        self.version = version;
                        return self.list_cursors_to_delete(now, effects);
                    }
                    Progress::Conflict(text) => {
                        return self.fail_deletion(LogError::Fenced(text), effects);
                    }
                    Progress::Stalled(error) => {
                        let error = error.to_log_error(self.topic.as_str());
                        return self.fail_deletion(error, effects);
                    }
                }
            }
            (
                Step::ListingCursors(pending_call),
                Metadata(MetadataReply::Children { result, .. }),
            ) if call_id == Some(*pending_call) => match result {
                Ok(names) => {
                    deletion.cursors = names;
                    return self.delete_next(now, effects);
                }
                Err(error) => error.to_log_error(self.topic.as_str()),
            },
            (Step::ReadingCursor(pending_call), Metadata(MetadataReply::Got { result, .. }))
                if call_id == Some(*pending_call) =>
            {
                match result {
                    Ok(None) => {
                        deletion.cursors.pop();
                        return self.delete_next(now, effects);
                    }
                    Ok(Some((value, Stat { version, .. }))) => {
                        // The ledgers of an undecodable node are unknown and cannot be deleted.
                        let ledgers = match CursorNode::decode(&value) {
                            Ok(CursorNode::InLedger {
                                ledger,
                                previous: before,
                                ..
                            }) => before.into_iter().chain([ledger]).collect(),
                            Ok(
                                CursorNode::Removed { ledgers }
                                | CursorNode::Inline {
                                    previous: ledgers, ..
                                },
                            ) => ledgers,
                            Err(_) => Vec::new(),
                        };
                        return self.check_mark(now, version, ledgers, effects);
                    }
                    Err(error) => error.to_log_error(self.topic.as_str()),
                }
            }
            (
                Step::CheckingMark(pending_call, version, ledgers),
                Metadata(MetadataReply::Got { result, .. }),
            ) if call_id == Some(*pending_call) => match result {
                Ok(None) => return self.on_deleted(now, effects),
                Ok(Some((value, _)))
                    if LedgerList::decode(&value).is_ok_and(|list| is_marked_deleted(&list)) =>
                {
                    let (version, ledgers) = (*version, std::mem::take(ledgers));
                    return self.delete_cursor_at(now, version, ledgers, effects);
                }
                Ok(Some(_)) => {
                    let error = LogError::Fenced(self.topic.to_string());
                    return self.fail_deletion(error, effects);
                }
                Err(error) => error.to_log_error(self.topic.as_str()),
            },
            (
                Step::DeletingCursorLedger(pending_call, version, rest),
                Ledger(LedgerReply::Deleted { result, .. }),
            ) if call_id == Some(*pending_call) => {
                let (version, rest) = (*version, std::mem::take(rest));
                match result {
                    Ok(()) | Err(LedgerError::NoSuchLedger(_)) => {
                        return self.delete_cursor_at(now, version, rest, effects);
                    }
                    Err(error) => error.to_log_error(self.topic.as_str()),
                }
            }
            (
                Step::DeletingCursorNode(pending_call),
                Metadata(MetadataReply::Deleted { result, .. }),
            ) if call_id == Some(*pending_call) => {
                match result {
                    Ok(()) => {
                        deletion.cursors.pop();
                        return self.delete_next(now, effects);
                    }
                    // The retry reads the node again: it may be gone, or changed by a delayed call.
                    Err(error) => error.to_log_error(self.topic.as_str()),
                }
            }
            (Step::DeletingLedger(pending_call), Ledger(LedgerReply::Deleted { result, .. }))
                if call_id == Some(*pending_call) =>
            {
                match result {
                    Ok(()) | Err(LedgerError::NoSuchLedger(_)) => {
                        deletion.ledgers.pop();
                        return self.delete_next(now, effects);
                    }
                    Err(error) => error.to_log_error(self.topic.as_str()),
                }
            }
            (
                Step::DeletingObjects(pending_call),
                StoreReply::Offload(OffloadReply::Done { result, .. }),
            ) if call_id == Some(*pending_call) => match result {
                Ok(()) => {
                    deletion.objects.pop();
                    return self.delete_next(now, effects);
                }
                // The last resort for a topic whose store will never be accessible again.
                Err(OffloadError::Refused(reason)) if self.is_unopened => {
                    let left = deletion.objects.pop().unwrap_or_default();
                    let keys: Vec<String> = left.iter().map(LedgerObjects::data_key).collect();
                    let keys = keys.join(", ");
                    let text = format!("leaving {keys} and their indexes behind: {reason}");
                    let warning = LogReply::Offload(OffloadEvent::Warning { text });
                    effects.push(Effect::Reply(warning));
                    return self.delete_next(now, effects);
                }
                Err(OffloadError::Refused(reason)) => LogError::Io(format!(
                    "cannot delete the offloaded ledgers: {reason}; restore the access, or repeat \
                     the deletion with force to leave the objects behind"
                )),
                Err(error) => error.to_log_error("cannot delete the offloaded ledgers"),
            },
            (
                Step::DeletingListNode(pending_call),
                Metadata(MetadataReply::Deleted { result, .. }),
            ) if call_id == Some(*pending_call) => match result {
                Ok(()) => return self.on_deleted(now, effects),
                Err(error) => error.to_log_error(self.topic.as_str()),
            },
            (Step::CheckingListNode(pending_call), Metadata(MetadataReply::Got { result, .. }))
                if call_id == Some(*pending_call) =>
            {
                match result {
                    Ok(None) => return self.on_deleted(now, effects),
                    Ok(Some((_, Stat { version, .. }))) if version == self.version => {
                        return self.delete_list_node(now, effects);
                    }
                    Ok(Some((_, Stat { version, .. }))) => {
                        let text = format!("{} is at version {version}", self.path);
                        return self.fail_deletion(LogError::Fenced(text), effects);
                    }
                    Err(error) => error.to_log_error(self.topic.as_str()),
                }
            }
            _ => return,
        };
        self.retry_deletion(now, error, effects);
    }

    /// Retries a failed step up to `TRIES_MAX` times, starting with a read if the outcome is
    /// unknown.
    fn retry_deletion(&mut self, now: Now, error: LogError, effects: &mut Vec<Effect>) {
        let Phase::Deleting(deletion) = &mut self.phase else {
            return;
        };
        deletion.tries += 1;
        if deletion.tries >= TRIES_MAX {
            return self.fail_deletion(error, effects);
        }
        match deletion.step {
            Step::ListingCursors(_) => self.list_cursors_to_delete(now, effects),
            Step::DeletingListNode(_) | Step::CheckingListNode(_) => {
                let path = self.path.clone();
                let call_id = self.call(now, &Caller::Log, effects, |op_id| MetadataRequest::Get {
                    op_id,
                    path,
                });
                self.set_deletion_step(Step::CheckingListNode(call_id));
            }
            _ => self.delete_step(now, effects),
        }
    }

    fn list_cursors_to_delete(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let path = self.path.clone();
        let call_id = self.call(now, &Caller::Log, effects, |op_id| {
            MetadataRequest::Children { op_id, path }
        });
        self.set_deletion_step(Step::ListingCursors(call_id));
    }

    /// Resets the retry count and starts the next step.
    fn delete_next(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Phase::Deleting(deletion) = &mut self.phase {
            deletion.tries = 0;
        }
        self.delete_step(now, effects);
    }

    fn delete_step(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Phase::Deleting(deletion) = &self.phase else {
            return;
        };
        if let Some(name) = deletion.cursors.last() {
            let path = paths::cursor(&self.path, name);
            let call_id = self.call(now, &Caller::Log, effects, |op_id| MetadataRequest::Get {
                op_id,
                path,
            });
            self.set_deletion_step(Step::ReadingCursor(call_id));
        } else if let Some(ledger) = deletion.ledgers.last().copied() {
            let call_id = self.call(now, &Caller::Log, effects, |op_id| LedgerRequest::Delete {
                op_id,
                ledger,
            });
            self.set_deletion_step(Step::DeletingLedger(call_id));
        } else if let Some(objects) = deletion.objects.last().cloned() {
            let request = |op_id| OffloadRequest::Delete { op_id, objects };
            let call_id = self.call(now, &Caller::Log, effects, request);
            self.set_deletion_step(Step::DeletingObjects(call_id));
        } else {
            self.delete_list_node(now, effects);
        }
    }

    fn check_mark(&mut self, now: Now, version: i64, ledgers: Vec<i64>, effects: &mut Vec<Effect>) {
        if !self.settings.is_clustered {
            return self.delete_cursor_at(now, version, ledgers, effects);
        }
        let path = self.path.clone();
        let call_id = self.call(now, &Caller::Log, effects, |op_id| MetadataRequest::Get {
            op_id,
            path,
        });
        self.set_deletion_step(Step::CheckingMark(call_id, version, ledgers));
    }

    /// Deletes the last cursor: first its ledgers, then its node.
    fn delete_cursor_at(
        &mut self,
        now: Now,
        version: i64,
        mut ledgers: Vec<i64>,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Deleting(deletion) = &self.phase else {
            return;
        };
        let name = deletion.cursors.last().cloned().unwrap_or_default();
        let path = paths::cursor(&self.path, &name);
        let step = match ledgers.pop() {
            Some(ledger) => {
                let call = |op_id| LedgerRequest::Delete { op_id, ledger };
                let call_id = self.call(now, &Caller::Log, effects, call);
                Step::DeletingCursorLedger(call_id, version, ledgers)
            }
            None => {
                let expect = Expect::Version(version);
                let call = |op_id| MetadataRequest::Delete {
                    op_id,
                    path,
                    expect,
                };
                Step::DeletingCursorNode(self.call(now, &Caller::Log, effects, call))
            }
        };
        self.set_deletion_step(step);
    }

    fn delete_list_node(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let (path, expect) = (self.path.clone(), Expect::Version(self.version));
        let call_id = self.call(now, &Caller::Log, effects, |op_id| {
            MetadataRequest::Delete {
                op_id,
                path,
                expect,
            }
        });
        self.set_deletion_step(Step::DeletingListNode(call_id));
    }

    fn set_deletion_step(&mut self, step: Step) {
        if let Phase::Deleting(deletion) = &mut self.phase {
            deletion.step = step;
        }
    }

    fn on_deleted(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let reopen = match &self.phase {
            Phase::Deleting(deletion) => deletion.reopen,
            _ => None,
        };
        match reopen {
            None => {
                self.phase = Phase::Closed;
                self.reject_late_appends(effects);
                effects.push(Effect::Reply(LogReply::Deleted { result: Ok(()) }));
            }
            Some(create) => self.reopen(now, create, effects),
        }
    }

    /// Gives up. The next open finds what remains.
    fn fail_deletion(&mut self, error: LogError, effects: &mut Vec<Effect>) {
        let was_opening =
            matches!(&self.phase, Phase::Deleting(deletion) if deletion.reopen.is_some());
        self.phase = Phase::Closed;
        self.reject_late_appends(effects);
        effects.push(Effect::Reply(match was_opening {
            true => LogReply::OpenFailed { error },
            false => LogReply::Deleted { result: Err(error) },
        }));
    }
}
