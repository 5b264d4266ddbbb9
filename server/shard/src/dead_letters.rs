//! Routes commands and events between the dead-letter producer and the topics of any shard or
//! broker.

use crate::{DeadLetterAuthorizer, Shard, ShardInput, ShardOutputs, Work};
use hulse_dead_letter::{DeadLetterEffect, DeadLetterInput, shard_of};
use hulse_events::{DeadLetterError, DeadLetterResponse, ToSession, ToTopic, TopicCommand};
use hulse_model::{Now, ShardId};
use hulse_replicator::ReplicationInput;
use hulse_topic_manager::ManagerInput;
use std::collections::VecDeque;

impl Shard {
    /// Checks each dead letter before it is sent. Without an authorizer all are allowed.
    pub fn set_dead_letter_authorizer(&mut self, authorizer: DeadLetterAuthorizer) {
        self.dead_letter_authorizer = Some(authorizer);
    }

    pub(crate) fn handle_dead_letter_input(
        &mut self,
        now: Now,
        input: DeadLetterInput,
        outputs: &mut ShardOutputs,
    ) {
        let mut effects = Vec::new();
        if let DeadLetterInput::Request(topic, request) = &input
            && let Some(authorize) = &self.dead_letter_authorizer
            && let Err(reason) = authorize(topic, request)
        {
            let response = DeadLetterResponse {
                op_id: request.op_id,
                result: Err(DeadLetterError::Rejected(reason)),
                stored: Vec::new(),
            };
            effects.push(DeadLetterEffect::Response(topic.clone(), response));
        } else {
            self.dead_letters.handle(now, input, &mut effects);
        }
        for effect in effects {
            match effect {
                DeadLetterEffect::Response(topic, response) => {
                    let response = ManagerInput::DeadLetterResponse { topic, response };
                    self.work.push_back(Work::Manager(response));
                }
                DeadLetterEffect::Command(command) if self.is_for_other_broker(&command) => {
                    outputs.remote_dead_letters.push(command);
                }
                DeadLetterEffect::Command(command) => {
                    let (own, shards) = self.shard_index;
                    let to = ShardId::for_topic(&command.topic, shards);
                    match to == own {
                        true => self.handle_command(now, command, outputs),
                        false => outputs.cross_shard.push((to, ShardInput::Command(command))),
                    }
                }
            }
        }
    }

    /// Decides where a producer goes when it is added, so that all its commands take one way even
    /// if the target's bundle moves.
    fn is_for_other_broker(&mut self, command: &ToTopic) -> bool {
        match &command.command {
            TopicCommand::AddProducer(add) if !self.owns(&command.topic) => {
                self.remote_producers.insert(add.producer_id);
                true
            }
            TopicCommand::Publish(publish) => self.remote_producers.contains(&publish.producer_id),
            TopicCommand::CloseProducer { producer_id, .. } => {
                self.remote_producers.remove(producer_id)
            }
            _ => false,
        }
    }
}

/// Routes an event to a client session, or to the dead-letter producer or the replicators of this
/// or another shard.
pub(crate) fn route_event(
    (own, _): (ShardId, usize),
    event: ToSession,
    work: &mut VecDeque<Work>,
    outputs: &mut ShardOutputs,
) {
    if let Some(shard) = hulse_replicator::shard_of(event.session) {
        let input = ReplicationInput::Event(event.event);
        return match shard == own {
            true => work.push_back(Work::Replication(input)),
            false => (outputs.cross_shard).push((shard, ShardInput::Replication(input))),
        };
    }
    if let Some(shard) = crate::calls::shard_of(event.session) {
        return match crate::calls::result_of(event.event) {
            Some((op_id, result)) if shard == own => {
                work.push_back(Work::CallResult(op_id, result))
            }
            Some((op_id, result)) => outputs
                .cross_shard
                .push((shard, ShardInput::CallResult(op_id, result))),
            None => {}
        };
    }
    match shard_of(event.session) {
        None => outputs.events.push(event),
        Some(shard) if shard == own => {
            let event = DeadLetterInput::Event(event.event);
            work.push_back(Work::DeadLetter(event));
        }
        Some(shard) => {
            let event = ShardInput::DeadLetterEvent(event.event);
            outputs.cross_shard.push((shard, event));
        }
    }
}
