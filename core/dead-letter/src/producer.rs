//! The dead-letter producer of a shard. Topics see it as one session.

use crate::budget::Budget;
use crate::lane::{Lane, LaneKey, Output, Transfer, lane_of};
use hulse_events::{DeadLetterRequest, DeadLetterResponse, SessionEvent, ToTopic, TopicCommand};
use hulse_model::{Now, ShardId, TopicName};
use std::collections::BTreeMap;

/// An input to the dead-letter producer.
#[derive(Debug)]
pub enum DeadLetterInput {
    /// A topic of this shard wants an entry dead-lettered.
    Request(TopicName, DeadLetterRequest),
    /// A topic of this shard is closing: cancel its unsent transfers.
    Cancel(TopicName),
    /// An event from a topic or a schema registry.
    Event(SessionEvent),
}

/// An output of the dead-letter producer.
#[derive(Debug)]
pub enum DeadLetterEffect {
    /// Send this command to the topic's shard.
    Command(ToTopic),
    /// Report the outcome to the source topic.
    Response(TopicName, DeadLetterResponse),
}

/// Runs the dead-letter transfers of a shard.
#[derive(Debug)]
pub struct DeadLetterProducer {
    shard: ShardId,
    /// The lanes that have work, by number.
    lanes: BTreeMap<u64, Lane>,
    numbers: BTreeMap<LaneKey, u64>,
    last_number: u64,
    budget: Budget,
}

impl DeadLetterProducer {
    /// Creates the dead-letter producer of `shard`.
    #[must_use]
    pub fn new(shard: ShardId) -> DeadLetterProducer {
        DeadLetterProducer {
            shard,
            lanes: BTreeMap::new(),
            numbers: BTreeMap::new(),
            last_number: 0,
            budget: Budget::default(),
        }
    }

    /// Lanes, transfers and their bytes. For leak checks: must be 0 when idle.
    #[must_use]
    pub fn leftover_state(&self) -> usize {
        self.lanes.len() + self.numbers.len() + self.budget.leftover_state()
    }

    /// Handles one input and appends the resulting effects in order.
    pub fn handle(
        &mut self,
        now: Now,
        input: DeadLetterInput,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let mut out = Output {
            now: now.wall,
            shard: self.shard,
            budget: &mut self.budget,
            effects,
        };
        let affected = match input {
            DeadLetterInput::Request(source, request) => {
                let key = LaneKey::of(&source, &request);
                let number = *self.numbers.entry(key.clone()).or_insert_with(|| {
                    self.last_number += 1;
                    self.last_number
                });
                let lane = self.lanes.entry(number);
                let lane = lane.or_insert_with(|| Lane::new(number, key));
                lane.add(Transfer::new(source, request), &mut out);
                number..=number
            }
            DeadLetterInput::Cancel(source) => {
                for lane in self.lanes.values_mut() {
                    if *lane.key().source() == source {
                        lane.cancel(&mut out);
                    }
                }
                0..=u64::MAX
            }
            DeadLetterInput::Event(SessionEvent::CheckLiveness { topic, token }) => {
                return out.command(&topic, TopicCommand::ConnectionAlive { token });
            }
            DeadLetterInput::Event(event) => {
                let Some(number) = lane_of(&event) else {
                    return;
                };
                if let Some(lane) = self.lanes.get_mut(&number) {
                    lane.handle_event(event, &mut out);
                }
                number..=number
            }
        };
        let finished = self
            .lanes
            .extract_if(affected, |_, lane| !lane.drive(&mut out));
        for (_, lane) in finished {
            self.numbers.remove(lane.key());
        }
    }
}

#[cfg(test)]
mod tests;
