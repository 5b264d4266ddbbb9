//! Recovers a cursor's state from its node. If the node refers to a cursor ledger, that ledger's
//! last entry gives the start of the newest snapshot, and all entries from there on are read.

use crate::context::{Caller, Context, Effect, TRIES_MAX};
use crate::formats::cursor_node::CursorNode;
use crate::record::{self, Kind, Part, State};
use crate::store::StoreReply::{self, Ledger, Metadata};
use crate::store::{CallId, StoreError, bodies};
use bytes::Bytes;
use hulse_events::LogError;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{MetadataError, MetadataReply, MetadataRequest, Stat};

/// How much of a cursor ledger is read at a time.
const READ_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The recovery of one cursor.
#[derive(Debug)]
pub(crate) struct CursorRecovery {
    caller: Caller,
    path: String,
    step: Step,
    pending_call: CallId,
    tries: u32,
    version: i64,
    ledger: i64,
    /// The node version whose cursor ledger was found missing.
    missing_at: Option<i64>,
    /// The node's snapshot, used if the ledger is unreadable.
    fallback: Bytes,
    /// Earlier cursor ledgers.
    previous: Vec<i64>,
}

/// Why a cursor cannot be fully recovered.
#[derive(Debug)]
enum RecoveryError {
    /// The ledger or its contents are gone, so the node's fallback is used. An older state is safe:
    /// it only causes redelivery.
    Lost(String),
    /// The data is not understood, perhaps because a newer version wrote it. Nothing is modified.
    Unrecognized(String),
}

#[derive(Debug)]
enum Step {
    ReadNode,
    Recover,
    /// Reading this entry, the last one that may be valid.
    ReadLast(i64),
    /// Reading from the snapshot on.
    ReadRecords {
        base: i64,
        last: i64,
        entries: Vec<Bytes>,
    },
}

#[derive(Debug, PartialEq)]
pub(crate) struct RecoveredCursor {
    pub(crate) state: State,
    /// The node's version.
    pub(crate) version: i64,
    /// The cursor ledger, if there is one.
    pub(crate) ledger: Option<i64>,
    /// Obsolete cursor ledgers that may still exist.
    pub(crate) previous: Vec<i64>,
    /// Why the ledger is unreadable. If set, the state is an older one or empty.
    pub(crate) lost: Option<String>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum RecoveryProgress {
    Pending,
    Found(RecoveredCursor),
    /// The cursor does not exist.
    Absent,
    /// The node is a tombstone at this version; these ledgers may still exist.
    Removed {
        version: i64,
        ledgers: Vec<i64>,
    },
    Failed(LogError),
}

impl CursorRecovery {
    /// Starts by reading the node.
    pub(crate) fn begin(ctx: &mut Context, caller: Caller, path: String) -> CursorRecovery {
        let mut recovery = CursorRecovery {
            caller,
            path,
            step: Step::ReadNode,
            pending_call: 0,
            tries: 0,
            version: 0,
            ledger: -1,
            missing_at: None,
            fallback: Bytes::new(),
            previous: Vec::new(),
        };
        recovery.send_call(ctx);
        recovery
    }

    /// The path of the cursor's node.
    pub(crate) fn into_path(self) -> String {
        self.path
    }

    /// Handles the reply to the pending call.
    pub(crate) fn handle_reply(
        &mut self,
        ctx: &mut Context,
        reply: StoreReply,
    ) -> RecoveryProgress {
        if reply.op_id() != Some(self.pending_call) {
            return RecoveryProgress::Pending;
        }
        let next = match reply {
            Metadata(MetadataReply::Got {
                result: Ok(found), ..
            }) => self.on_node_read(found),
            Metadata(MetadataReply::Got {
                result: Err(error), ..
            }) => return self.on_node_error(ctx, &error),
            Ledger(LedgerReply::Recovered {
                result: Ok((last, _)),
                ..
            }) => self.on_recovered(last),
            Ledger(LedgerReply::Read {
                first,
                result: Ok(entries),
                ..
            }) => self.on_entries_read(bodies(first, entries)),
            Ledger(
                LedgerReply::Recovered {
                    result: Err(error), ..
                }
                | LedgerReply::Read {
                    result: Err(error), ..
                },
            ) => return self.on_ledger_error(ctx, &error),
            _ => return RecoveryProgress::Pending,
        };
        match next {
            Ok(None) => {
                self.tries = 0;
                self.send_call(ctx);
                RecoveryProgress::Pending
            }
            Ok(Some(restored)) => restored,
            Err(RecoveryError::Lost(text)) => self.use_fallback(text),
            Err(RecoveryError::Unrecognized(text)) => RecoveryProgress::Failed(self.damaged(&text)),
        }
    }

    fn send_call(&mut self, ctx: &mut Context) {
        let ledger = self.ledger;
        let read = |op_id, first, last| LedgerRequest::Read {
            op_id,
            ledger,
            first,
            last,
            bytes_max: READ_BYTES_MAX,
        };
        self.pending_call = ctx.call(&self.caller, |op_id| match &self.step {
            Step::ReadNode => Effect::Metadata(MetadataRequest::Get {
                op_id,
                path: self.path.clone(),
            }),
            Step::Recover => Effect::Ledger(LedgerRequest::Recover { op_id, ledger }),
            Step::ReadLast(entry) => Effect::Ledger(read(op_id, *entry, *entry)),
            Step::ReadRecords {
                base,
                last,
                entries,
            } => Effect::Ledger(read(op_id, base + entries.len() as i64, *last)),
        });
    }

    fn on_node_read(
        &mut self,
        found: Option<(Bytes, Stat)>,
    ) -> Result<Option<RecoveryProgress>, RecoveryError> {
        let Some((value, Stat { version, .. })) = found else {
            return Ok(Some(RecoveryProgress::Absent));
        };
        if self.missing_at == Some(version) {
            let text = format!("its cursor ledger {} does not exist", self.ledger);
            return Err(RecoveryError::Lost(text));
        }
        self.version = version;
        match CursorNode::decode(&value)
            .map_err(|error| RecoveryError::Unrecognized(error.to_string()))?
        {
            CursorNode::Inline { snapshot, previous } => {
                let state = State {
                    snapshot,
                    deltas: Vec::new(),
                };
                Ok(Some(RecoveryProgress::Found(RecoveredCursor {
                    state,
                    version,
                    ledger: None,
                    previous,
                    lost: None,
                })))
            }
            CursorNode::Removed { ledgers } => {
                Ok(Some(RecoveryProgress::Removed { version, ledgers }))
            }
            CursorNode::InLedger {
                ledger,
                fallback,
                previous,
            } => {
                self.ledger = ledger;
                self.previous = previous;
                self.fallback = fallback.unwrap_or_default();
                self.step = Step::Recover;
                Ok(None)
            }
        }
    }

    fn on_recovered(&mut self, last: i64) -> Result<Option<RecoveryProgress>, RecoveryError> {
        if last < 0 {
            return Err(RecoveryError::Lost(self.with_ledger_id("it is empty")));
        }
        self.step = Step::ReadLast(last);
        Ok(None)
    }

    fn on_entries_read(
        &mut self,
        bodies: Vec<Bytes>,
    ) -> Result<Option<RecoveryProgress>, RecoveryError> {
        match &mut self.step {
            Step::ReadLast(last) => {
                let last = *last;
                let body = bodies.into_iter().next();
                let body = body.ok_or_else(|| {
                    RecoveryError::Unrecognized("storage returned no entry".to_owned())
                })?;
                let part = Part::decode(last, body).map_err(|text| {
                    RecoveryError::Unrecognized(format!("cursor ledger {}: {text}", self.ledger))
                })?;
                self.step = match part.kind {
                    // The newest snapshot is incomplete: use the records before it.
                    Kind::Snapshot if part.has_more_parts() && part.base == 0 => {
                        return Err(RecoveryError::Lost(
                            self.with_ledger_id("its only snapshot is incomplete"),
                        ));
                    }
                    Kind::Snapshot if part.has_more_parts() => Step::ReadLast(part.base - 1),
                    _ => Step::ReadRecords {
                        base: part.base,
                        last,
                        entries: Vec::new(),
                    },
                };
                Ok(None)
            }
            Step::ReadRecords {
                base,
                last,
                entries,
            } => {
                if bodies.is_empty() {
                    return Err(RecoveryError::Unrecognized(
                        self.with_ledger_id("storage returned no entry"),
                    ));
                }
                entries.extend(bodies);
                let (base, count) = (*base, *last - *base + 1);
                if (entries.len() as i64) < count {
                    return Ok(None);
                }
                entries.truncate(count as usize);
                let state = record::assemble(base, std::mem::take(entries))
                    .map_err(|text| RecoveryError::Unrecognized(self.with_ledger_id(&text)))?;
                Ok(Some(RecoveryProgress::Found(RecoveredCursor {
                    state,
                    version: self.version,
                    ledger: Some(self.ledger),
                    previous: std::mem::take(&mut self.previous),
                    lost: None,
                })))
            }
            Step::ReadNode | Step::Recover => Ok(None),
        }
    }

    fn on_node_error(&mut self, ctx: &mut Context, error: &MetadataError) -> RecoveryProgress {
        match error {
            MetadataError::NotEmpty(_) | MetadataError::BadPath(..) => {
                self.fail_as_damaged(&error.to_string())
            }
            MetadataError::BadVersion(..) | MetadataError::Timeout(_) | MetadataError::Io(..) => {
                self.retry(ctx, error)
            }
        }
    }

    fn on_ledger_error(&mut self, ctx: &mut Context, error: &LedgerError) -> RecoveryProgress {
        match error {
            // A former owner may have moved the cursor to another ledger since the node was read.
            LedgerError::NoSuchLedger(_) | LedgerError::NoSuchEntry(..) => {
                self.missing_at = Some(self.version);
                self.step = Step::ReadNode;
                self.retry(ctx, error)
            }
            LedgerError::Corrupt(..) => self.use_fallback(self.with_ledger_id(&error.to_string())),
            LedgerError::NotAllowed(..) => self.fail_as_damaged(&error.to_string()),
            LedgerError::Fenced(_)
            | LedgerError::Full(_)
            | LedgerError::Timeout(_)
            | LedgerError::Io(_) => self.retry(ctx, error),
        }
    }

    fn fail_as_damaged(&self, text: &str) -> RecoveryProgress {
        RecoveryProgress::Failed(self.damaged(&self.with_ledger_id(text)))
    }

    fn retry(&mut self, ctx: &mut Context, error: &impl StoreError) -> RecoveryProgress {
        self.tries += 1;
        if self.tries >= TRIES_MAX {
            return RecoveryProgress::Failed(error.to_log_error(&self.path));
        }
        self.send_call(ctx);
        RecoveryProgress::Pending
    }

    fn use_fallback(&mut self, reason: String) -> RecoveryProgress {
        RecoveryProgress::Found(RecoveredCursor {
            state: State {
                snapshot: std::mem::take(&mut self.fallback),
                deltas: Vec::new(),
            },
            version: self.version,
            ledger: Some(self.ledger),
            previous: std::mem::take(&mut self.previous),
            lost: Some(reason),
        })
    }

    fn with_ledger_id(&self, text: &str) -> String {
        format!("cursor ledger {}: {text}", self.ledger)
    }

    fn damaged(&self, text: &str) -> LogError {
        LogError::Damaged(format!("{}: {text}", self.path))
    }
}
