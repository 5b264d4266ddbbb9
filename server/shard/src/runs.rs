//! Passes consecutive inputs of one topic through each component as a run, for which that finds the topic
//! once. Publishes, appends, their confirmations and stored entries form runs.

use crate::{Shard, ShardInput, ShardOutputs, Work};
use hulse_events::LogRequest;
use hulse_model::Now;
use hulse_model::ledger::LedgerReply;
use std::vec::Drain;

impl Shard {
    /// Handles `first`, and the confirmations for the same ledger that follow it in `inputs`.
    pub(crate) fn handle_confirmations(
        &mut self,
        now: Now,
        ledger: i64,
        first: LedgerReply,
        inputs: &mut Drain<'_, ShardInput>,
    ) {
        let is_in_run = |input: &&ShardInput| input.confirmed_ledger() == Some(ledger);
        let following = inputs.as_slice().iter().take_while(is_in_run).count();
        let following = inputs.take(following).map(|input| match input {
            ShardInput::Ledger(reply) => reply,
            _ => unreachable!("Invariant: the run has only confirmations"),
        });
        let run = std::iter::once(first).chain(following);
        self.logs
            .handle_confirmations(now, ledger, run, &mut self.log_effects);
    }

    /// Handles the run at the front of the queued work. Returns false if none is there.
    pub(crate) fn handle_queued_run(&mut self, now: Now, outputs: &mut ShardOutputs) -> bool {
        let length = self.run_length();
        if length < 2 {
            return false;
        }
        match &self.work[0] {
            Work::Manager(first) => {
                let key = first.run_key().expect("Invariant: a run has a key");
                let topic = key.topic().clone();
                let run = self.work.drain(..length).map(|work| match work {
                    Work::Manager(input) => input,
                    _ => unreachable!("Invariant: a run is for one component"),
                });
                self.manager
                    .handle_run(now, &topic, run, &mut self.manager_effects);
                self.route_manager_effects(outputs);
            }
            Work::Log(topic, _) => {
                let topic = topic.clone();
                let run = self.work.drain(..length).map(|work| match work {
                    Work::Log(_, request) => request,
                    _ => unreachable!("Invariant: a run is for one component"),
                });
                self.logs
                    .handle_appends(now, &topic, run, &mut self.log_effects);
                self.route_log_effects(outputs);
            }
            _ => unreachable!("Invariant: no other work forms runs"),
        }
        true
    }

    /// How many items at the front of the queued work belong to one run.
    fn run_length(&self) -> usize {
        let Some(first) = self.work.front() else {
            return 0;
        };
        let all = self.work.iter();
        all.take_while(|next| first.forms_run_with(next)).count()
    }
}

impl Work {
    #[inline]
    fn forms_run_with(&self, next: &Work) -> bool {
        match (self, next) {
            (Work::Manager(first), Work::Manager(next)) => {
                let key = first.run_key();
                key.is_some() && key == next.run_key()
            }
            (
                Work::Log(topic, LogRequest::Append { .. }),
                Work::Log(next_topic, LogRequest::Append { .. }),
            ) => topic == next_topic,
            _ => false,
        }
    }
}
