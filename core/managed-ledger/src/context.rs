//! The context shared by a log's state machines while they handle one input: the time, pending
//! calls and the effect list.

use crate::offload::OffloadRequest;
use crate::state_machine::ManagedLedger;
use crate::store::CallId;
use crate::unlisted_ledgers::UnlistedLedgers;
use bytes::Bytes;
use hulse_collections::SmallMap;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use hulse_model::ledger::LedgerRequest;
use hulse_model::metadata::MetadataRequest;
use std::sync::Arc;

/// An action for the log's driver to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a request to the ledger store.
    Ledger(LedgerRequest),
    /// Send a request to the metadata store.
    Metadata(MetadataRequest),
    /// Send a request to the driver of the object stores.
    Offload(OffloadRequest),
    /// Send a reply to the topic.
    Reply(LogReply),
}

impl From<LedgerRequest> for Effect {
    fn from(request: LedgerRequest) -> Effect {
        Effect::Ledger(request)
    }
}

impl From<MetadataRequest> for Effect {
    fn from(request: MetadataRequest) -> Effect {
        Effect::Metadata(request)
    }
}

impl From<OffloadRequest> for Effect {
    fn from(request: OffloadRequest) -> Effect {
        Effect::Offload(request)
    }
}

/// The bits of an op id that count a log's calls. The driver chooses the others.
const COUNTER_MASK: CallId = (1 << 31) - 1;

/// The component that waits for a call's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The state machine of the ledger list and data ledgers.
    Log,
    /// The creation of the ledger that will follow this one.
    NextLedger { after: i64 },
    /// The creation of a trial ledger for the `CheckWrites` with this id.
    WriteCheck(hulse_events::log::OpId),
    /// The creation of a trial ledger before an inactive log is sealed.
    InactivityCheck,
    /// An upload to an object store, or the cleanup after one.
    Offload,
    /// The writer or recovery of this cursor.
    Cursor(Arc<str>),
    /// The bucket that is being written.
    Bucket,
    /// The compacted ledger that is being written.
    Compaction,
    /// The block read with this id.
    Block(hulse_events::log::OpId),
    /// The background deletion of a ledger that is no longer listed.
    Cleanup { ledger: i64, tries: u32 },
}

/// Storage calls in flight.
#[derive(Debug)]
pub(crate) struct PendingCalls {
    next: CallId,
    callers: SmallMap<CallId, Caller>,
    /// The component that appends to each ledger, except the current one.
    writers: SmallMap<i64, Caller>,
    /// What the completed calls have created and not yet listed.
    pub(crate) unlisted: UnlistedLedgers,
}

impl PendingCalls {
    pub(crate) fn new(first_op_id: CallId) -> PendingCalls {
        PendingCalls {
            next: first_op_id,
            callers: SmallMap::default(),
            writers: SmallMap::default(),
            unlisted: UnlistedLedgers::default(),
        }
    }

    /// Removes a pending call and returns its caller.
    pub(crate) fn take(&mut self, call_id: CallId) -> Option<Caller> {
        self.callers.remove(&call_id)
    }

    /// The component that appends to this ledger.
    pub(crate) fn writer(&self, ledger: i64) -> Option<&Caller> {
        self.writers.get(&ledger)
    }
}

/// Consecutive attempts of a call before its failure is reported.
pub(crate) const TRIES_MAX: u32 = 3;

/// The context for handling one input.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) calls: &'a mut PendingCalls,
    pub(crate) effects: &'a mut Vec<Effect>,
}

impl Context<'_> {
    /// Emits a storage call; `build` receives its id.
    pub(crate) fn call<R: Into<Effect>>(
        &mut self,
        caller: &Caller,
        build: impl FnOnce(CallId) -> R,
    ) -> CallId {
        let call_id = self.calls.next;
        // A log never has 2^31 calls in flight, so an id is free again when the counter wraps.
        self.calls.next = (call_id & !COUNTER_MASK) | ((call_id + 1) & COUNTER_MASK);
        self.calls.callers.insert(call_id, caller.clone());
        self.effects.push(build(call_id).into());
        call_id
    }

    /// Adds an entry to a ledger.
    pub(crate) fn append(
        &mut self,
        caller: &Caller,
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    ) {
        if entry == 0 && *caller != Caller::Log {
            self.calls.writers.insert(ledger, caller.clone());
        }
        self.effects.push(Effect::Ledger(LedgerRequest::Append {
            ledger,
            entry,
            last_confirmed,
            length,
            body,
        }));
    }

    /// Deletes an obsolete ledger. Tried `TRIES_MAX` times, then again after the next list write.
    pub(crate) fn delete_in_background(&mut self, ledger: i64, tries: u32) {
        self.delete_ledger(&Caller::Cleanup { ledger, tries }, ledger);
    }

    /// Deletes a ledger and routes the reply to `caller`.
    pub(crate) fn delete_ledger(&mut self, caller: &Caller, ledger: i64) -> CallId {
        self.calls.writers.remove(&ledger);
        self.call(caller, |op_id| LedgerRequest::Delete { op_id, ledger })
    }

    /// Seals a ledger that has no appends in flight.
    pub(crate) fn seal(
        &mut self,
        caller: &Caller,
        ledger: i64,
        last_entry: i64,
        length: u64,
    ) -> CallId {
        self.calls.writers.remove(&ledger);
        self.call(caller, |op_id| LedgerRequest::Seal {
            op_id,
            ledger,
            last_entry,
            length,
        })
    }

    /// Sends a reply to the topic.
    pub(crate) fn reply(&mut self, reply: LogReply) {
        self.effects.push(Effect::Reply(reply));
    }

    pub(crate) fn reply_cursor_saved(
        &mut self,
        op_id: hulse_events::log::OpId,
        name: &str,
        result: Result<(), LogError>,
    ) {
        self.reply(LogReply::CursorSaved {
            op_id,
            name: name.to_owned(),
            result,
        });
    }
}

impl ManagedLedger {
    /// Emits a storage call without an existing context; `build` receives its id.
    pub(crate) fn call<R: Into<Effect>>(
        &mut self,
        now: Now,
        caller: &Caller,
        effects: &mut Vec<Effect>,
        build: impl FnOnce(CallId) -> R,
    ) -> CallId {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        ctx.call(caller, build)
    }
}
