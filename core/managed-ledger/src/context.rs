//! What the machines of one log share while they handle one input: the time, the numbering of calls
//! with who waits for each, and the list that effects go to.

use crate::state_machine::ManagedLedger;
use crate::storage::{CallId, StorageCall};
use bytes::Bytes;
use hulse_collections::SmallMap;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use std::sync::Arc;

/// What a log wants done.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Ask storage.
    Call(StorageCall),
    /// Tell the topic.
    Reply(LogReply),
}

/// Who waits for the answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The machine of the list and its ledgers.
    Log,
    /// The keeper (or restorer) of this cursor.
    Cursor(Arc<str>),
    /// The bucket that is being written.
    Bucket,
    /// Who reads a block with this ticket.
    Block(hulse_events::log::OpId),
    /// Nobody but the broom: a ledger that is no longer listed is being deleted.
    Cleanup { ledger: i64, tries: u32 },
}

/// Calls under way.
#[derive(Debug, Default)]
pub(crate) struct PendingCalls {
    next: CallId,
    callers: SmallMap<CallId, Caller>,
    /// Whose appends a ledger takes.
    writers: SmallMap<i64, Caller>,
}

impl PendingCalls {
    /// Who waits for this answer; from now on nobody does.
    pub(crate) fn take(&mut self, call_id: CallId) -> Option<Caller> {
        self.callers.remove(&call_id)
    }

    /// Who writes to this ledger.
    pub(crate) fn writer(&self, ledger: i64) -> Option<&Caller> {
        self.writers.get(&ledger)
    }
}

/// How often a failing call is tried in a row before its asker hears of it.
pub(crate) const TRIES_MAX: u32 = 3;

/// One input being handled.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) calls: &'a mut PendingCalls,
    pub(crate) effects: &'a mut Vec<Effect>,
}

impl Context<'_> {
    /// Asks storage; `build` gets the number of the call.
    pub(crate) fn call(
        &mut self,
        caller: &Caller,
        build: impl FnOnce(CallId) -> StorageCall,
    ) -> CallId {
        let call_id = self.calls.next;
        // One log never has 2^31 calls under way, so a number that comes round is free again.
        self.calls.next = (call_id + 1) & (CallId::MAX >> 1);
        self.calls.callers.insert(call_id, caller.clone());
        self.effects.push(Effect::Call(build(call_id)));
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
        if entry == 0 {
            self.calls.writers.insert(ledger, caller.clone());
        }
        self.effects.push(Effect::Call(StorageCall::Append {
            ledger,
            entry,
            last_confirmed,
            length,
            body,
        }));
    }

    /// Forgets a ledger that nobody needs any more. Tried some times, then again when the list is written.
    pub(crate) fn delete_in_background(&mut self, ledger: i64, tries: u32) {
        self.delete_ledger(&Caller::Cleanup { ledger, tries }, ledger);
    }

    /// The same for somebody who wants to hear of it.
    pub(crate) fn delete_ledger(&mut self, caller: &Caller, ledger: i64) -> CallId {
        self.calls.writers.remove(&ledger);
        self.call(caller, |call_id| StorageCall::DeleteLedger {
            call_id,
            ledger,
        })
    }

    /// Seals a ledger of which every append was answered.
    pub(crate) fn seal(
        &mut self,
        caller: &Caller,
        ledger: i64,
        last_entry: i64,
        length: u64,
    ) -> CallId {
        self.calls.writers.remove(&ledger);
        self.call(caller, |call_id| StorageCall::SealLedger {
            call_id,
            ledger,
            last_entry,
            length,
        })
    }

    /// Tells the topic.
    pub(crate) fn reply(&mut self, reply: LogReply) {
        self.effects.push(Effect::Reply(reply));
    }

    /// Tells the topic that a cursor is kept or is not.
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
    /// Asks storage, outside of what else shares a turn; `build` gets the number of the call.
    pub(crate) fn call(
        &mut self,
        now: Now,
        caller: &Caller,
        effects: &mut Vec<Effect>,
        build: impl FnOnce(CallId) -> StorageCall,
    ) -> CallId {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        ctx.call(caller, build)
    }
}
