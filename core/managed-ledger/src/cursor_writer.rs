//! Persists one cursor in its metadata node and its cursor ledger.
//!
//! Creating a cursor costs one metadata write, because a small first snapshot is stored in the
//! node. The first change creates a cursor ledger. The node is switched to a new ledger only after
//! that ledger's snapshot is durable, and the previous ledger is deleted after the switch. The node
//! therefore always refers to a complete state.
//!
//! In a cluster, a snapshot that no ledger takes is stored in the node too (`in_node.rs`).

mod delete;
mod in_node;
mod replies;

use crate::context::{Caller, Context};
use crate::cursor_ledger::CursorLedger;
use crate::formats::cursor_node::CursorNode;
use crate::formats::label::{Birth, Contents, custom_metadata};
use crate::node_write::NodeWrite;
use crate::record::{Kind, State};
use crate::settings::Settings;
use crate::store::CallId;
use crate::store::StoreReply::{self, Ledger};
use bytes::Bytes;
use hulse_collections::SmallQueue;
use hulse_events::log::{CursorRecord, OpId};
use hulse_events::{LogError, LogReply};
use hulse_model::TopicName;
use hulse_model::ledger::{LedgerReply, LedgerRequest};
use std::sync::Arc;

/// Persists one cursor of an open log.
#[derive(Debug)]
pub(crate) struct CursorWriter {
    name: Arc<str>,
    caller: Caller,
    path: String,
    topic: TopicName,
    settings: Arc<Settings>,
    /// The node's version, or `None` if there is no node.
    version: Option<i64>,
    /// Values of our own node writes whose outcome is unknown; `None` stands for a delete.
    unconfirmed_writes: Vec<Option<Bytes>>,
    /// The state that a new cursor ledger starts with if its first record is a delta.
    base_state: Option<State>,
    /// The cursor ledger that the node refers to.
    stored_ledger: Option<i64>,
    /// Other ledgers that the node may refer to as a result of our own writes.
    stale_ledgers: Vec<i64>,
    /// The newest ledger that the cursor is known to have had, even if that is deleted or was never used.
    newest_ledger: Option<i64>,
    birth: Birth,
    open: Option<CursorLedger>,
    /// A record was lost, so the next one must be a snapshot.
    needs_snapshot: bool,
    /// The ledger being created only replaces a full one, which can take the snapshot instead.
    is_rolling_over: bool,
    /// The cursor does not exist: either its node is a tombstone and only `stale_ledgers` remain,
    /// or its creation was never confirmed.
    is_removed: bool,
    step: Step,
    ops: SmallQueue<CursorOp>,
}

impl CursorWriter {
    /// The cursor ledger that the node refers to.
    pub(crate) fn stored_ledger(&self) -> Option<i64> {
        self.stored_ledger
    }

    /// That ledger, unless this writer has it open.
    pub(crate) fn closed_ledger(&self) -> Option<i64> {
        self.stored_ledger.filter(|_| self.open.is_none())
    }
}

/// A cursor operation requested by the topic.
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
    /// Always the last operation.
    Close,
}

/// The writer's status after an operation or reply.
#[derive(Debug, PartialEq)]
pub(crate) enum WriterStatus {
    Active,
    /// The cursor is closed or deleted; the writer can be dropped.
    Finished,
    /// Another owner wrote the node or fenced the ledger.
    Fenced,
}

/// See [`WriterStatus::Fenced`].
struct Fenced;

#[derive(Debug)]
enum Step {
    Idle,
    /// Writing a snapshot into the node.
    WritingInline {
        write: Box<NodeWrite>,
        op_id: OpId,
        state: State,
    },
    CreatingLedger {
        pending_call: CallId,
        tries: u32,
        op_id: OpId,
        records: Records,
    },
    /// Writing the initial records of a new ledger.
    InitializingLedger {
        ledger: CursorLedger,
        records: Records,
        op_id: OpId,
    },
    /// Pointing the node at the new ledger.
    SwitchingLedger {
        write: Box<NodeWrite>,
        ledger: CursorLedger,
        op_id: OpId,
    },
    /// Marking the cursor as deleted in its node.
    WritingTombstone {
        write: Box<NodeWrite>,
        op_id: OpId,
    },
    /// Deleting the last of a deleted cursor's `stale_ledgers`.
    DeletingLedgers {
        pending_call: CallId,
        tries: u32,
    },
    /// Reading the node, then deleting it at the version read.
    DeletingNode {
        pending_call: CallId,
        tries: u32,
        op_id: Option<OpId>,
    },
    Sealing {
        pending_call: CallId,
        is_closing: bool,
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
        birth: Birth,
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
            newest_ledger: None,
            birth,
            open: None,
            needs_snapshot: false,
            is_rolling_over: false,
            is_removed: false,
            step: Step::Idle,
            ops: SmallQueue::default(),
        }
    }

    /// A restored cursor. Its state is kept until the next record: the old ledger is sealed, so a
    /// delta has to start a new ledger from that state.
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

    /// A cursor whose ledger is unreadable. The next record must be a snapshot and starts a new
    /// ledger, after which the unreadable one is deleted.
    pub(crate) fn restored_unreadable(mut self, version: i64, ledger: i64) -> CursorWriter {
        self.version = Some(version);
        self.stored_ledger = Some(ledger);
        self.needs_snapshot = true;
        self
    }

    /// The settings apply from the next ledger on.
    pub(crate) fn change_settings(&mut self, settings: Arc<Settings>) {
        self.settings = settings;
    }

    /// Queues an operation. Operations run in order.
    pub(crate) fn submit(&mut self, ctx: &mut Context, op: CursorOp) -> WriterStatus {
        self.ops.push_back(op);
        self.advance(ctx);
        self.status()
    }

    /// Handles the reply to one of this writer's storage calls.
    pub(crate) fn handle_reply(&mut self, ctx: &mut Context, reply: StoreReply) -> WriterStatus {
        if let Ledger(LedgerReply::Appended {
            ledger,
            entry,
            result,
        }) = reply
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

    /// Fails all pending operations when the log is lost.
    pub(crate) fn fail_pending(&mut self, ctx: &mut Context, error: &LogError) {
        let in_progress = match std::mem::replace(&mut self.step, Step::Finished) {
            Step::InitializingLedger { ledger, op_id, .. } => {
                // No node refers to it yet, so no later owner would find it.
                ctx.delete_in_background(ledger.ledger, 0);
                Some(CursorOp::Create {
                    op_id,
                    snapshot: Bytes::new(),
                })
            }
            Step::WritingInline { op_id, .. }
            | Step::CreatingLedger { op_id, .. }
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

    /// Runs queued operations until one has to wait.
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
            // Otherwise the node's fallback snapshot would be ahead of the rewound cursor.
            (Some(_), CursorRecord::Reset(_)) => true,
            (Some(_), CursorRecord::Delta(_)) => false,
        }
    }

    fn begin(&mut self, ctx: &mut Context, op: CursorOp) {
        let is_new = matches!(op, CursorOp::Create { .. }) && !self.exists();
        // Counts as absent until creation succeeds, so that a failed create can be retried even if
        // it reached the node.
        self.is_removed |= is_new;
        self.is_rolling_over = self.settings.is_clustered
            && matches!(
                op,
                CursorOp::Save {
                    record: CursorRecord::Snapshot(_),
                    ..
                }
            );
        match op {
            CursorOp::Create { op_id, .. } if self.exists() => {
                let error = LogError::Io(format!("cursor {} already exists", self.name));
                ctx.reply_cursor_saved(op_id, &self.name, Err(error));
            }
            CursorOp::Create { op_id, snapshot }
                if snapshot.len() <= self.settings.node_snapshot_bytes_max =>
            {
                self.write_inline(ctx, op_id, snapshot)
            }
            CursorOp::Create { op_id, snapshot } => {
                self.create_ledger(ctx, op_id, vec![(Kind::Snapshot, snapshot)], 0)
            }
            CursorOp::Save { op_id, record } => self.save(ctx, op_id, record),
            CursorOp::Delete { op_id } => self.remove(ctx, op_id),
            CursorOp::Close => self.seal(ctx, true),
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
            let error = "an earlier cursor record was not stored: the next one must be a snapshot";
            return ctx.reply_cursor_saved(op_id, &self.name, Err(LogError::Io(error.to_owned())));
        }
        if !needs_new_ledger && let Some(open) = &mut self.open {
            return open.write(ctx, &self.caller, &self.settings, kind, &body, Some(op_id));
        }
        let mut records: Records = Vec::new();
        if kind == Kind::Delta {
            // Invariant: `base_state` is set when there is no open ledger and `needs_snapshot` is
            // false.
            let base_state = self
                .base_state
                .as_ref()
                .expect("a cursor without an open ledger has a base state");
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
        let custom = custom_metadata(
            &self.topic,
            Contents::Cursor(self.name.to_string()),
            self.birth,
            &[],
        );
        let pending_call = ctx.call(&self.caller, |op_id| LedgerRequest::Create {
            op_id,
            quorum: self.settings.quorum,
            custom,
        });
        self.step = Step::CreatingLedger {
            pending_call,
            tries,
            op_id,
            records,
        };
    }

    /// Takes the replaced ledgers in the node of a restored cursor.
    pub(crate) fn restore_replaced(&mut self, ctx: &mut Context, ledgers: Vec<i64>) {
        self.newest_ledger = ledgers.iter().copied().max().max(self.stored_ledger);
        self.stale_ledgers = ledgers;
        self.delete_replaced(ctx);
    }

    fn delete_replaced(&mut self, ctx: &mut Context) {
        if self.keeps_replaced_ledgers() {
            return;
        }
        for ledger in std::mem::take(&mut self.stale_ledgers) {
            ctx.delete_in_background(ledger, 0);
        }
    }

    fn write_node(&mut self, ctx: &mut Context, node: &CursorNode) -> Box<NodeWrite> {
        let value = node.encode(ctx.now.wall);
        let unconfirmed_writes = std::mem::take(&mut self.unconfirmed_writes);
        let (caller, path) = (self.caller.clone(), self.path.clone());
        NodeWrite::new(caller, path, value, self.version)
            .with_unconfirmed(unconfirmed_writes)
            .begin(ctx)
    }

    /// Whether an operation is queued or in progress.
    pub(crate) fn is_busy(&self) -> bool {
        !matches!(self.step, Step::Idle) || self.open.as_ref().is_some_and(CursorLedger::is_busy)
    }

    /// Leaves a writer that is not busy as if it had just been restored. A large cursor stays open,
    /// because its state is not kept here.
    pub(crate) fn seal_inactive(&mut self, ctx: &mut Context) {
        if let Some(state) = self.open.as_mut().and_then(CursorLedger::take_state) {
            self.base_state = Some(state);
            self.seal(ctx, false);
        }
    }

    fn seal(&mut self, ctx: &mut Context, is_closing: bool) {
        self.step = match self.open.take() {
            Some(open) => {
                let (last_entry, length) = open.end();
                Step::Sealing {
                    pending_call: ctx.seal(&self.caller, open.ledger, last_entry, length),
                    is_closing,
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
