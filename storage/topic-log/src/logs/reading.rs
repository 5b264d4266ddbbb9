//! Reads, which ask for one run of entries after another until they have enough.

use super::{Effect, Log, READ_BIT, TopicLogs, join, not_open};
use crate::read::{Next, Read};
use hulse_events::LogReply;
use hulse_ledger_store::LedgerRequest;

impl TopicLogs {
    pub(super) fn read(&mut self, number: u32, mut read: Read, effects: &mut Vec<Effect>) {
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        let next = match log.machine.is_open() {
            true => read.next(number, &log.machine, &mut self.cache),
            false => read.fail(not_open(&log.topic)),
        };
        self.go_on_reading(number, read, next, effects);
    }

    pub(super) fn go_on_reading(
        &mut self,
        number: u32,
        read: Read,
        next: Next,
        effects: &mut Vec<Effect>,
    ) {
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        match next {
            Next::Reply(reply) => effects.push(Effect::Reply(log.topic.clone(), reply)),
            Next::Ask(run, bytes_max) => {
                let tag = READ_BIT | log.next_read;
                log.next_read = (log.next_read + 1) & !READ_BIT;
                log.reads.insert(tag, read);
                effects.push(Effect::Ledger(LedgerRequest::Read {
                    ticket: join(number, tag),
                    ledger: run.ledger,
                    first: run.first,
                    last: run.last,
                    bytes_max,
                }));
            }
        }
    }
}

/// The log has ended, and with it what was read.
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
