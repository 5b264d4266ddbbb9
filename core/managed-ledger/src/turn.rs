//! What the machines of one log share while they handle one input: the time, the numbering of calls
//! with who waits for each, and the list that effects go to.

use crate::machine::ManagedLedger;
use crate::storage::{Call, Tag};
use bytes::Bytes;
use hulse_collections::SmallMap;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use std::sync::Arc;

/// What a log wants done.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Ask storage.
    Call(Call),
    /// Tell the topic.
    Reply(LogReply),
}

/// Who waits for the answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The machine of the list and its ledgers.
    Log,
    /// The keeper (or restorer) of this cursor.
    Cursor(Arc<str>),
    /// The bucket that is being written.
    Bucket,
    /// Who reads a block with this ticket.
    Block(hulse_events::log::Ticket),
    /// Nobody but the broom: a ledger that is no longer listed is being deleted.
    Broom { ledger: i64, tries: u32 },
}

/// Calls under way.
#[derive(Debug, Default)]
pub(crate) struct Tags {
    next: Tag,
    owners: SmallMap<Tag, Owner>,
    /// Whose appends a ledger takes.
    writers: SmallMap<i64, Owner>,
}

impl Tags {
    /// Who waits for this answer; from now on nobody does.
    pub(crate) fn take(&mut self, tag: Tag) -> Option<Owner> {
        self.owners.remove(&tag)
    }

    /// Who writes to this ledger.
    pub(crate) fn writer(&self, ledger: i64) -> Option<&Owner> {
        self.writers.get(&ledger)
    }
}

/// How often a failing call is tried in a row before its asker hears of it.
pub(crate) const TRIES_MAX: u32 = 3;

/// One input being handled.
pub(crate) struct Turn<'a> {
    pub(crate) now: Now,
    pub(crate) tags: &'a mut Tags,
    pub(crate) effects: &'a mut Vec<Effect>,
}

impl Turn<'_> {
    /// Asks storage; `build` gets the number of the call.
    pub(crate) fn call(&mut self, owner: &Owner, build: impl FnOnce(Tag) -> Call) -> Tag {
        let tag = self.tags.next;
        // One log never has 2^31 calls under way, so a number that comes round is free again.
        self.tags.next = (tag + 1) & (Tag::MAX >> 1);
        self.tags.owners.insert(tag, owner.clone());
        self.effects.push(Effect::Call(build(tag)));
        tag
    }

    /// Adds an entry to a ledger.
    pub(crate) fn append(
        &mut self,
        owner: &Owner,
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    ) {
        if entry == 0 {
            self.tags.writers.insert(ledger, owner.clone());
        }
        self.effects.push(Effect::Call(Call::Append {
            ledger,
            entry,
            last_confirmed,
            length,
            body,
        }));
    }

    /// Forgets a ledger that nobody needs any more. Tried some times, then again when the list is written.
    pub(crate) fn sweep(&mut self, ledger: i64, tries: u32) {
        self.forget(&Owner::Broom { ledger, tries }, ledger);
    }

    /// The same for somebody who wants to hear of it.
    pub(crate) fn forget(&mut self, owner: &Owner, ledger: i64) -> Tag {
        self.tags.writers.remove(&ledger);
        self.call(owner, |tag| Call::DeleteLedger { tag, ledger })
    }

    /// Seals a ledger of which every append was answered.
    pub(crate) fn seal(&mut self, owner: &Owner, ledger: i64, last_entry: i64, length: u64) -> Tag {
        self.tags.writers.remove(&ledger);
        self.call(owner, |tag| Call::SealLedger {
            tag,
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
    pub(crate) fn cursor_saved(
        &mut self,
        ticket: hulse_events::log::Ticket,
        name: &str,
        result: Result<(), LogError>,
    ) {
        self.reply(LogReply::CursorSaved {
            ticket,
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
        owner: &Owner,
        effects: &mut Vec<Effect>,
        build: impl FnOnce(Tag) -> Call,
    ) -> Tag {
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        turn.call(owner, build)
    }
}
