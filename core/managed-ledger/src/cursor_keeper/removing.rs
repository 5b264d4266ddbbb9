//! A cursor that nobody wants any more, and what it leaves behind.
//!
//! One that never had a ledger of its own is its node: that is removed, and it is gone. For any other the node first says
//! that the cursor is gone and which ledgers are left of it, and with that the asker has its answer. Then the ledgers go, and
//! the node last: a process that dies in between leaves the rest to the next opening of the log.

use super::{CursorKeeper, Taken, Work};
use crate::forms::cursor_node::CursorNode;
use crate::node_write::{NodeWrite, Progress};
use crate::storage::{Answer, Call, Fault};
use crate::turn::{TRIES_MAX, Turn};
use hulse_events::log::Ticket;

impl CursorKeeper {
    /// What an earlier process left of a cursor that was removed.
    pub(crate) fn removed(mut self, version: i64, ledgers: Vec<i64>) -> CursorKeeper {
        self.version = Some(version);
        self.doubtful = ledgers;
        self.is_removed = true;
        self
    }

    /// Goes on with the removal that [`CursorKeeper::removed`] found half done.
    pub(crate) fn clear_remains(&mut self, turn: &mut Turn) {
        if self.is_removed && matches!(self.work, Work::Idle) {
            self.clear(turn, 0);
        }
    }

    pub(super) fn remove(&mut self, turn: &mut Turn, ticket: Ticket) {
        if self.is_removed && self.unsure.is_empty() {
            self.reply_deleted(turn, ticket, Ok(()));
            return self.clear(turn, 0);
        }
        let ledgers = self.own_ledgers();
        if ledgers.is_empty() {
            return self.read_to_remove(turn, Some(ticket), 0);
        }
        let write = self.write_node(turn, &CursorNode::Removed { ledgers });
        self.work = Work::Forsaking { write, ticket };
    }

    /// All that there may be.
    fn own_ledgers(&self) -> Vec<i64> {
        let open = self.open.as_ref().map(|open| open.ledger);
        let open = open.filter(|open| Some(*open) != self.home);
        let doubtful = self.doubtful.iter().copied();
        doubtful.chain(self.home).chain(open).collect()
    }

    pub(super) fn forsaking(
        &mut self,
        turn: &mut Turn,
        answer: Answer,
        mut write: NodeWrite,
        ticket: Ticket,
    ) -> Result<(), Taken> {
        match write.answered(turn, answer) {
            Progress::Pending => self.work = Work::Forsaking { write, ticket },
            Progress::Done(version) => {
                self.doubtful = self.own_ledgers();
                self.version = Some(version);
                self.is_removed = true;
                (self.home, self.open, self.held) = (None, None, None);
                self.broken = false;
                self.reply_deleted(turn, ticket, Ok(()));
                self.clear(turn, 0);
            }
            Progress::Taken(_) => {
                self.work = Work::Forsaking { write, ticket };
                return Err(Taken);
            }
            Progress::Stalled(fault) => {
                (self.version, self.unsure) = write.into_known();
                self.give_up_ledger();
                self.reply_deleted(turn, ticket, Err(fault.to_log_error(&self.path)));
            }
        }
        Ok(())
    }

    /// The node says that the cursor is gone: its ledgers go, one after the other, then the node.
    fn clear(&mut self, turn: &mut Turn, tries: u32) {
        match self.doubtful.last() {
            Some(ledger) => {
                let waits_for = turn.forget(&self.owner, *ledger);
                self.work = Work::Clearing { waits_for, tries };
            }
            None => self.read_to_remove(turn, None, 0),
        }
    }

    pub(super) fn cleared(&mut self, turn: &mut Turn, answer: &Answer, tries: u32) {
        match answer {
            Answer::Deleted {
                result: Ok(()) | Err(Fault::Missing(_)),
                ..
            } => {
                self.doubtful.pop();
                self.clear(turn, 0);
            }
            // The node goes on naming them, for the next opening of the log or a cursor of this name.
            _ if tries + 1 >= TRIES_MAX => {
                let left = self.doubtful.iter();
                left.for_each(|ledger| turn.sweep(*ledger, 0));
            }
            _ => self.clear(turn, tries + 1),
        }
    }

    /// `ticket`: who hears of it, if it is not known yet that the cursor is gone.
    fn read_to_remove(&mut self, turn: &mut Turn, ticket: Option<Ticket>, tries: u32) {
        let path = self.path.clone();
        let waits_for = turn.call(&self.owner, |tag| Call::GetNode { tag, path });
        self.work = Work::Removing {
            waits_for,
            tries,
            ticket,
        };
    }

    /// Removing a node is: read; absent, so done; there as we left it, so delete at that version; and when
    /// the answer to that is unclear, read again.
    pub(super) fn removing(
        &mut self,
        turn: &mut Turn,
        answer: Answer,
        tries: u32,
        ticket: Option<Ticket>,
    ) -> Result<(), Taken> {
        match answer {
            Answer::Got {
                result: Ok(None), ..
            }
            | Answer::NodeDeleted { result: Ok(()), .. } => {
                self.version = None;
                self.unsure.clear();
                self.held = None;
                self.is_removed = false;
                if let Some(ticket) = ticket {
                    self.reply_deleted(turn, ticket, Ok(()));
                }
            }
            Answer::Got {
                result: Ok(Some((value, expect))),
                ..
            } => {
                if Some(expect) != self.version && !self.unsure.contains(&Some(value)) {
                    self.work = Work::Removing {
                        waits_for: 0,
                        tries,
                        ticket,
                    };
                    return Err(Taken);
                }
                let path = self.path.clone();
                let waits_for =
                    turn.call(&self.owner, |tag| Call::DeleteNode { tag, path, expect });
                self.work = Work::Removing {
                    waits_for,
                    tries,
                    ticket,
                };
            }
            Answer::Got {
                result: Err(fault), ..
            }
            | Answer::NodeDeleted {
                result: Err(fault), ..
            } => {
                if tries + 1 < TRIES_MAX {
                    self.read_to_remove(turn, ticket, tries + 1);
                    return Ok(());
                }
                // Perhaps there is no node any more that names the ledger, so nothing in it would count.
                self.unsure.push(None);
                self.give_up_ledger();
                if let Some(ticket) = ticket {
                    self.reply_deleted(turn, ticket, Err(fault.to_log_error(&self.path)));
                }
            }
            _ => {
                self.work = Work::Removing {
                    waits_for: 0,
                    tries,
                    ticket,
                }
            }
        }
        Ok(())
    }
}
