//! Every cursor of the log, as it was saved last.

use super::OpeningStep;
use crate::cursor_keeper::CursorKeeper;
use crate::cursor_restore::{CursorRestore, Found, Restored};
use crate::machine::{ManagedLedger, Phase};
use crate::storage::{Call, Fault};
use crate::turn::{Effect, Owner, Turn};
use hulse_events::LogError;
use hulse_events::log::SavedCursor;
use hulse_model::Now;
use hulse_model::name::url_decode;
use std::collections::BTreeMap;
use std::sync::Arc;

impl ManagedLedger {
    pub(super) fn list_cursors(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let path = self.path.clone();
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let waits_for = turn.call(&Owner::Log, |tag| Call::ListNodes { tag, path });
        self.go_on(OpeningStep::CursorNames(waits_for));
    }

    pub(super) fn cursors_listed(
        &mut self,
        now: Now,
        result: Result<Vec<String>, Fault>,
        effects: &mut Vec<Effect>,
    ) {
        let leaves = match result {
            Ok(leaves) => leaves,
            Err(_) if self.may_retry() => return self.list_cursors(now, effects),
            Err(fault) => {
                return self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects);
            }
        };
        if leaves.is_empty() {
            return self.find_buckets(now, effects);
        }
        let mut restores = BTreeMap::new();
        for leaf in leaves {
            let path = format!("{}/{leaf}", self.path);
            let Some(name) = url_decode(&leaf) else {
                return self.fail_to_open(
                    LogError::Damaged(format!("{path}: not the name of a cursor")),
                    effects,
                );
            };
            let name: Arc<str> = name.into();
            let mut turn = Turn {
                now,
                tags: &mut self.tags,
                effects,
            };
            let restore = CursorRestore::begin(&mut turn, Owner::Cursor(name.clone()), path);
            restores.insert(name, restore);
        }
        self.go_on(OpeningStep::Cursors(restores));
    }

    pub(super) fn cursor_restored(
        &mut self,
        now: Now,
        name: &Arc<str>,
        restored: Restored,
        effects: &mut Vec<Effect>,
    ) {
        let Phase::Opening(opening) = &mut self.phase else {
            return;
        };
        let OpeningStep::Cursors(restores) = &mut opening.step else {
            return;
        };
        match restored {
            Restored::Pending => return,
            Restored::Failed(error) => return self.fail_to_open(error, effects),
            Restored::Absent => drop(restores.remove(name)),
            Restored::Removed { version, ledgers } => {
                let path = restores.remove(name).map(CursorRestore::into_path);
                let keeper = CursorKeeper::new(
                    name.clone(),
                    path.unwrap_or_default(),
                    self.topic.clone(),
                    self.settings.clone(),
                );
                let keeper = Box::new(keeper.removed(version, ledgers));
                self.cursors.insert(name.clone(), keeper);
            }
            Restored::Found(Found {
                state,
                version,
                ledger,
                before,
                lost,
            }) => {
                let mut turn = Turn {
                    now,
                    tags: &mut self.tags,
                    effects,
                };
                before.into_iter().for_each(|ledger| turn.sweep(ledger, 0));
                let path = restores
                    .remove(name)
                    .map(CursorRestore::into_path)
                    .unwrap_or_default();
                opening.found.push(SavedCursor {
                    name: name.to_string(),
                    snapshot: state.snapshot.clone(),
                    deltas: state.deltas.clone(),
                    lost: lost.clone(),
                });
                let keeper = CursorKeeper::new(
                    name.clone(),
                    path,
                    self.topic.clone(),
                    self.settings.clone(),
                );
                let keeper = match (lost, ledger) {
                    (Some(_), Some(ledger)) => keeper.restored_without(version, ledger),
                    _ => keeper.restored(state, version, ledger),
                };
                self.cursors.insert(name.clone(), Box::new(keeper));
            }
        }
        if restores.is_empty() {
            self.find_buckets(now, effects);
        }
    }
}
