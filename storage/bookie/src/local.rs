//! A single-bookie ledger store: a state machine that translates ledger requests into bookie and
//! metadata requests.
//!
//! It performs no I/O. The owner executes its [`LocalEffect`]s and passes the replies back. Bookie
//! effects must run in order, with a batch's appends first (as [`crate::Bookie::step`] does).
//! Metadata effects must run in order per path.
//!
//! **Operation ids.** Internal requests have the highest bit set ([`INTERNAL_OP_BIT`]), which
//! distinguishes their replies from those for other users of the metadata store. Callers must leave
//! that bit clear.
//!
//! **Memory.** One pending operation per outstanding request, one writer per open ledger, and one
//! id per ledger fenced while its writer was in this process. Entry bodies are not retained.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hulse_collections::SegmentedMap;
use hulse_ledger_store::{LedgerError, LedgerReply, LedgerRequest, OpId};
use hulse_metadata_store::{MetadataError, MetadataReply, MetadataRequest};

use crate::metadata::LedgerMetadataFormat;
use crate::requests::{BookieReply, BookieRequest};

mod append;
mod create;
mod delete;
mod gc;
mod read;
mod recover;
mod seal;
#[cfg(test)]
mod tests;

use create::IdAllocator;
pub use create::parse_counter;
use gc::GcState;

/// The bit that marks this store's internal operation ids.
pub const INTERNAL_OP_BIT: OpId = 1 << 63;

/// An action for the owner to execute.
#[derive(Clone, Debug, PartialEq)]
pub enum LocalEffect {
    /// Send a request to the metadata store.
    Metadata(MetadataRequest),
    /// Send a request to the bookie.
    Bookie(BookieRequest),
    /// Reply to the caller.
    Reply(LedgerReply),
}

/// The ledger store state machine.
#[derive(Debug)]
pub struct LocalLedgerStore {
    bookie_id: String,
    next_op_id: OpId,
    ids: IdAllocator,
    writers: SegmentedMap<i64, Writer>,
    /// Ledgers whose writer in this process was fenced.
    fenced: BTreeSet<i64>,
    pending: BTreeMap<OpId, PendingOp>,
    gc: Option<GcState>,
    /// Deleting a ledger up to this id leaves its entries in the bookie.
    keep_entries_up_to: i64,
}

/// A ledger that was created here and is still open.
#[derive(Debug)]
struct Writer {
    /// The encoded ledger metadata, which takes a quarter of the memory of the decoded form.
    key: Bytes,
    version: i64,
    /// The last entry that the bookie confirmed.
    last_confirmed: i64,
    sealing: bool,
}

/// An internal operation awaiting its reply.
#[derive(Debug)]
enum PendingOp {
    /// Reading the ledger id counter.
    ReadCounter,
    /// Advancing the ledger id counter from `from` to `to`.
    AdvanceCounter { from: i64, to: i64 },
    /// Writing a new ledger's metadata.
    WriteKey {
        caller: OpId,
        ledger: i64,
        key: Bytes,
    },
    /// Recovery: reading the ledger metadata.
    RecoverRead(recover::RecoverOp),
    /// Recovery: getting the last entry from the bookie.
    RecoverLast(recover::RecoverOp, LedgerMetadataFormat, i64),
    /// Recovery: writing the sealed ledger metadata.
    RecoverClose(recover::RecoverOp, i64, u64),
    /// Writing the metadata of a ledger sealed by its writer.
    Seal { caller: OpId, ledger: i64 },
    /// Deleting a ledger's metadata.
    DeleteKey { caller: OpId, ledger: i64 },
    /// Deleting a ledger's entries.
    DeleteEntries { caller: OpId, ledger: i64 },
    /// Checking whether a ledger that is unknown to the bookie has metadata.
    ReadCheck {
        caller: OpId,
        ledger: i64,
        first: i64,
    },
    /// Part of garbage collection at startup.
    Gc,
}

impl LocalLedgerStore {
    /// Creates a store for the given bookie id (`host:port` or any valid BookKeeper bookie id).
    pub fn new(bookie_id: &str) -> LocalLedgerStore {
        LocalLedgerStore {
            bookie_id: bookie_id.to_owned(),
            next_op_id: INTERNAL_OP_BIT,
            ids: IdAllocator::default(),
            writers: SegmentedMap::default(),
            fenced: BTreeSet::new(),
            pending: BTreeMap::new(),
            gc: None,
            keep_entries_up_to: -1,
        }
    }

    /// Makes the deletion of a ledger with at most this id remove only its metadata, so that other
    /// metadata that still lists the ledger can be restored.
    #[must_use]
    pub fn keeping_entries_up_to(self, ledger: i64) -> LocalLedgerStore {
        LocalLedgerStore {
            keep_entries_up_to: ledger,
            ..self
        }
    }

    /// Starts garbage collection of deleted ledgers' entries. Call at startup.
    pub fn start(&mut self, effects: &mut Vec<LocalEffect>) {
        self.start_gc(effects);
    }

    /// Handles a ledger request.
    pub fn handle_request(&mut self, request: LedgerRequest, effects: &mut Vec<LocalEffect>) {
        match request {
            LedgerRequest::Create { op_id, custom, .. } => self.create(op_id, custom, effects),
            LedgerRequest::Recover { op_id, ledger } => self.recover(op_id, ledger, effects),
            LedgerRequest::Append {
                ledger,
                entry,
                last_confirmed,
                length,
                body,
            } => match self.check_writable(ledger) {
                Ok(()) => effects.push(LocalEffect::Bookie(BookieRequest::Append {
                    ledger,
                    entry,
                    last_confirmed,
                    length,
                    body,
                })),
                Err(error) => effects.push(LocalEffect::Reply(LedgerReply::Appended {
                    ledger,
                    entry,
                    result: Err(error),
                })),
            },
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                last,
                bytes_max,
            } => effects.push(LocalEffect::Bookie(BookieRequest::Read {
                op_id,
                ledger,
                first,
                last,
                bytes_max,
            })),
            LedgerRequest::Seal {
                op_id,
                ledger,
                last_entry,
                length,
            } => self.seal(op_id, ledger, last_entry, length, effects),
            LedgerRequest::Delete { op_id, ledger } => self.delete(op_id, ledger, effects),
        }
    }

    /// Whether a metadata reply is for this store. Notifications never are.
    pub fn owns(reply: &MetadataReply) -> bool {
        reply
            .op_id()
            .is_some_and(|op_id| op_id & INTERNAL_OP_BIT != 0)
    }

    /// Handles a metadata reply. Replies for other users are ignored.
    pub fn handle_metadata(&mut self, reply: MetadataReply, effects: &mut Vec<LocalEffect>) {
        let Some(op) = reply.op_id().and_then(|op_id| self.pending.remove(&op_id)) else {
            return;
        };
        match (op, reply) {
            (PendingOp::ReadCounter, MetadataReply::Got { result, .. }) => {
                self.on_counter_read(result, effects)
            }
            (PendingOp::AdvanceCounter { from, to }, MetadataReply::Put { result, .. }) => {
                self.on_counter_advanced(from, to, result.map(drop), effects);
            }
            (
                PendingOp::WriteKey {
                    caller,
                    ledger,
                    key,
                },
                MetadataReply::Put { result, .. },
            ) => self.on_key_written(
                caller,
                ledger,
                key,
                result.map(|(_, stat)| stat.version),
                effects,
            ),
            (PendingOp::RecoverRead(recover), MetadataReply::Got { result, .. }) => {
                self.on_recovery_metadata(recover, result, effects)
            }
            (PendingOp::RecoverClose(recover, last, length), MetadataReply::Put { result, .. }) => {
                self.on_recovery_sealed(recover, (last, length), result.map(drop), effects);
            }
            (PendingOp::Seal { caller, ledger }, MetadataReply::Put { result, .. }) => {
                self.on_sealed(caller, ledger, result.map(drop), effects);
            }
            (PendingOp::DeleteKey { caller, ledger }, MetadataReply::Deleted { result, .. }) => {
                self.on_key_deleted(caller, ledger, result, effects);
            }
            (
                PendingOp::ReadCheck {
                    caller,
                    ledger,
                    first,
                },
                MetadataReply::Got { result, .. },
            ) => {
                self.on_read_checked(caller, ledger, first, result, effects);
            }
            (PendingOp::Gc, reply) => self.on_gc_metadata(reply, effects),
            (op, reply) => {
                // A mismatched reply means that the metadata store is broken.
                tracing::error!(
                    ?op,
                    ?reply,
                    "the metadata store returned the wrong reply type"
                );
            }
        }
    }

    /// Handles a bookie reply.
    pub fn handle_bookie(&mut self, reply: BookieReply, effects: &mut Vec<LocalEffect>) {
        match reply {
            BookieReply::Appended {
                ledger,
                entry,
                result,
            } => self.on_appended(ledger, entry, result, effects),
            BookieReply::Read {
                op_id,
                ledger,
                first,
                result,
            } => self.on_read(op_id, ledger, first, result, effects),
            BookieReply::LastEntry { op_id, result, .. } => {
                if let Some(PendingOp::RecoverLast(recover, metadata, version)) =
                    self.pending.remove(&op_id)
                {
                    self.on_recovery_last_entry(recover, metadata, version, result, effects);
                }
            }
            BookieReply::LedgerDeleted { op_id, .. } => match self.pending.remove(&op_id) {
                Some(PendingOp::DeleteEntries { caller, ledger }) => {
                    effects.push(LocalEffect::Reply(LedgerReply::Deleted {
                        op_id: caller,
                        ledger,
                        result: Ok(()),
                    }))
                }
                Some(PendingOp::Gc) => self.advance_gc(effects),
                _ => {}
            },
            BookieReply::Ledgers { op_id, ledgers } => {
                if let Some(PendingOp::Gc) = self.pending.remove(&op_id) {
                    self.on_gc_ledgers(ledgers, effects);
                }
            }
        }
    }

    fn register_op(&mut self, op: PendingOp) -> OpId {
        let op_id = self.next_op_id;
        self.next_op_id = op_id.wrapping_add(1) | INTERNAL_OP_BIT;
        self.pending.insert(op_id, op);
        op_id
    }
}

fn ledger_error(error: MetadataError) -> LedgerError {
    match error {
        MetadataError::Timeout(_) => LedgerError::Timeout(error.to_string()),
        _ => LedgerError::Io(error.to_string()),
    }
}
