//! The dead-letter producer of a shard. Topics see it as one session.

use crate::entry::{is_wanted, memory_estimate};
use crate::target::{Output, Target, Transfer, target_of};
use bytes::Bytes;
use hulse_events::{
    DeadLetterError, DeadLetterRequest, DeadLetterResponse, SessionEvent, ToTopic, TopicCommand,
};
use hulse_model::{Now, ShardId, TopicName};
use std::collections::BTreeMap;

/// Maximum concurrent transfers. Further requests get `Busy`.
const TRANSFERS_MAX: usize = 1000;

/// Memory limit for all transfers of a shard, in bytes.
pub const BYTES_MAX: usize = 64 * 1024 * 1024;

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
    /// The targets that have work, by number.
    targets: BTreeMap<u64, Target>,
    last_target: u64,
    /// The number of transfers, and their bytes.
    load: (usize, usize),
}

impl DeadLetterProducer {
    /// Creates the dead-letter producer of `shard`.
    #[must_use]
    pub fn new(shard: ShardId) -> DeadLetterProducer {
        DeadLetterProducer {
            shard,
            targets: BTreeMap::new(),
            last_target: 0,
            load: (0, 0),
        }
    }

    /// Targets, transfers and their bytes. For leak checks: must be 0 when idle.
    #[must_use]
    pub fn leftover_state(&self) -> usize {
        self.targets.len() + self.load.0 + self.load.1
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
            load: &mut self.load,
            effects,
        };
        let affected = match input {
            DeadLetterInput::Request(source, mut request) => {
                let bytes = memory_estimate(&request, &source);
                let is_full =
                    out.load.0 >= TRANSFERS_MAX || out.load.0 > 0 && out.load.1 + bytes > BYTES_MAX;
                // Copy the entry so that it does not keep its whole read buffer alive.
                request.entry.body = Bytes::copy_from_slice(&request.entry.body);
                *out.load = (out.load.0 + 1, out.load.1 + bytes);
                let transfer = Transfer {
                    source,
                    request,
                    bytes,
                };
                if !is_wanted(&transfer.request, &transfer.source) {
                    return out.respond(transfer, Ok(0));
                }
                let known = self
                    .targets
                    .iter()
                    .find(|(_, target)| target.serves(&transfer.request));
                let number = known.map_or(self.last_target + 1, |it| *it.0);
                self.last_target = self.last_target.max(number);
                let target = self
                    .targets
                    .entry(number)
                    .or_insert_with(|| Target::new(number, &transfer.request));
                if let Err(transfer) = target.add(transfer, is_full, &mut out) {
                    out.respond(*transfer, Err(DeadLetterError::Busy));
                }
                number..=number
            }
            DeadLetterInput::Cancel(source) => {
                self.targets
                    .values_mut()
                    .for_each(|target| target.cancel(&source, &mut out));
                0..=u64::MAX
            }
            DeadLetterInput::Event(SessionEvent::CheckLiveness { topic, token }) => {
                return out.command(&topic, TopicCommand::ConnectionAlive { token });
            }
            DeadLetterInput::Event(event) => {
                let Some((number, target)) =
                    target_of(&event).and_then(|it| Some((it, self.targets.get_mut(&it)?)))
                else {
                    return;
                };
                target.handle_event(event, &mut out);
                number..=number
            }
        };
        self.targets
            .extract_if(affected, |_, target| !target.drive(&mut out))
            .for_each(drop);
    }
}

#[cfg(test)]
mod tests;
