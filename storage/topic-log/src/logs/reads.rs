//! Drives reads, one range of entries at a time.

use super::{Effect, Log, READ_BIT, TopicLogs, not_open, pack_op_id};
use crate::read::{Next, Read};
use hulse_events::LogReply;
use hulse_ledger_store::LedgerRequest;
use hulse_managed_ledger::offload::OffloadRequest;

impl TopicLogs {
    pub(super) fn read(&mut self, number: u32, mut read: Read, effects: &mut Vec<Effect>) {
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        if !log.demand.caches_reads() {
            read.skip_caching();
        }
        let next = match log.machine.is_open() {
            true => read.next(number, &log.machine, &mut self.cache),
            false => read.fail(not_open(&log.topic)),
        };
        self.continue_read(number, read, next, effects);
    }

    pub(super) fn continue_read(
        &mut self,
        number: u32,
        mut read: Read,
        next: Next,
        effects: &mut Vec<Effect>,
    ) {
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        match next {
            Next::Reply(reply) => {
                if let LogReply::Read {
                    result: Ok(entries),
                    ..
                } = &reply
                {
                    log.demand.on_read(entries);
                }
                effects.push(Effect::Reply(log.topic.clone(), reply));
            }
            Next::Fetch(range, bytes_max) => {
                let call_id = READ_BIT | log.next_read;
                log.next_read = (log.next_read + 1) & !READ_BIT;
                let objects = read.choose_copy(&log.machine, range.ledger, bytes_max);
                log.reads.insert(call_id, read);
                if let Some(objects) = objects {
                    return effects.push(Effect::Offload(OffloadRequest::Read {
                        op_id: pack_op_id(number, call_id),
                        objects: Box::new(objects),
                        first: range.first,
                        last: range.last,
                        bytes_max,
                    }));
                }
                effects.push(Effect::Ledger(LedgerRequest::Read {
                    op_id: pack_op_id(number, call_id),
                    ledger: range.ledger,
                    first: range.first,
                    last: range.last,
                    bytes_max,
                }));
            }
        }
    }
}

/// Fails the pending reads of a log that was closed, deleted or lost.
pub(super) fn fail_reads(log: &mut Log, reply: &LogReply, effects: &mut Vec<Effect>) {
    let error = match reply {
        LogReply::Lost { error } => error.clone(),
        _ => not_open(&log.topic),
    };
    for (_, mut read) in std::mem::take(&mut log.reads) {
        if let Next::Reply(reply) = read.fail(error.clone()) {
            effects.push(Effect::Reply(log.topic.clone(), reply));
        }
    }
}
