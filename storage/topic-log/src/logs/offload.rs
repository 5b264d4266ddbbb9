//! Routes the replies of the object stores to reads and managed ledgers.

use super::{Effect, READ_BIT, TopicLogs, unpack_op_id};
use hulse_managed_ledger::StoreReply;
use hulse_managed_ledger::offload::OffloadReply;
use hulse_model::Now;

impl TopicLogs {
    /// Handles a reply from the driver of the object stores.
    pub fn handle_offload(&mut self, now: Now, reply: OffloadReply, effects: &mut Vec<Effect>) {
        let (number, call_id) = unpack_op_id(reply.op_id());
        let result = match reply {
            OffloadReply::Read { result, .. } if call_id & READ_BIT != 0 => result,
            reply => return self.deliver_reply(now, number, StoreReply::Offload(reply), effects),
        };
        let Some(log) = self.logs.get_mut(&number) else {
            return;
        };
        let Some(mut read) = log.reads.remove(&call_id) else {
            return;
        };
        let next = match result {
            Ok(entries) => {
                self.cache.set_time(now.instant);
                read.handle_reply(number, &log.machine, &mut self.cache, Ok(entries))
            }
            Err(error) => {
                log.machine.prefer_local_copies();
                read.handle_offload_error(number, &log.machine, &mut self.cache, &error)
            }
        };
        self.continue_read(number, read, next, effects);
        self.set_cache_timer(effects);
    }
}
