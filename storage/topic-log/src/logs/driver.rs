//! Feeds an input to one managed ledger and processes its effects.

use super::reads::fail_reads;
use super::runs::{as_stored, take_stored};
use super::{Effect, Log, TopicLogs, Writers};
use crate::cache::TailCache;
use hulse_events::LogReply;
use hulse_managed_ledger::ManagedLedger;
use hulse_model::ledger::LedgerRequest;
use hulse_model::{Instant, Position};
use std::collections::BTreeSet;

/// The leftovers of further closed logs are forgotten. They have no message, and only take up space.
const LOGS_WITH_LEFTOVERS_MAX: usize = 10_000;

impl TopicLogs {
    pub(super) fn drive(
        &mut self,
        number: u32,
        effects: &mut Vec<Effect>,
        input: impl FnOnce(&mut ManagedLedger, &mut Vec<hulse_managed_ledger::Effect>),
    ) {
        self.drive_log(number, effects, |log, out| input(&mut log.machine, out));
    }

    /// Looks the log up only once: with many logs, finding it in memory dominates the cost.
    pub(super) fn drive_log(
        &mut self,
        number: u32,
        effects: &mut Vec<Effect>,
        input: impl FnOnce(&mut Log, &mut Vec<hulse_managed_ledger::Effect>),
    ) {
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        input(log, &mut self.ledger_effects);
        let mut ledger_effects = self.ledger_effects.drain(..);
        while let Some(effect) = ledger_effects.next() {
            match effect {
                hulse_managed_ledger::Effect::Ledger(request) => {
                    log.track_writer(number, &request, &mut self.writers);
                    effects.push(Effect::Ledger(request));
                }
                hulse_managed_ledger::Effect::Metadata(request) => {
                    effects.push(Effect::Metadata(request))
                }
                hulse_managed_ledger::Effect::Offload(request) => {
                    effects.push(Effect::Offload(request))
                }
                hulse_managed_ledger::Effect::Reply(LogReply::Stored { op_id, position })
                    if ledger_effects
                        .as_slice()
                        .first()
                        .and_then(as_stored)
                        .is_some() =>
                {
                    let run = take_stored((op_id, position), &mut ledger_effects);
                    for (_, position) in &run {
                        log.on_stored(number, *position, &mut self.cache);
                    }
                    effects.push(Effect::Stored(log.topic.clone(), run));
                }
                hulse_managed_ledger::Effect::Reply(reply) => {
                    match &reply {
                        LogReply::Stored { position, .. } => {
                            log.on_stored(number, *position, &mut self.cache)
                        }
                        LogReply::NotStored { .. } => drop(log.bodies.pop_front()),
                        LogReply::Closed { .. }
                        | LogReply::Deleted { .. }
                        | LogReply::Lost { .. } => {
                            self.compactions.fail_waiting(number, log, effects);
                            fail_reads(log, &reply, effects)
                        }
                        _ => {}
                    }
                    effects.push(Effect::Reply(log.topic.clone(), reply));
                }
            }
        }
        drop(ledger_effects);
        self.compactions.on_input(number, log, effects);
        match log.machine.is_closed() {
            true => self.unregister(number),
            false => log.update_deadline(number, &mut self.deadlines, effects),
        }
    }

    pub(super) fn unregister(&mut self, number: u32) {
        let Some(log) = self.logs.remove(&number) else {
            return;
        };
        self.numbers.remove(&log.topic);
        if let Some(at) = log.deadline {
            self.deadlines.remove(&(at, number));
        }
        for ledger in log.ledgers {
            self.writers.remove(&ledger);
        }
        let leftovers = log.machine.leftovers();
        if !leftovers.is_empty() && self.leftovers.len() < LOGS_WITH_LEFTOVERS_MAX {
            self.leftovers.insert(log.topic, leftovers);
        }
        let counters = log.machine.counters();
        self.closed_counters.rollovers += counters.rollovers;
        self.closed_counters.trims += counters.trims;
    }
}

impl Log {
    /// Caches the body of the oldest append, if a read is likely to follow.
    fn on_stored(&mut self, number: u32, position: Position, cache: &mut TailCache) {
        if let Some(body) = self.bodies.pop_front()
            && self.demand.on_stored(body.len())
        {
            cache.insert_appended(number, position, body);
        }
    }

    /// Tracks which log writes each ledger, to route append replies.
    fn track_writer(&mut self, number: u32, request: &LedgerRequest, writers: &mut Writers) {
        match request {
            LedgerRequest::Append {
                ledger, entry: 0, ..
            } => {
                writers.insert(*ledger, number);
                self.ledgers.insert(*ledger);
            }
            LedgerRequest::Seal { ledger, .. } | LedgerRequest::Delete { ledger, .. } => {
                writers.remove(ledger);
                self.ledgers.remove(ledger);
            }
            _ => {}
        }
    }

    fn update_deadline(
        &mut self,
        number: u32,
        deadlines: &mut BTreeSet<(Instant, u32)>,
        effects: &mut Vec<Effect>,
    ) {
        let deadline = self.machine.next_deadline();
        if deadline == self.deadline {
            return;
        }
        if let Some(before) = std::mem::replace(&mut self.deadline, deadline) {
            deadlines.remove(&(before, number));
        }
        if let Some(at) = deadline {
            deadlines.insert((at, number));
            if deadlines.first() == Some(&(at, number)) {
                effects.push(Effect::WakeAt(at));
            }
        }
    }
}
