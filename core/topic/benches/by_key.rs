//! Compares Key_Shared with Shared: thread CPU time per message from publish to ack, with 50
//! consumers, 100 000 keys and an in-memory log. Run `cargo bench -p hulse-topic` on Linux.

use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Delivery, Publish, SessionEvent, SubscriptionType,
    TopicCommand,
};
use hulse_model::{Instant, Now, SessionId, TopicName, WallTime};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_topic::{ProducerNameGenerator, Topic, TopicEffect, TopicInput, TopicSettings};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

#[path = "../src/tests/log.rs"]
#[allow(dead_code, reason = "the benchmark uses only part of the test helper")]
mod log;

const CONSUMERS: u64 = 50;
const KEYS: usize = 100_000;
const MESSAGES: usize = 400_000;
/// Messages published before each dispatch, like a shard's queue under load.
const PUBLISH_BURST: usize = 200;
const ROUNDS: usize = 7;

/// The client default.
const RECEIVER_QUEUE_SIZE: u32 = 1000;
/// Clients group acks for 100 ms, which gives this many at 1000 messages per second per consumer.
const ACK_GROUP_SIZE: usize = 100;

#[derive(Default)]
struct Client {
    used: u32,
    to_ack: Vec<AckId>,
}

struct Bench {
    topic: Topic,
    log: log::MemoryLog,
    inbox: VecDeque<TopicInput>,
    clients: Vec<Client>,
    delivered: usize,
}

impl Bench {
    fn new(kind: SubscriptionType) -> Bench {
        let name = TopicName::parse("persistent://public/default/t").expect("a name");
        let names = Arc::new(ProducerNameGenerator::new("standalone", 0, 1));
        let mut bench = Bench {
            topic: Topic::new(name, Arc::new(TopicSettings::default()), names),
            log: log::MemoryLog::new(),
            inbox: VecDeque::new(),
            clients: (0..=CONSUMERS).map(|_| Client::default()).collect(),
            delivered: 0,
        };
        bench.send(0, TopicCommand::AddProducer(Box::new(producer())));
        bench.run();
        for session in 1..=CONSUMERS {
            bench.send(
                session,
                TopicCommand::AddConsumer(Box::new(consumer(session, kind))),
            );
            bench.run();
            let (consumer_id, permits) = (1, RECEIVER_QUEUE_SIZE);
            bench.send(
                session,
                TopicCommand::Flow {
                    consumer_id,
                    permits,
                },
            );
        }
        bench.run();
        bench
    }

    fn send(&mut self, session: u64, command: TopicCommand) {
        let session = SessionId(session);
        self.inbox
            .push_back(TopicInput::Command { session, command });
    }

    fn run(&mut self) {
        let now = Now {
            instant: Instant(1),
            wall: WallTime(1),
        };
        let mut effects = Vec::new();
        loop {
            while let Some(input) = self.inbox.pop_front() {
                self.topic.handle(now, input, &mut effects);
            }
            if effects.is_empty() && self.log.requests.is_empty() {
                return;
            }
            for effect in effects.drain(..) {
                match effect {
                    TopicEffect::Log(request) => self.log.requests.push_back(request),
                    TopicEffect::Event(to) => {
                        if let SessionEvent::Deliver { deliveries, .. } = to.event {
                            self.delivered += deliveries.len();
                            if let Some(client) = self.clients.get_mut(to.session.0 as usize) {
                                client.on_deliveries(to.session, &deliveries, &mut self.inbox);
                            }
                        }
                    }
                    _ => {}
                }
            }
            while !self.log.requests.is_empty() {
                self.inbox.extend(self.log.complete(0).map(TopicInput::Log));
            }
        }
    }
}

impl Client {
    /// Simulates a connection and its client: writes immediately, groups acks, and sends permits
    /// when half of the receiver queue is used.
    fn on_deliveries(
        &mut self,
        session: SessionId,
        deliveries: &[Delivery],
        inbox: &mut VecDeque<TopicInput>,
    ) {
        let mut send = |command| inbox.push_back(TopicInput::Command { session, command });
        let consumer_id = 1;
        let bytes = deliveries.iter().map(|one| one.entry.len() as u64).sum();
        send(TopicCommand::Written { consumer_id, bytes });
        self.used += deliveries.len() as u32;
        self.to_ack.extend(deliveries.iter().map(|one| AckId {
            position: one.position,
            remaining: None,
        }));
        if self.to_ack.len() >= ACK_GROUP_SIZE {
            send(TopicCommand::Ack {
                consumer_id,
                request_id: None,
                kind: AckKind::Individual,
                ids: std::mem::take(&mut self.to_ack),
            });
        }
        if self.used >= RECEIVER_QUEUE_SIZE / 2 {
            let permits = std::mem::take(&mut self.used);
            send(TopicCommand::Flow {
                consumer_id,
                permits,
            });
        }
    }
}

fn producer() -> AddProducer {
    AddProducer {
        name: Some("p".to_owned()),
        user_provided_name: true,
        ..AddProducer::with_defaults(1)
    }
}

fn consumer(number: u64, kind: SubscriptionType) -> AddConsumer {
    AddConsumer {
        name: format!("c{number}"),
        ..AddConsumer::with_defaults(1, "sub", kind)
    }
}

fn entries() -> Vec<Bytes> {
    let entry = |number: usize| {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(number as u64),
            publish_time: Some(1),
            partition_key: Some(format!("key-{}", number.wrapping_mul(7919) % KEYS)),
            ..MessageMetadata::default()
        };
        encode_entry(&metadata, &[7; 100])
    };
    (0..MESSAGES).map(entry).collect()
}

/// CPU time of this thread according to the scheduler.
fn cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = stat.split_whitespace().next().map(str::parse);
    Duration::from_nanos(nanos.expect("a number").expect("a number"))
}

/// Nanoseconds per message.
fn measure(kind: SubscriptionType, entries: &[Bytes]) -> f64 {
    let mut bench = Bench::new(kind);
    let start = cpu_time();
    for (number, entry) in entries.iter().enumerate() {
        let publish = Publish {
            is_chunk: false,
            producer_id: 1,
            sequence_id: number as u64,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            transaction: None,
            entry: entry.clone(),
        };
        bench.send(0, TopicCommand::Publish(publish));
        if (number + 1) % PUBLISH_BURST == 0 {
            bench.run();
        }
    }
    bench.run();
    let elapsed = cpu_time().saturating_sub(start);
    assert_eq!(
        bench.delivered,
        entries.len(),
        "messages that were delivered"
    );
    elapsed.as_nanos() as f64 / entries.len() as f64
}

fn main() {
    let entries = entries();
    let (mut shared, mut key_shared) = (Vec::new(), Vec::new());
    // Alternate the runs so that background load affects both equally.
    for _ in 0..ROUNDS {
        shared.push(measure(SubscriptionType::Shared, &entries));
        key_shared.push(measure(SubscriptionType::KeyShared, &entries));
    }
    let median = |samples: &mut Vec<f64>| {
        samples.sort_by(f64::total_cmp);
        samples.get(ROUNDS / 2).copied().unwrap_or_default()
    };
    let (shared, key_shared) = (median(&mut shared), median(&mut key_shared));
    println!(
        "Shared {shared:.0} ns a message, Key_Shared {key_shared:.0} ns: {:.2} times",
        key_shared / shared
    );
}
