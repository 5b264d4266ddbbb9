//! Routes requests and events between the replicators and the topics of any shard.

use crate::{Shard, ShardInput, ShardOutputs, Work};
use hulse_model::{Now, ShardId};
use hulse_replicator::{Replication, ReplicationEffect, ReplicationInput, ReplicationSettings};
use hulse_topic_manager::ManagerInput;

impl Shard {
    /// Call before the first input, and carry out [`ShardOutputs::replication`]. Otherwise
    /// replicators only keep their backlog.
    pub fn enable_replication(&mut self, settings: ReplicationSettings) {
        self.replication = Some(Box::new(Replication::new(settings, self.shard_index.0)));
    }

    pub(crate) fn handle_replication_input(
        &mut self,
        now: Now,
        input: ReplicationInput,
        outputs: &mut ShardOutputs,
    ) {
        if let Some(replication) = &mut self.replication {
            let mut effects = Vec::new();
            replication.handle(now, input, &mut effects);
            self.route_replication_effects(now, effects, outputs);
        }
    }

    /// Sends what the inputs of a step have accumulated. Acknowledgements cause more deliveries.
    pub(crate) fn flush_replication(&mut self, now: Now, outputs: &mut ShardOutputs) {
        while let Some(replication) = &mut self.replication {
            let mut effects = Vec::new();
            replication.flush(now, &mut effects);
            if effects.is_empty() {
                return;
            }
            self.route_replication_effects(now, effects, outputs);
            self.drain_work(now, outputs);
        }
    }

    fn route_replication_effects(
        &mut self,
        now: Now,
        effects: Vec<ReplicationEffect>,
        outputs: &mut ShardOutputs,
    ) {
        for effect in effects {
            match effect {
                ReplicationEffect::Update {
                    topic,
                    remote,
                    update,
                } => {
                    let input = ManagerInput::Replicator {
                        topic,
                        remote,
                        update,
                    };
                    self.work.push_back(Work::Manager(input));
                }
                ReplicationEffect::Command(command) => {
                    let (own, shards) = self.shard_index;
                    let to = ShardId::for_topic(&command.topic, shards);
                    match to == own {
                        true => self.handle_command(now, command, outputs),
                        false => outputs.cross_shard.push((to, ShardInput::Command(command))),
                    }
                }
                ReplicationEffect::Network(request) => outputs.replication.push(request),
                ReplicationEffect::Report { topic, text } => outputs.reports.push((topic, text)),
            }
        }
    }
}
