//! Recovers all cursors of a log during open.

use super::OpeningStep;
use crate::context::{Caller, Context, Effect};
use crate::cursor_recovery::{CursorRecovery, RecoveredCursor, RecoveryProgress};
use crate::cursor_writer::CursorWriter;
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
            let recovery = CursorRecovery::begin(&mut ctx, Caller::Cursor(name.clone()), path);
            recoveries.insert(name, recovery);
        }
        self.set_opening_step(OpeningStep::Cursors(recoveries));
    }

    pub(super) fn on_cursor_progress(
        &mut self,
        now: Now,
        name: &Arc<str>,
        progress: RecoveryProgress,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let OpeningStep::Cursors(recoveries) = &mut opening.step else {
            return;
        };
        match progress {
            RecoveryProgress::Pending => return,
            RecoveryProgress::Failed(error) => return self.fail_to_open(error, effects),
            RecoveryProgress::Absent => drop(recoveries.remove(name)),
            RecoveryProgress::Removed { version, ledgers } => {
                let path = recoveries.remove(name).map(CursorRecovery::into_path);
                let writer = CursorWriter::new(
                    name.clone(),
                    path.unwrap_or_default(),
                    self.topic.clone(),
                    self.settings.clone(),
                );
                let writer = Box::new(writer.removed(version, ledgers));
                self.cursors.insert(name.clone(), writer);
            }
            RecoveryProgress::Found(RecoveredCursor {
                state,
                version,
                ledger,
                previous,
                lost,
            }) => {
                let mut ctx = Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                };

                let path = recoveries
                    .remove(name)
                    .map(CursorRecovery::into_path)
                    .unwrap_or_default();
                opening.cursors.push(SavedCursor {
                    name: name.to_string(),
                    snapshot: state.snapshot.clone(),
                    deltas: state.deltas.clone(),
                    lost: lost.clone(),
                });
                let writer = CursorWriter::new(
                    name.clone(),
                    path,
                    self.topic.clone(),
                    self.settings.clone(),
                );
                let mut writer = match (lost, ledger) {
                    (Some(_), Some(ledger)) => writer.restored_unreadable(version, ledger),
                    _ => writer.restored(state, version, ledger),
                };
                writer.set_first_data_ledger(self.list.ledgers.first().map(|it| it.ledger));
                writer.restore_replaced(&mut ctx, previous);
                self.cursors.insert(name.clone(), Box::new(writer));
            }
        }
        if recoveries.is_empty() {
            self.recover_buckets(now, effects);
        }
    }
}
