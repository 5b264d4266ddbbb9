//! Recovers all cursors of a log during open.

use super::OpeningStep;
use crate::context::{Caller, Context, Effect};
use crate::cursor_recovery::{RecoveredCursor, Recovery, recover};
use crate::cursor_writer::CursorWriter;
use crate::procedure::Procedure;
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreError;
use hulse_events::LogError;
use hulse_events::log::SavedCursor;
use hulse_model::metadata::{MetadataError, MetadataRequest};
use hulse_model::name::url_decode;
use hulse_model::{Now, paths};
use std::collections::BTreeMap;
use std::sync::Arc;

impl ManagedLedger {
    pub(super) fn list_cursors(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let path = self.path.clone();
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let pending_call = ctx.call(&Caller::Log, |op_id| MetadataRequest::Children {
            op_id,
            path,
        });
        self.set_opening_step(OpeningStep::CursorNames(pending_call));
    }

    pub(super) fn on_cursors_listed(
        &mut self,
        now: Now,
        result: Result<Vec<String>, MetadataError>,
        effects: &mut Vec<Effect>,
    ) {
        let leaves = match result {
            Ok(leaves) => leaves,
            Err(_) if self.may_retry() => return self.list_cursors(now, effects),
            Err(error) => {
                return self.fail_to_open(error.to_log_error(self.topic.as_str()), effects);
            }
        };
        if leaves.is_empty() {
            return self.recover_buckets(now, effects);
        }
        let mut recoveries = BTreeMap::new();
        for leaf in leaves {
            let path = paths::cursor(&self.path, &leaf);
            let Some(name) = url_decode(&leaf) else {
                return self.fail_to_open(
                    LogError::Damaged(format!("{path}: invalid cursor name")),
                    effects,
                );
            };
            let name: Arc<str> = name.into();
            let mut ctx = Context {
                now,
                calls: &mut self.calls,
                effects,
            };
            let caller = Caller::Cursor(name.clone());
            let recovery = Procedure::begin(&mut ctx, caller, |it| recover(it, path.clone()));
            recoveries.insert(name, (path, recovery));
        }
        self.set_opening_step(OpeningStep::Cursors(recoveries));
    }

    pub(super) fn on_cursor_recovered(
        &mut self,
        now: Now,
        name: &Arc<str>,
        result: Result<Recovery, LogError>,
        effects: &mut Vec<Effect>,
    ) {
        let birth = self.birth();
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let OpeningStep::Cursors(recoveries) = &mut opening.step else {
            return;
        };
        let Some((path, _)) = recoveries.remove(name) else {
            return;
        };
        let (topic, settings) = (self.topic.clone(), self.settings.clone());
        let writer = CursorWriter::new(name.clone(), path, topic, settings, birth);
        match result {
            Err(error) => return self.fail_to_open(error, effects),
            Ok(Recovery::Absent) => {}
            Ok(Recovery::Removed { version, ledgers }) => {
                let writer = Box::new(writer.removed(version, ledgers));
                self.cursors.insert(name.clone(), writer);
            }
            Ok(Recovery::Found(RecoveredCursor {
                state,
                version,
                ledger,
                previous,
                lost,
            })) => {
                let mut ctx = Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                };
                opening.cursors.push(SavedCursor {
                    name: name.to_string(),
                    snapshot: state.snapshot.clone(),
                    deltas: state.deltas.clone(),
                    lost: lost.clone(),
                });
                let mut writer = match (lost, ledger) {
                    (Some(_), Some(ledger)) => writer.restored_unreadable(version, ledger),
                    _ => writer.restored(state, version, ledger),
                };
                writer.restore_replaced(&mut ctx, previous);
                self.cursors.insert(name.clone(), Box::new(writer));
            }
        }
        if recoveries.is_empty() {
            self.recover_buckets(now, effects);
        }
    }
}
