//! Lets one log of the shard compact at a time, so that one memory budget covers all its topics.

use super::{Effect, Log, TopicLogs, not_open};
use hulse_events::compaction::CompactionRequest;
use hulse_events::log::OpId;
use hulse_events::{LogReply, LogRequest};
use hulse_model::{Instant, Now};
use std::collections::VecDeque;

/// The logs that compact or wait for their turn, by number.
#[derive(Debug, Default)]
pub(super) struct Compactions {
    /// The log whose turn it is, and since when.
    running: Option<(u32, Instant)>,
    /// Each log with its `Create` request.
    waiting: VecDeque<(u32, OpId)>,
}

impl Compactions {
    /// Call after each input to a log. The next turn starts with a timeout.
    pub(super) fn on_input(&mut self, number: u32, log: &Log, effects: &mut Vec<Effect>) {
        let ended = self
            .running
            .take_if(|(running, _)| *running == number && !log.machine.is_compacting());
        if let Some((_, since)) = ended.filter(|_| !self.waiting.is_empty()) {
            effects.push(Effect::WakeAt(since));
        }
    }

    /// Fails the request of a log that was closed, deleted or lost while it waited.
    pub(super) fn fail_waiting(&mut self, number: u32, log: &Log, effects: &mut Vec<Effect>) {
        let at = self.waiting.iter().position(|(own, _)| *own == number);
        if let Some((_, op_id)) = at.and_then(|at| self.waiting.remove(at)) {
            let result = Err(not_open(&log.topic));
            let reply = LogReply::Compaction { op_id, result };
            effects.push(Effect::Reply(log.topic.clone(), reply));
        }
    }
}

impl TopicLogs {
    pub(super) fn handle_compaction(
        &mut self,
        now: Now,
        number: u32,
        request: CompactionRequest,
        effects: &mut Vec<Effect>,
    ) {
        let waiting = &mut self.compactions.waiting;
        match request {
            CompactionRequest::Create { op_id } => {
                waiting.push_back((number, op_id));
                return self.start_next_compaction(now, effects);
            }
            CompactionRequest::Abort | CompactionRequest::Delete => {
                waiting.retain(|(own, _)| *own != number)
            }
            CompactionRequest::Append { .. } | CompactionRequest::Commit { .. } => {}
        }
        self.drive(number, effects, |machine, out| {
            machine.handle(now, LogRequest::Compaction(request), out)
        });
    }

    pub(super) fn start_next_compaction(&mut self, now: Now, effects: &mut Vec<Effect>) {
        while self.compactions.running.is_none()
            && let Some((number, op_id)) = self.compactions.waiting.pop_front()
        {
            let is_open = self.logs.contains_key(&number);
            self.compactions.running = is_open.then_some((number, now.instant));
            let request = LogRequest::Compaction(CompactionRequest::Create { op_id });
            self.drive(number, effects, |machine, out| {
                machine.handle(now, request, out)
            });
        }
    }
}
