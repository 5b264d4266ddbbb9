//! Finds the topic of a command, for the rule option `topic`.

use hulse_model::TopicName;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum producers, and consumers, remembered per connection. Beyond it the lowest id is
/// forgotten, which is the oldest because clients count upwards.
const IDS_MAX: usize = 100_000;

/// The commands whose topic is known.
pub const COMMANDS: &[Type] = &[
    Type::PartitionedMetadata,
    Type::Lookup,
    Type::Producer,
    Type::Send,
    Type::SendReceipt,
    Type::CloseProducer,
    Type::Subscribe,
    Type::Flow,
    Type::Message,
    Type::Ack,
    Type::RedeliverUnacknowledgedMessages,
    Type::Seek,
    Type::GetLastMessageId,
    Type::Unsubscribe,
    Type::CloseConsumer,
];

/// The topics of one connection's producers and consumers.
#[derive(Default)]
pub struct Topics {
    producers: BTreeMap<u64, Arc<str>>,
    consumers: BTreeMap<u64, Arc<str>>,
}

impl Topics {
    /// Returns the full name of the command's topic. Must see every PRODUCER and SUBSCRIBE.
    pub fn observe(&mut self, command: &Cmd) -> Option<Arc<str>> {
        let known = match command {
            Cmd::PartitionMetadata(it) => return full_name(it.topic()),
            Cmd::LookupTopic(it) => return full_name(it.topic()),
            Cmd::Producer(it) => return insert(&mut self.producers, it.producer_id(), it.topic()),
            Cmd::Subscribe(it) => return insert(&mut self.consumers, it.consumer_id(), it.topic()),
            Cmd::Send(it) => self.producers.get(&it.producer_id()),
            Cmd::SendReceipt(it) => self.producers.get(&it.producer_id()),
            Cmd::CloseProducer(it) => self.producers.get(&it.producer_id()),
            Cmd::Flow(it) => self.consumers.get(&it.consumer_id()),
            Cmd::Message(it) => self.consumers.get(&it.consumer_id()),
            Cmd::Ack(it) => self.consumers.get(&it.consumer_id()),
            Cmd::RedeliverUnacknowledgedMessages(it) => self.consumers.get(&it.consumer_id()),
            Cmd::Seek(it) => self.consumers.get(&it.consumer_id()),
            Cmd::GetLastMessageId(it) => self.consumers.get(&it.consumer_id()),
            Cmd::Unsubscribe(it) => self.consumers.get(&it.consumer_id()),
            Cmd::CloseConsumer(it) => self.consumers.get(&it.consumer_id()),
            _ => None,
        };
        known.cloned()
    }
}

fn full_name(topic: &str) -> Option<Arc<str>> {
    Some(TopicName::parse(topic).ok()?.to_string().into())
}

fn insert(topics: &mut BTreeMap<u64, Arc<str>>, id: u64, topic: &str) -> Option<Arc<str>> {
    let topic = full_name(topic)?;
    if topics.len() >= IDS_MAX {
        topics.pop_first();
    }
    topics.insert(id, Arc::clone(&topic));
    Some(topic)
}
