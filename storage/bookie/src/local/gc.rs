//! Garbage collection at startup: deletes the entries of ledgers that have no metadata.
//!
//! The safeguards come from BookKeeper, where each was added after data loss:
//! - The bookie's ledgers are listed before the metadata, so a ledger created in between is not a
//!   candidate.
//! - Any failed listing aborts the collection instead of counting as empty.
//! - A missing directory does not end the walk.
//! - A ledger's metadata is read again before deletion, and must be definitely absent.

use std::collections::{BTreeSet, VecDeque};

use hulse_metadata_store::{MetadataReply, MetadataRequest};

use super::{LocalEffect, LocalLedgerStore, PendingOp};
use crate::paths::{PathKind, ROOT, ledger_path, path_kind};
use crate::requests::BookieRequest;

/// A collection in progress. Holds this bookie's ledger ids and one directory listing at a time.
#[derive(Debug, Default)]
pub(super) struct GcState {
    /// Ledgers on the bookie whose metadata has not been seen yet.
    candidates: BTreeSet<i64>,
    directories: VecDeque<String>,
    verifying: Option<i64>,
}

impl LocalLedgerStore {
    pub(super) fn start_gc(&mut self, effects: &mut Vec<LocalEffect>) {
        self.gc = Some(GcState::default());
        let op_id = self.register_op(PendingOp::Gc);
        effects.push(LocalEffect::Bookie(BookieRequest::Ledgers { op_id }));
    }

    /// Whether garbage collection has completed or was aborted.
    pub fn is_gc_finished(&self) -> bool {
        self.gc.is_none()
    }

    pub(super) fn on_gc_ledgers(&mut self, ledgers: Vec<i64>, effects: &mut Vec<LocalEffect>) {
        if let Some(gc) = &mut self.gc {
            gc.candidates = ledgers.into_iter().collect();
            gc.directories.push_back(ROOT.into());
        }
        self.advance_gc(effects);
    }

    pub(super) fn on_gc_metadata(&mut self, reply: MetadataReply, effects: &mut Vec<LocalEffect>) {
        let Some(gc) = &mut self.gc else {
            return;
        };
        match reply {
            MetadataReply::Children {
                path,
                result: Ok(names),
                ..
            } => {
                gc.on_children(&path, &names);
                self.advance_gc(effects);
            }
            MetadataReply::Got {
                result: Ok(found), ..
            } => {
                let ledger = gc.verifying.take();
                match (ledger, found) {
                    (Some(ledger), None) => {
                        tracing::info!(ledger, "removing the entries of a deleted ledger");
                        let op_id = self.register_op(PendingOp::Gc);
                        effects.push(LocalEffect::Bookie(BookieRequest::DeleteLedger {
                            op_id,
                            ledger,
                        }));
                    }
                    _ => self.advance_gc(effects),
                }
            }
            other => {
                tracing::warn!(
                    ?other,
                    "ledger garbage collection aborted; it runs again at the next start"
                );
                self.gc = None;
            }
        }
    }

    pub(super) fn advance_gc(&mut self, effects: &mut Vec<LocalEffect>) {
        let Some(gc) = &mut self.gc else {
            return;
        };
        if gc.candidates.is_empty() {
            self.gc = None;
            return;
        }
        if let Some(path) = gc.directories.pop_front() {
            let op_id = self.register_op(PendingOp::Gc);
            effects.push(LocalEffect::Metadata(MetadataRequest::Children {
                op_id,
                path,
            }));
            return;
        }
        let ledger = gc.candidates.pop_first();
        gc.verifying = ledger;
        if let Some(ledger) = ledger {
            let op_id = self.register_op(PendingOp::Gc);
            effects.push(LocalEffect::Metadata(MetadataRequest::Get {
                op_id,
                path: ledger_path(ledger),
            }));
        }
    }
}

impl GcState {
    fn on_children(&mut self, directory: &str, names: &[String]) {
        for name in names {
            let path = format!("{directory}/{name}");
            match path_kind(&path) {
                PathKind::Ledger(ledger) => drop(self.candidates.remove(&ledger)),
                PathKind::Directory => self.directories.push_back(path),
                PathKind::Other => {}
            }
        }
    }
}
