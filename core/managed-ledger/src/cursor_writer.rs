//! Keeping one cursor: its node and its cursor ledger.
//!
//! A new cursor costs one metadata write: a small first snapshot lies in the node. The first change
//! makes a cursor ledger. A ledger takes the node's place only after the snapshot in it is durable,
//! and the ledger before it goes only after that; so at any moment what the node names is complete.

mod delete;
mod replies;

use crate::context::{Caller, Context};
use crate::cursor_ledger::CursorLedger;
use crate::formats::cursor_node::CursorNode;
use crate::node_write::NodeWrite;
use crate::record::{Kind, State};
use crate::settings::Settings;
use crate::storage::{CallId, StorageCall, StorageReply};
use bytes::Bytes;
use hulse_collections::SmallQueue;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::{LogError, LogReply};
use hulse_model::TopicName;
use std::sync::Arc;

/// One cursor of an open log.
#[derive(Debug)]
pub(crate) struct CursorWriter {
    name: Arc<str>,
    caller: Caller,
    path: String,
    topic: TopicName,
    settings: Arc<Settings>,
    /// The node's version; `None`: there is none.
    version: Option<i64>,
    /// What a write of ours may have left in the node; `None`: it may have removed it.
    unconfirmed_writes: Vec<Option<Bytes>>,
    /// With what a new cursor ledger must begin if the first record for it is a delta.
    base_state: Option<State>,
    /// The cursor ledger that the node names.
    stored_ledger: Option<i64>,
    /// Ledgers that the node may name instead, by a write of ours.
    stale_ledgers: Vec<i64>,
    open: Option<CursorLedger>,
    /// A record was lost: only a snapshot helps.
    needs_snapshot: bool,
    /// There is no such cursor: its node says so, and `doubtful` is left of it; or nobody was told that it is made.
    is_removed: bool,
    step: Step,
    ops: SmallQueue<CursorOp>,
}

impl CursorWriter {
    /// The cursor ledger that the node names.
    pub(crate) fn stored_ledger(&self) -> Option<i64> {
        self.stored_ledger
    }
}

/// What a topic wants of a cursor.
#[derive(Clone, Debug)]
pub(crate) enum CursorOp {
    Create {
        op_id: OpId,
        snapshot: Bytes,
    },
    Save {
        op_id: OpId,
        record: CursorRecord,
    },
    Delete {
        op_id: OpId,
    },
    /// Nothing comes after it.
    Close,
}

/// How the cursor fares.
#[derive(Debug, PartialEq)]
pub(crate) enum WriterStatus {
    /// Goes on.
    Active,
    /// There is nothing more to keep.
    Finished,
    /// Somebody else wrote here.
    Fenced,
}

/// See [`WriterStatus::Fenced`].
struct Fenced;

#[derive(Debug)]
enum Step {
    Idle,
    /// The first snapshot goes into the node.
    WritingInline {
        write: NodeWrite,
        op_id: OpId,
        state: State,
    },
    /// A new ledger is being made.
    CreatingLedger {
        pending_call: CallId,
        tries: u32,
        op_id: OpId,
        records: Records,
    },
    /// What it must begin with is being written.
    InitializingLedger {
        ledger: CursorLedger,
        /// The snapshot with which it begins, if the node has room for it.
        fallback: Option<Bytes>,
        op_id: OpId,
    },
    /// The node is being pointed at it.
    SwitchingLedger {
        write: NodeWrite,
        ledger: CursorLedger,
        op_id: OpId,
    },
    /// The node is being made to say that the cursor is gone.
    WritingTombstone {
        write: NodeWrite,
        op_id: OpId,
    },
    /// Of a cursor that is gone, the last of the doubtful ledgers is being deleted.
    DeletingLedgers {
        pending_call: CallId,
        tries: u32,
    },
    /// The node is being removed: read first, then deleted at the version found.
    DeletingNode {
        pending_call: CallId,
        tries: u32,
        op_id: Option<OpId>,
    },
    Sealing {
        pending_call: CallId,
    },
    Finished,
}

type Records = Vec<(Kind, Bytes)>;

impl CursorWriter {
    /// A cursor that does not exist yet.
    pub(crate) fn new(
        name: Arc<str>,
        path: String,
        topic: TopicName,
        settings: Arc<Settings>,
    ) -> CursorWriter {
        CursorWriter {
            caller: Caller::Cursor(name.clone()),
            name,
            path,
            topic,
            settings,
            version: None,
            unconfirmed_writes: Vec::new(),
            base_state: None,
            stored_ledger: None,
            stale_ledgers: Vec::new(),
            open: None,
            needs_snapshot: false,
            is_removed: false,
            step: Step::Idle,
            ops: SmallQueue::default(),
        }
    }

    /// A cursor that was restored. What was found is held until the next record, which may be a delta
    /// and then has to begin a ledger of its own: the old one is sealed.
    pub(crate) fn restored(
        mut self,
        state: State,
        version: i64,
        ledger: Option<i64>,
    ) -> CursorWriter {
        self.version = Some(version);
        self.stored_ledger = ledger;
        self.base_state = Some(state);
        self
    }

    /// A cursor whose ledger cannot be read: the next record must be a snapshot, and begins a ledger of its own. Then
    /// the unreadable one goes.
    pub(crate) fn restored_unreadable(mut self, version: i64, ledger: i64) -> CursorWriter {
        self.version = Some(version);
        self.stored_ledger = Some(ledger);
        self.needs_snapshot = true;
        self
    }

    /// Takes a wish; wishes are met in order.
    pub(crate) fn submit(&mut self, ctx: &mut Context, op: CursorOp) -> WriterStatus {
        self.ops.push_back(op);
        self.advance(ctx);
        self.status()
    }

    /// Takes an answer to one of its calls.
    pub(crate) fn handle_reply(&mut self, ctx: &mut Context, reply: StorageReply) -> WriterStatus {
        if let StorageReply::Appended {
            ledger,
            entry,
            result,
        } = reply
        {
            if let Err(Fenced) = self.on_appended(ctx, ledger, entry, result) {
                return WriterStatus::Fenced;
            }
        } else if let Err(Fenced) = self.handle_step_reply(ctx, reply) {
            return WriterStatus::Fenced;
        }
        self.advance(ctx);
        self.status()
    }

    /// The log is lost: everything that waits fails.
    pub(crate) fn fail_pending(&mut self, ctx: &mut Context, error: &LogError) {
        let in_progress = match std::mem::replace(&mut self.step, Step::Finished) {
            Step::WritingInline { op_id, .. }
            | Step::CreatingLedger { op_id, .. }
            | Step::InitializingLedger { op_id, .. }
            | Step::SwitchingLedger { op_id, .. } => Some(CursorOp::Create {
                op_id,
                snapshot: Bytes::new(),
            }),
            Step::WritingTombstone { op_id, .. } => Some(CursorOp::Delete { op_id }),
            Step::DeletingNode { op_id, .. } => op_id.map(|op_id| CursorOp::Delete { op_id }),
            Step::Idle | Step::DeletingLedgers { .. } | Step::Sealing { .. } | Step::Finished => {
                None
            }
        };
        if let Some(open) = self.open.take() {
            for op_id in open.into_pending() {
                ctx.reply_cursor_saved(op_id, &self.name, Err(error.clone()));
            }
        }
        for op in in_progress.into_iter().chain(std::mem::take(&mut self.ops)) {
            match op {
                CursorOp::Create { op_id, .. } | CursorOp::Save { op_id, .. } => {
                    ctx.reply_cursor_saved(op_id, &self.name, Err(error.clone()));
                }
                CursorOp::Delete { op_id } => self.reply_deleted(ctx, op_id, Err(error.clone())),
                CursorOp::Close => {}
            }
        }
    }

    fn exists(&self) -> bool {
        self.version.is_some() && !self.is_removed
    }

    fn status(&self) -> WriterStatus {
        let is_absent =
            self.version.is_none() && self.unconfirmed_writes.is_empty() && self.ops.is_empty();
        match self.step {
            Step::Finished => WriterStatus::Finished,
            Step::Idle if is_absent => WriterStatus::Finished,
            _ => WriterStatus::Active,
        }
    }

    /// Meets wishes until one has to wait.
    fn advance(&mut self, ctx: &mut Context) {
        while matches!(self.step, Step::Idle) {
            if self.open.as_ref().is_some_and(CursorLedger::has_failed) {
                self.open = None;
                self.needs_snapshot = true;
            }
            let busy = self.open.as_ref().is_some_and(CursorLedger::is_busy);
            let needs_idle_ledger = match self.ops.front() {
                None => return,
                Some(CursorOp::Save { record, .. }) => self.needs_new_ledger(record),
                Some(_) => true,
            };
            if needs_idle_ledger && busy {
                return;
            }
            if let Some(op) = self.ops.pop_front() {
                self.begin(ctx, op);
            }
        }
    }

    fn needs_new_ledger(&self, record: &CursorRecord) -> bool {
        match (&self.open, record) {
            (None, _) => true,
            (Some(open), CursorRecord::Snapshot(_)) => open.is_full(&self.settings),
            // What the node keeps for the day on which the ledger cannot be read would be ahead of the cursor.
            (Some(_), CursorRecord::Reset(_)) => true,
            (Some(_), CursorRecord::Delta(_)) => false,
        }
    }

    fn begin(&mut self, ctx: &mut Context, op: CursorOp) {
        let is_new = matches!(op, CursorOp::Create { .. }) && !self.exists();
        // Until it is made: whoever is told that it could not be may try again, though something of it is in the node.
        self.is_removed |= is_new;
        match op {
            CursorOp::Create { op_id, .. } if self.exists() => {
                let error = LogError::Io(format!("cursor {} exists already", self.name));
                ctx.reply_cursor_saved(op_id, &self.name, Err(error));
            }
            // Ledgers of a former cursor of this name stay named until they are gone, which only a ledger's node does.
            CursorOp::Create { op_id, snapshot }
                if snapshot.len() <= self.settings.node_snapshot_bytes_max
                    && self.stale_ledgers.is_empty() =>
            {
                let state = State {
                    snapshot: snapshot.clone(),
                    deltas: Vec::new(),
                };
                let write = self.write_node(ctx, &CursorNode::Inline(snapshot));
                self.step = Step::WritingInline {
                    write,
                    op_id,
                    state,
                };
            }
            CursorOp::Create { op_id, snapshot } => {
                self.create_ledger(ctx, op_id, vec![(Kind::Snapshot, snapshot)], 0)
            }
            CursorOp::Save { op_id, record } => self.save(ctx, op_id, record),
            CursorOp::Delete { op_id } => self.remove(ctx, op_id),
            CursorOp::Close => self.close(ctx),
        }
    }

    fn save(&mut self, ctx: &mut Context, op_id: OpId, record: CursorRecord) {
        let needs_new_ledger = self.needs_new_ledger(&record);
        let (kind, body) = match record {
            CursorRecord::Snapshot(body) | CursorRecord::Reset(body) => (Kind::Snapshot, body),
            CursorRecord::Delta(body) => (Kind::Delta, body),
        };
        if !self.exists() {
            let error = LogError::Io(format!(
                "cursor {} does not exist: create it first",
                self.name
            ));
            return ctx.reply_cursor_saved(op_id, &self.name, Err(error));
        }
        if self.needs_snapshot && kind == Kind::Delta {
            let error = "a record before this one was not stored: the next one must be a snapshot";
            return ctx.reply_cursor_saved(op_id, &self.name, Err(LogError::Io(error.to_owned())));
        }
        if !needs_new_ledger && let Some(open) = &mut self.open {
            return open.write(ctx, &self.caller, &self.settings, kind, &body, Some(op_id));
        }
        let mut records: Records = Vec::new();
        if kind == Kind::Delta {
            // Invariant: without an open ledger and not broken, the state so far is held.
            let base_state = self
                .base_state
                .as_ref()
                .expect("the state of a cursor without open ledger is held");
            records.push((Kind::Snapshot, base_state.snapshot.clone()));
            records.extend(
                base_state
                    .deltas
                    .iter()
                    .map(|delta| (Kind::Delta, delta.clone())),
            );
        }
        records.push((kind, body));
        self.create_ledger(ctx, op_id, records, 0);
    }

    fn create_ledger(&mut self, ctx: &mut Context, op_id: OpId, records: Records, tries: u32) {
        let custom = self.custom_metadata();
        let pending_call = ctx.call(&self.caller, |call_id| StorageCall::CreateLedger {
            call_id,
            custom,
        });
        self.step = Step::CreatingLedger {
            pending_call,
            tries,
            op_id,
            records,
        };
    }

    /// What a ledger of this cursor says of itself, in Pulsar's words.
    fn custom_metadata(&self) -> Vec<(String, Vec<u8>)> {
        vec![
            ("application".to_owned(), b"pulsar".to_vec()),
            ("component".to_owned(), b"managed-ledger".to_vec()),
            (
                "pulsar/managed-ledger".to_owned(),
                self.topic.persistence_name().into_bytes(),
            ),
            ("pulsar/cursor".to_owned(), self.name.as_bytes().to_vec()),
        ]
    }

    fn write_node(&mut self, ctx: &mut Context, node: &CursorNode) -> NodeWrite {
        let value = node.encode(ctx.now.wall);
        let unconfirmed_writes = std::mem::take(&mut self.unconfirmed_writes);
        let (caller, path) = (self.caller.clone(), self.path.clone());
        NodeWrite::new(caller, path, value, self.version)
            .with_unconfirmed(unconfirmed_writes)
            .begin(ctx)
    }

    fn close(&mut self, ctx: &mut Context) {
        self.step = match &self.open {
            Some(open) => {
                let (last_entry, length) = open.end();
                Step::Sealing {
                    pending_call: ctx.seal(&self.caller, open.ledger, last_entry, length),
                }
            }
            None => Step::Finished,
        };
    }

    fn reply_deleted(&self, ctx: &mut Context, op_id: OpId, result: Result<(), LogError>) {
        ctx.reply(LogReply::CursorDeleted {
            op_id,
            name: self.name.to_string(),
            result,
        });
    }
}
