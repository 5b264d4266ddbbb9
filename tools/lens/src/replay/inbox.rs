//! Holds the broker's frames until the recording expects them.
//!
//! A reply is found by its request, and a notification by its type and addressee. A delivery is
//! found by its subscription and its content, because which consumer gets it depends on timing.

use super::Moment;
use crate::analysis::requests::{Key, Role, role};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::Endpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

/// Maximum number of frames that the recording has not expected yet.
const ARRIVALS_MAX: usize = 100_000;

/// Maximum number of matched deliveries that are remembered.
const DELIVERED_MAX: usize = 1_000_000;

/// A frame this close to the end of its connection may have been in flight in the recording.
const IN_FLIGHT_MILLIS: u64 = 1000;

/// A hash of the producer's bytes of an entry.
pub type Content = u64;

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub fn content_of(frame: &Frame) -> Content {
    let entry = frame.payload.as_deref().unwrap_or_default();
    let Ok(headers) = EntryHeaders::parse(entry) else {
        return hash(entry);
    };
    match MessageMetadata::decode(headers.metadata) {
        Ok(mut metadata) if metadata.uuid.is_some() || !metadata.encryption_keys.is_empty() => {
            // Hulse sets these two when it delivers such an entry to some libraries.
            metadata.uuid = None;
            metadata.uncompressed_size = None;
            hash((metadata.encode_to_vec(), headers.payload))
        }
        _ => hash(headers.covered),
    }
}

/// What a recorded frame and its counterpart have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    Reply(u32, Key),
    /// The connection, the command's type, and a producer or consumer id.
    Notification(u32, i32, u64),
    /// A hash of topic and subscription, and the entry.
    Delivery(u64, Content),
}

impl Slot {
    /// The slot that stands for all of a subscription or a producer.
    fn stream(self) -> Option<Slot> {
        match self {
            Slot::Delivery(subscription, _) => Some(Slot::Delivery(subscription, 0)),
            Slot::Reply(connection, Key::Send(producer, _)) => {
                Some(Slot::Reply(connection, Key::Send(producer, 0)))
            }
            _ => None,
        }
    }
}

pub struct Arrival {
    pub connection: u32,
    pub command: BaseCommand,
    /// The last line played before it arrived.
    pub moment: Moment,
}

#[derive(Default)]
pub struct Inbox {
    /// By slot and order of arrival.
    arrivals: BTreeMap<(Slot, u64), Arrival>,
    count: u64,
    /// The subscription of each connection's consumer id.
    consumers: BTreeMap<(u32, u64), u64>,
    delivered: BTreeSet<Slot>,
    /// Streams that have sent nothing since they missed a frame, and are not waited for.
    silent: BTreeSet<Slot>,
    /// The replies to requests that were not sent.
    withheld: BTreeSet<Slot>,
}

impl Inbox {
    pub fn sent(&mut self, connection: u32, command: &BaseCommand) {
        if let Some(Cmd::Subscribe(subscribe)) = &command.cmd {
            let subscription = hash((subscribe.topic(), subscribe.subscription()));
            self.consumers
                .insert((connection, subscribe.consumer_id()), subscription);
        }
    }

    pub fn withhold(&mut self, connection: u32, command: &BaseCommand) {
        if let Some(Role::Request(key)) = role(Endpoint::Client, command) {
            self.withheld.insert(Slot::Reply(connection, key));
        }
    }

    pub fn take_withheld(&mut self, slot: &Slot) -> bool {
        self.withheld.remove(slot)
    }

    pub fn slot(&self, connection: u32, frame: &Frame) -> Slot {
        self.slot_of(connection, &frame.command, content_of(frame))
    }

    fn slot_of(&self, connection: u32, command: &BaseCommand, content: Content) -> Slot {
        if let Some(Role::Reply(key)) = role(Endpoint::Broker, command) {
            return Slot::Reply(connection, key);
        }
        let addressee = match &command.cmd {
            Some(Cmd::Message(message)) => {
                let subscription = self.consumers.get(&(connection, message.consumer_id()));
                return Slot::Delivery(subscription.copied().unwrap_or_default(), content);
            }
            Some(Cmd::CloseProducer(close)) => close.producer_id(),
            Some(Cmd::CloseConsumer(close)) => close.consumer_id(),
            Some(Cmd::ActiveConsumerChange(change)) => change.consumer_id(),
            Some(Cmd::ReachedEndOfTopic(end)) => end.consumer_id(),
            Some(Cmd::TopicMigrated(migrated)) => migrated.resource_id(),
            Some(Cmd::WatchTopicUpdate(update)) => update.watcher_id(),
            _ => 0,
        };
        Slot::Notification(connection, command.r#type, addressee)
    }

    pub fn put(
        &mut self,
        connection: u32,
        command: BaseCommand,
        content: Content,
        moment: Moment,
    ) -> io::Result<()> {
        if self.arrivals.len() == ARRIVALS_MAX {
            let text = format!(
                "the broker sent more than {ARRIVALS_MAX} frames that are not in the recording"
            );
            return Err(io::Error::other(text));
        }
        let slot = self.slot_of(connection, &command, content);
        self.count += 1;
        self.arrivals.insert(
            (slot, self.count),
            Arrival {
                connection,
                command,
                moment,
            },
        );
        Ok(())
    }

    pub fn take(&mut self, slot: &Slot) -> Option<BaseCommand> {
        let (_, arrival) = self
            .arrivals
            .extract_if((*slot, 0)..=(*slot, u64::MAX), |_, _| true)
            .next()?;
        if let Some(stream) = slot.stream() {
            self.silent.remove(&stream);
        }
        if matches!(slot, Slot::Delivery(..)) && self.delivered.len() < DELIVERED_MAX {
            self.delivered.insert(*slot);
        }
        Some(arrival.command)
    }

    pub fn missed(&mut self, slot: &Slot) {
        self.silent.extend(slot.stream());
    }

    pub fn is_silent(&self, slot: &Slot) -> bool {
        slot.stream()
            .is_some_and(|stream| self.silent.contains(&stream))
    }

    /// Returns the unexpected frames of a connection, except deliveries: the recording may still
    /// expect those on another connection.
    pub fn close(&mut self, connection: u32, now: Moment) -> Vec<Arrival> {
        let consumers = (connection, 0)..=(connection, u64::MAX);
        self.consumers
            .extract_if(consumers, |_, _| true)
            .for_each(drop);
        let others = ..(Slot::Delivery(0, 0), 0);
        let left = self
            .arrivals
            .extract_if(others, |_, arrival| arrival.connection == connection);
        in_order(left.filter(|((slot, _), arrival)| {
            let age = now.at_millis.saturating_sub(arrival.moment.at_millis);
            let is_error = matches!(arrival.command.cmd, Some(Cmd::Error(_) | Cmd::SendError(_)));
            age >= IN_FLIGHT_MILLIS || is_error || !matches!(slot, Slot::Reply(..))
        }))
    }

    /// Returns the deliveries of entries that the recording does not deliver. How often an entry
    /// is redelivered depends on which consumer had it.
    pub fn finish(&mut self) -> Vec<Arrival> {
        let left = std::mem::take(&mut self.arrivals).into_iter();
        in_order(left.filter(|((slot, _), _)| !self.delivered.contains(slot)))
    }
}

fn in_order(arrivals: impl Iterator<Item = ((Slot, u64), Arrival)>) -> Vec<Arrival> {
    let by_count: BTreeMap<u64, Arrival> = arrivals
        .map(|((_, count), arrival)| (count, arrival))
        .collect();
    by_count.into_values().collect()
}
