//! One log at a time: it is told something, and what it says is carried out.

use super::reading::fail_reads;
use super::{Effect, Log, TopicLogs, Writers, join};
use crate::translate;
use hulse_events::LogReply;
use hulse_managed_ledger::{Call, ManagedLedger};
use hulse_model::Moment;
use std::collections::BTreeSet;

impl TopicLogs {
    /// Looks the log up once: of many logs, most of what one visit costs is finding it and its parts in memory.
    pub(super) fn drive(
        &mut self,
        number: u32,
        effects: &mut Vec<Effect>,
        input: impl FnOnce(&mut ManagedLedger, &mut Vec<hulse_managed_ledger::Effect>),
    ) {
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        input(&mut log.machine, &mut self.said);
        for effect in self.said.drain(..) {
            match effect {
                hulse_managed_ledger::Effect::Call(call) => {
                    log.note_ledgers(number, &call, &mut self.writers);
                    effects.push(translate::request(call, |tag| join(number, tag)));
                }
                hulse_managed_ledger::Effect::Reply(reply) => {
                    match &reply {
                        LogReply::Stored { position, .. } => {
                            if let Some(body) = log.bodies.pop_front() {
                                self.cache.keep_appended(number, *position, body);
                            }
                        }
                        LogReply::NotStored { .. } => drop(log.bodies.pop_front()),
                        LogReply::Closed { .. }
                        | LogReply::Deleted { .. }
                        | LogReply::Lost { .. } => fail_reads(log, &reply, effects),
                        _ => {}
                    }
                    effects.push(Effect::Reply(log.topic.clone(), reply));
                }
            }
        }
        match log.machine.is_gone() {
            true => self.forget(number),
            false => log.note_wake(number, &mut self.wakes, effects),
        }
    }

    pub(super) fn forget(&mut self, number: u32) {
        let Some(log) = self.logs.remove(&number) else {
            return;
        };
        self.numbers.remove(&log.topic);
        if let Some(at) = log.wake_at {
            self.wakes.remove(&(at, number));
        }
        for ledger in log.ledgers {
            self.writers.remove(&ledger);
        }
        let counts = log.machine.counts();
        self.counts_gone.rolls += counts.rolls;
        self.counts_gone.trims += counts.trims;
    }
}

impl Log {
    /// Who writes to a ledger is asked with each of its answers.
    fn note_ledgers(&mut self, number: u32, call: &Call, writers: &mut Writers) {
        match call {
            Call::Append {
                ledger, entry: 0, ..
            } => {
                writers.insert(*ledger, number);
                self.ledgers.insert(*ledger);
            }
            Call::SealLedger { ledger, .. } | Call::DeleteLedger { ledger, .. } => {
                writers.remove(ledger);
                self.ledgers.remove(ledger);
            }
            _ => {}
        }
    }

    fn note_wake(
        &mut self,
        number: u32,
        wakes: &mut BTreeSet<(Moment, u32)>,
        effects: &mut Vec<Effect>,
    ) {
        let wake_at = self.machine.wake_at();
        if wake_at == self.wake_at {
            return;
        }
        if let Some(before) = std::mem::replace(&mut self.wake_at, wake_at) {
            wakes.remove(&(before, number));
        }
        if let Some(at) = wake_at {
            wakes.insert((at, number));
            if wakes.first() == Some(&(at, number)) {
                effects.push(Effect::WakeAt(at));
            }
        }
    }
}
