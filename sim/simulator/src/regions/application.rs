//! The clients of the replicated topic, and the invariants that they check. They send topic
//! commands directly, without connections.
//!
//! Each region has a producer of numbered messages, and a reader that checks the region's log: it
//! must hold every origin's messages in order, and each once if they are deduplicated. One consumer
//! of a replicated subscription acknowledges out of order and moves between the regions. No
//! region's copy of its subscription may pass a message that it has not acknowledged.

use crate::broker::SimBroker;
use crate::counts::Counts;
use crate::violation::Violation;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Delivery, Publish, SessionEvent, SubscriptionType,
    ToTopic, TopicCommand,
};
use hulse_io::Rng;
use hulse_model::{Now, Position, SessionId, TopicName};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::{BTreeSet, VecDeque};

const FIRST_SESSION: u64 = 1 << 58;

/// The ids within a session.
const PRODUCER: u64 = 1;
const READER: u64 = 2;
const CONSUMER: u64 = 3;

const SUBSCRIPTION: &str = "replicated";

const UNCONFIRMED_MAX: u64 = 8;

/// The origin and number of a message.
type MessageKey = (usize, u64);

/// Whether a session belongs to this application.
pub(crate) fn is_application_session(session: SessionId) -> bool {
    (FIRST_SESSION..FIRST_SESSION << 1).contains(&session.0)
}

pub(super) struct Application {
    topic: TopicName,
    deduplicates: bool,
    is_publishing: bool,
    last_session: u64,
    sites: Vec<Site>,
    consumer_region: usize,
    acked: BTreeSet<MessageKey>,
}

/// The application in one region.
#[derive(Debug, Default)]
struct Site {
    connection: Option<Connection>,
    /// The messages before this number have been sent at least once.
    published: u64,
    confirmed: u64,
    published_at_last_fault: u64,
    /// By origin: the number that the reader expects next.
    expected: Vec<u64>,
    read_to: Option<Position>,
    /// The messages that the reader has seen and the replicated subscription has not passed.
    ahead: VecDeque<(Position, MessageKey)>,
    subscriptions: usize,
}

/// What ends with a session.
#[derive(Debug)]
struct Connection {
    session: SessionId,
    has_consumer: bool,
    /// The next message to send, once the producer is ready.
    next: Option<u64>,
    unacked: Vec<(Position, MessageKey)>,
}

impl Application {
    pub fn new(regions: usize, deduplicates: bool) -> Application {
        let site = |_| Site {
            expected: vec![0; regions],
            ..Site::default()
        };
        Application {
            topic: TopicName::parse("replicated").expect("a valid name"),
            deduplicates,
            is_publishing: false,
            last_session: FIRST_SESSION,
            sites: (0..regions).map(site).collect(),
            consumer_region: 0,
            acked: BTreeSet::new(),
        }
    }

    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub fn set_publishing(&mut self, is_publishing: bool) {
        self.is_publishing = is_publishing;
    }

    /// Publishes one more message, in the consumer's region.
    pub fn publish_one(&mut self) {
        self.sites[self.consumer_region].published += 1;
    }

    pub fn move_consumer(&mut self, region: usize) {
        self.consumer_region = region;
    }

    pub fn on_broker_exit(&mut self, region: usize) {
        self.sites[region].connection = None;
    }

    pub fn on_fault(&mut self) {
        for site in &mut self.sites {
            site.published_at_last_fault = site.published;
        }
    }

    /// Whether every region has the reader's subscription and the replicated one.
    pub fn is_subscribed(&self) -> bool {
        self.sites.iter().all(|site| site.subscriptions == 2)
    }

    /// Whether every region has messages that every origin published after the last fault.
    pub fn is_replicated_since_fault(&self) -> bool {
        let is_recent = |(next, origin): (&u64, &Site)| *next > origin.published_at_last_fault;
        (self.sites.iter()).all(|site| site.expected.iter().zip(&self.sites).all(is_recent))
    }

    /// Whether every region has all messages.
    pub fn is_replicated(&self) -> bool {
        let published: Vec<u64> = self.sites.iter().map(|site| site.published).collect();
        (self.sites.iter())
            .all(|site| site.confirmed == site.published && site.expected == published)
    }

    /// Whether the replicated subscription has passed all messages in every region.
    pub fn is_consumed(&self) -> bool {
        self.is_replicated() && self.sites.iter().all(|site| site.ahead.is_empty())
    }

    /// Numbers of confirmed and of acknowledged messages.
    pub fn totals(&self) -> (u64, u64) {
        let confirmed = self.sites.iter().map(|site| site.confirmed).sum();
        (confirmed, self.acked.len() as u64)
    }

    pub fn report<'a>(&self, brokers: impl Iterator<Item = Option<&'a SimBroker>>) -> String {
        let lines = self.sites.iter().zip(brokers).map(|(site, broker)| {
            let topic = broker.and_then(|broker| broker.topic(&self.topic));
            format!("{site:?}\n{:?}\n", topic.map(hulse_topic::Topic::stats))
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Handles the events of one region, and publishes and acknowledges there.
    pub fn step(
        &mut self,
        region: usize,
        broker: &mut SimBroker,
        now: Now,
        rng: &mut dyn Rng,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let mut commands = Vec::new();
        let existing = self.sites[region].connection.take();
        let mut connection = existing.unwrap_or_else(|| self.connect(region, &mut commands));
        let session = connection.session;
        let mut is_open = connection.has_consumer == (region == self.consumer_region);
        for event in broker.with_sessions(|sessions| sessions.take_events(session)) {
            is_open &= self.handle_event(region, &mut connection, event, &mut commands, counts)?;
        }
        if is_open {
            self.publish(region, &mut connection, now, rng, &mut commands);
            self.acknowledge(&mut connection, rng, &mut commands);
            self.sites[region].connection = Some(connection);
        } else {
            commands.push(TopicCommand::SessionClosed);
        }
        for command in commands {
            broker.send_to_topic(ToTopic {
                topic: self.topic.clone(),
                session,
                command,
            });
        }
        self.check_subscription(region, broker, counts)
    }

    fn connect(&mut self, region: usize, commands: &mut Vec<TopicCommand>) -> Connection {
        self.last_session += 1;
        let producer = AddProducer {
            // The regions' producers have the same name, and must not be taken for each other.
            name: Some("application".to_owned()),
            ..AddProducer::with_defaults(PRODUCER)
        };
        let reader = AddConsumer::with_defaults(READER, "reader", SubscriptionType::Exclusive);
        commands.push(TopicCommand::AddProducer(Box::new(producer)));
        commands.push(TopicCommand::AddConsumer(Box::new(reader)));
        let has_consumer = region == self.consumer_region;
        if has_consumer {
            commands.push(TopicCommand::AddConsumer(Box::new(AddConsumer {
                is_replicated: true,
                ..AddConsumer::with_defaults(CONSUMER, SUBSCRIPTION, SubscriptionType::Shared)
            })));
        }
        Connection {
            session: SessionId(self.last_session),
            has_consumer,
            next: None,
            unacked: Vec::new(),
        }
    }

    /// Returns false if the session must be replaced.
    fn handle_event(
        &mut self,
        region: usize,
        connection: &mut Connection,
        event: SessionEvent,
        commands: &mut Vec<TopicCommand>,
        counts: &mut Counts,
    ) -> Result<bool, Violation> {
        let site = &mut self.sites[region];
        match event {
            SessionEvent::ProducerReady { .. } => connection.next = Some(site.confirmed),
            SessionEvent::Stored { sequence_id, .. } => site.confirmed = sequence_id + 1,
            SessionEvent::Subscribed { consumer_id, .. } => commands.push(TopicCommand::Flow {
                consumer_id,
                permits: 1_000_000,
            }),
            SessionEvent::Deliver {
                consumer_id,
                deliveries,
            } => {
                let bytes = deliveries.iter().map(|it| it.entry.len() as u64).sum();
                commands.push(TopicCommand::Written { consumer_id, bytes });
                for delivery in &deliveries {
                    let key = parse(delivery)?;
                    if consumer_id == CONSUMER {
                        connection.unacked.push((delivery.position, key));
                    } else {
                        self.check_log(region, delivery.position, key, counts)?;
                        commands.push(ack(READER, delivery.position));
                    }
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn publish(
        &mut self,
        region: usize,
        connection: &mut Connection,
        now: Now,
        rng: &mut dyn Rng,
        commands: &mut Vec<TopicCommand>,
    ) {
        let (site, Some(next)) = (&mut self.sites[region], &mut connection.next) else {
            return;
        };
        if self.is_publishing {
            site.published = (site.published + rng.below(2)).min(site.confirmed + UNCONFIRMED_MAX);
        }
        for sequence_id in std::mem::replace(next, site.published)..site.published {
            let metadata = MessageMetadata {
                producer_name: Some("application".to_owned()),
                sequence_id: Some(sequence_id),
                publish_time: Some(now.wall.0),
                ..MessageMetadata::default()
            };
            commands.push(TopicCommand::Publish(Publish {
                producer_id: PRODUCER,
                sequence_id,
                highest_sequence_id: None,
                messages: 1,
                deliver_at_ms: None,
                transaction: None,
                entry: encode_entry(&metadata, format!("{region}:{sequence_id}").as_bytes()),
            }));
        }
    }

    fn acknowledge(
        &mut self,
        connection: &mut Connection,
        rng: &mut dyn Rng,
        commands: &mut Vec<TopicCommand>,
    ) {
        for (position, key) in connection.unacked.extract_if(.., |_| rng.chance(1, 3)) {
            self.acked.insert(key);
            commands.push(ack(CONSUMER, position));
        }
    }

    /// Checks the next message in a region's log.
    fn check_log(
        &mut self,
        region: usize,
        position: Position,
        (origin, number): MessageKey,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let site = &mut self.sites[region];
        if site.read_to >= Some(position) {
            return Ok(());
        }
        site.read_to = Some(position);
        site.ahead.push_back((position, (origin, number)));
        let expected = &mut site.expected[origin];
        if number == *expected {
            *expected += 1;
            counts.add_many("messages replicated", u64::from(origin != region));
        } else if number < *expected && !self.deduplicates {
            counts.add("messages stored again without deduplication");
        } else {
            let text = format!(
                "region {region} has message {number} of region {origin} at {position}, expected \
                 {expected}"
            );
            return Err(Violation::new("replicated once and in order", text));
        }
        Ok(())
    }

    fn check_subscription(
        &mut self,
        region: usize,
        broker: &SimBroker,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let stats = broker.topic(&self.topic).map(hulse_topic::Topic::stats);
        let all = stats.filter(|stats| stats.is_open).into_iter();
        let all = all.flat_map(|stats| stats.subscriptions);
        let own: Vec<_> = all.filter(|it| !it.name.starts_with("pulsar.")).collect();
        let site = &mut self.sites[region];
        site.subscriptions = own.iter().filter(|it| it.cursor_saves > 0).count();
        let Some(found) = own.iter().find(|it| it.name == SUBSCRIPTION) else {
            return Ok(());
        };
        while let Some((position, key)) = site.ahead.pop_front_if(|it| it.0 <= found.mark_delete) {
            if !self.acked.contains(&key) {
                let text = format!(
                    "the subscription in region {region} has passed message {key:?} at {position}, \
                     which no consumer has acknowledged"
                );
                return Err(Violation::new("a failover skips no message", text));
            }
            let is_remote = region != self.consumer_region;
            counts.add_many("messages acknowledged by another region", is_remote.into());
        }
        Ok(())
    }
}

fn parse(delivery: &Delivery) -> Result<MessageKey, Violation> {
    let key = || {
        let payload = EntryHeaders::parse(&delivery.entry).ok()?.payload;
        let (origin, number) = std::str::from_utf8(payload).ok()?.split_once(':')?;
        Some((origin.parse().ok()?, number.parse().ok()?))
    };
    let text = || format!("entry {} is a marker, or was changed", delivery.position);
    key().ok_or_else(|| Violation::new("only messages are delivered", text()))
}

fn ack(consumer_id: u64, position: Position) -> TopicCommand {
    let remaining = None;
    TopicCommand::Ack {
        consumer_id,
        request_id: None,
        kind: AckKind::Individual,
        ids: vec![AckId {
            position,
            remaining,
        }],
    }
}
