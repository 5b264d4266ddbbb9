//! Routes the requests between transaction coordinators and topics, on any shard or broker.

use crate::{Shard, ShardInput, ShardOutputs, Work};
use hulse_events::transactions::{TxnCall, TxnResult};
use hulse_events::{AdminOp, AdminResult, SessionEvent, ToTopic, TopicCommand};
use hulse_model::{Now, SessionId, ShardId, TopicName};
use hulse_topic_manager::ManagerInput;
use std::collections::BTreeMap;

/// Each shard makes its calls as one session, numbered from here.
const FIRST_SESSION: u64 = 3 << 60;

/// The topic that made each call in flight, and its own id for the call.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    last_id: u64,
    callers: BTreeMap<u64, (TopicName, u64)>,
}

/// The shard that makes its calls as this session, if any.
pub(crate) fn shard_of(session: SessionId) -> Option<ShardId> {
    u32::try_from(session.0.checked_sub(FIRST_SESSION)?)
        .ok()
        .map(ShardId)
}

/// The id and result of the call that an event responds to.
pub(crate) fn result_of(event: SessionEvent) -> Option<(u64, TxnResult)> {
    match event {
        SessionEvent::AdminDone {
            request_id,
            result: Ok(AdminResult::Transaction(reply)),
        } => Some((request_id, Ok(reply))),
        SessionEvent::AdminDone {
            request_id,
            result: Err(error),
        }
        | SessionEvent::RequestRejected { request_id, error } => Some((request_id, Err(error))),
        _ => None,
    }
}

impl Shard {
    pub(crate) fn send_call(
        &mut self,
        now: Now,
        caller: TopicName,
        call: TxnCall,
        outputs: &mut ShardOutputs,
    ) {
        self.calls.last_id += 1;
        let op_id = self.calls.last_id;
        self.calls.callers.insert(op_id, (caller, call.op_id));
        if !self.owns(&call.target) {
            return outputs.remote_calls.push(TxnCall { op_id, ..call });
        }
        let (own, shards) = self.shard_index;
        let to = ShardId::for_topic(&call.target, shards);
        let command = ToTopic {
            topic: call.target,
            session: SessionId(FIRST_SESSION + u64::from(own.0)),
            command: TopicCommand::Admin {
                request_id: op_id,
                op: Box::new(AdminOp::Transaction(call.request)),
            },
        };
        match to == own {
            true => self.handle_command(now, command, outputs),
            false => outputs.cross_shard.push((to, ShardInput::Command(command))),
        }
    }

    pub(crate) fn complete_call(&mut self, op_id: u64, result: TxnResult) {
        if let Some((topic, op_id)) = self.calls.callers.remove(&op_id) {
            self.work.push_back(Work::Manager(ManagerInput::CallResult(
                topic, op_id, result,
            )));
        }
    }
}
