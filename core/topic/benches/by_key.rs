//! What Key_Shared costs beside Shared: 50 consumers, 100 000 keys, processor time of this thread per message, from
//! publishing to acknowledging, with the log in memory. `cargo bench -p topic`, on Linux.

use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Delivery, Publish, SessionLetter, SubscriptionType,
    TopicLetter,
};
use hulse_model::{Moment, Now, SessionId, TopicName, WallTime};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_topic::{NameSource, Topic, TopicEffect, TopicInput, TopicSettings};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

#[path = "../src/tests/log.rs"]
#[allow(dead_code, reason = "the tests ask more of it")]
mod log;

const CONSUMERS: u64 = 50;
const KEYS: usize = 100_000;
const MESSAGES: usize = 400_000;
/// Published before anything is delivered: what a shard finds in its queue under load.
const AT_ONCE: usize = 200;
const ROUNDS: usize = 7;

/// A consumer's receiver queue: what clients have if nobody says otherwise.
const QUEUE: u32 = 1000;
/// Clients gather acks for 100 ms: at 1000 messages a second for each, so many.
const ACKED_AT_ONCE: usize = 100;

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
        let names = Arc::new(NameSource::new("standalone", 0, 1));
        let mut bench = Bench {
            topic: Topic::new(name, Arc::new(TopicSettings::default()), names),
            log: log::MemoryLog::new(),
            inbox: VecDeque::new(),
            clients: (0..=CONSUMERS).map(|_| Client::default()).collect(),
            delivered: 0,
        };
        bench.tell(0, TopicLetter::AddProducer(Box::new(producer())));
        bench.run();
        for session in 1..=CONSUMERS {
            bench.tell(
                session,
                TopicLetter::AddConsumer(Box::new(consumer(session, kind))),
            );
            bench.run();
            let (consumer_id, permits) = (1, QUEUE);
            bench.tell(
                session,
                TopicLetter::Flow {
                    consumer_id,
                    permits,
                },
            );
        }
        bench.run();
        bench
    }

    fn tell(&mut self, session: u64, letter: TopicLetter) {
        let session = SessionId(session);
        self.inbox.push_back(TopicInput::Letter { session, letter });
    }

    fn run(&mut self) {
        let now = Now {
            moment: Moment(1),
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
                    TopicEffect::Letter(to) => {
                        if let SessionLetter::Deliver { deliveries, .. } = to.letter {
                            self.delivered += deliveries.len();
                            if let Some(client) = self.clients.get_mut(to.session.0 as usize) {
                                client.take(to.session, &deliveries, &mut self.inbox);
                            }
                        }
                    }
                    _ => {}
                }
            }
            while !self.log.requests.is_empty() {
                self.inbox.extend(self.log.answer(0).map(TopicInput::Log));
            }
        }
    }
}

impl Client {
    /// What a connection and a client say when they got something: it is written at once, acknowledged in groups, and as
    /// much more may come when half of the queue is used up.
    fn take(
        &mut self,
        session: SessionId,
        deliveries: &[Delivery],
        inbox: &mut VecDeque<TopicInput>,
    ) {
        let mut say = |letter| inbox.push_back(TopicInput::Letter { session, letter });
        let consumer_id = 1;
        let bytes = deliveries.iter().map(|one| one.entry.len() as u64).sum();
        say(TopicLetter::Written { consumer_id, bytes });
        self.used += deliveries.len() as u32;
        self.to_ack.extend(deliveries.iter().map(|one| AckId {
            position: one.position,
            remaining: None,
        }));
        if self.to_ack.len() >= ACKED_AT_ONCE {
            say(TopicLetter::Ack {
                consumer_id,
                request_id: None,
                kind: AckKind::Individual,
                ids: std::mem::take(&mut self.to_ack),
            });
        }
        if self.used >= QUEUE / 2 {
            let permits = std::mem::take(&mut self.used);
            say(TopicLetter::Flow {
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
        ..AddProducer::plain(1)
    }
}

fn consumer(number: u64, kind: SubscriptionType) -> AddConsumer {
    AddConsumer {
        name: format!("c{number}"),
        ..AddConsumer::plain(1, "sub", kind)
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

/// Of this thread, as the scheduler counts it.
fn processor_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = stat.split_whitespace().next().map(str::parse);
    Duration::from_nanos(nanos.expect("a number").expect("a number"))
}

/// Nanoseconds per message.
fn measure(kind: SubscriptionType, entries: &[Bytes]) -> f64 {
    let mut bench = Bench::new(kind);
    let begun = processor_time();
    for (number, entry) in entries.iter().enumerate() {
        let publish = Publish {
            producer_id: 1,
            sequence_id: number as u64,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            entry: entry.clone(),
        };
        bench.tell(0, TopicLetter::Publish(publish));
        if (number + 1) % AT_ONCE == 0 {
            bench.run();
        }
    }
    bench.run();
    let took = processor_time().saturating_sub(begun);
    assert_eq!(
        bench.delivered,
        entries.len(),
        "messages that were delivered"
    );
    took.as_nanos() as f64 / entries.len() as f64
}

fn main() {
    let entries = entries();
    let (mut shared, mut by_key) = (Vec::new(), Vec::new());
    // In turns, so that whatever else the machine does falls on both.
    for _ in 0..ROUNDS {
        shared.push(measure(SubscriptionType::Shared, &entries));
        by_key.push(measure(SubscriptionType::KeyShared, &entries));
    }
    let middle = |figures: &mut Vec<f64>| {
        figures.sort_by(f64::total_cmp);
        figures.get(ROUNDS / 2).copied().unwrap_or_default()
    };
    let (shared, by_key) = (middle(&mut shared), middle(&mut by_key));
    println!(
        "Shared {shared:.0} ns a message, Key_Shared {by_key:.0} ns: {:.2} times",
        by_key / shared
    );
}
