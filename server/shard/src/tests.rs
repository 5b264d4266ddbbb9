use crate::{Shard, ShardInput, ShardOutputs, ShardRequest, ShardResponse, ShardSettings};
use bytes::Bytes;
use hulse_bookie::{Bookie, LocalEffect, LocalLedgerStore};
use hulse_disk_log::LogSettings;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Publish, SessionEvent, SubscriptionType, ToSession,
    ToTopic, TopicCommand,
};
use hulse_metadata_store::memory::MemoryStore;
use hulse_metadata_store::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use hulse_model::{Now, SessionId, ShardId, TopicName};
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_sim_io::{SimDisk, SimRng};
use hulse_topic::{ProducerNameGenerator, TopicSettings};
use std::sync::Arc;

mod cluster;
mod runs;
mod schemas;
mod stats;
mod unloaded;
mod unloaded_policies;

/// A shard with its disks, in one thread.
struct Fixture {
    shard: Shard,
    ledgers: LocalLedgerStore,
    disk: SimDisk,
    bookie: Bookie,
    metadata: MemoryStore,
    rng: SimRng,
    /// Every write of metadata fails.
    rejects_writes: bool,
    millis: u64,
    inputs: Vec<ShardInput>,
}

fn shard() -> Shard {
    let settings = ShardSettings {
        shard_index: (ShardId(0), 1),
        topic: Arc::new(TopicSettings::default()),
        names: Arc::new(ProducerNameGenerator::new("test-1", 0, 1)),
        log: hulse_topic_log::Settings::default(),
        requires_leases: false,
        cluster: "standalone".to_owned(),
        topic_policies_enabled: true,
    };
    Shard::new(settings)
}

impl Fixture {
    fn new() -> Fixture {
        let disk = SimDisk::new();
        let mut settings = LogSettings::new("", [7; 16]);
        settings.segment_bytes = 64 * 1024;
        let mut metadata = MemoryStore::reliable();
        metadata.submit(vec![MetadataRequest::Put {
            op_id: 0,
            path: "/admin/policies/public/default".to_owned(),
            value: Bytes::from_static(b"{}"),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
        }]);
        let mut rng = SimRng::new(1);
        metadata.step(&mut rng);
        Fixture {
            shard: shard(),
            ledgers: LocalLedgerStore::new("here:3181"),
            bookie: Bookie::open(Arc::new(disk.clone()), settings).unwrap(),
            disk,
            metadata,
            rng,
            rejects_writes: false,
            millis: 0,
            inputs: Vec::new(),
        }
    }

    /// Discards in-memory state and keeps the disk.
    fn restart(&mut self) {
        let mut settings = LogSettings::new("", [7; 16]);
        settings.segment_bytes = 64 * 1024;
        self.shard = shard();
        self.ledgers = LocalLedgerStore::new("here:3181");
        self.bookie = Bookie::open(Arc::new(self.disk.clone()), settings).unwrap();
    }

    fn send(&mut self, command: TopicCommand) -> Vec<SessionEvent> {
        self.queue("t", command);
        self.run_until_idle().0
    }

    fn queue(&mut self, topic: &str, command: TopicCommand) {
        let topic = TopicName::parse(topic).unwrap();
        self.inputs.push(ShardInput::Command(ToTopic {
            topic,
            session: SessionId(1),
            command,
        }));
    }

    fn run_until_idle(&mut self) -> (Vec<SessionEvent>, Vec<ShardResponse>) {
        let mut events: Vec<ToSession> = Vec::new();
        let mut responses = Vec::new();
        loop {
            let mut outputs = ShardOutputs::default();
            self.millis += 1;
            self.shard
                .step(Now::at_millis(self.millis), &mut self.inputs, &mut outputs);
            events.append(&mut outputs.events);
            responses.append(&mut outputs.responses);
            self.run_stores(outputs);
            if self.inputs.is_empty() {
                return (events.into_iter().map(|to| to.event).collect(), responses);
            }
        }
    }

    /// Executes a step's requests and queues the replies.
    fn run_stores(&mut self, outputs: ShardOutputs) {
        let (mut metadata, mut effects) = (outputs.metadata, Vec::new());
        for request in outputs.ledger {
            self.ledgers.handle_request(request, &mut effects);
        }
        while !(effects.is_empty() && metadata.is_empty()) {
            let mut bookie = Vec::new();
            for effect in effects.drain(..) {
                match effect {
                    LocalEffect::Bookie(request) => bookie.push(request),
                    LocalEffect::Metadata(request) => metadata.push(request),
                    LocalEffect::Reply(reply) => self.inputs.push(ShardInput::Ledger(reply)),
                }
            }
            for reply in self.bookie.step(bookie) {
                self.ledgers.handle_bookie(reply, &mut effects);
            }
            let (rejected, accepted): (Vec<_>, Vec<_>) = (metadata.drain(..))
                .partition(|request| self.rejects_writes && request.is_change());
            self.metadata.submit(accepted);
            let replies = self.metadata.step(&mut self.rng);
            for reply in rejected.into_iter().map(error_reply).chain(replies) {
                match LocalLedgerStore::owns(&reply) {
                    true => self.ledgers.handle_metadata(reply, &mut effects),
                    false => self.inputs.push(ShardInput::Metadata(reply)),
                }
            }
        }
    }

    fn producer(&mut self) {
        let add = AddProducer::with_defaults(1);
        let events = self.send(TopicCommand::AddProducer(Box::new(add)));
        assert!(
            matches!(
                &events[..],
                [SessionEvent::ProducerReady { ready: true, .. }]
            ),
            "{events:?}"
        );
    }

    fn consumer(&mut self) -> Vec<SessionEvent> {
        let add = AddConsumer::with_defaults(2, "sub", SubscriptionType::Shared);
        let mut events = self.send(TopicCommand::AddConsumer(Box::new(add)));
        events.extend(self.send(TopicCommand::Flow {
            consumer_id: 2,
            permits: 100,
        }));
        events
    }

    fn publish(&mut self, sequence_id: u64) -> Vec<SessionEvent> {
        self.queue_publish("t", sequence_id);
        self.run_until_idle().0
    }

    fn queue_publish(&mut self, topic: &str, sequence_id: u64) {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(sequence_id),
            publish_time: Some(1),
            ..Default::default()
        };
        let entry =
            hulse_pulsar_wire::entry::encode_entry(&metadata, format!("m{sequence_id}").as_bytes());
        self.queue(
            topic,
            TopicCommand::Publish(Publish {
                producer_id: 1,
                sequence_id,
                highest_sequence_id: None,
                messages: 1,
                deliver_at_ms: None,
                transaction: None,
                entry,
            }),
        )
    }
}

fn error_reply(request: MetadataRequest) -> MetadataReply {
    let MetadataRequest::Put { op_id, path, .. } = request else {
        panic!("{request:?}")
    };
    let result = Err(MetadataError::Io(path, "no".to_owned()));
    MetadataReply::Put { op_id, result }
}

fn delivered(events: &[SessionEvent]) -> Vec<hulse_events::Delivery> {
    events
        .iter()
        .filter_map(|event| match event {
            SessionEvent::Deliver { deliveries, .. } => Some(deliveries.clone()),
            _ => None,
        })
        .flatten()
        .collect()
}

#[test]
fn messages_and_acks_survive_restart() {
    let mut fixture = Fixture::new();
    fixture.producer();
    fixture.consumer();
    let events = fixture.publish(0);
    assert!(
        matches!(
            events[..],
            [SessionEvent::Stored { sequence_id: 0, .. }, ..]
        ),
        "{events:?}"
    );
    let got = delivered(&events);
    assert_eq!(got.len(), 1, "{events:?}");
    fixture.publish(1);
    let ack = |at: hulse_model::Position| TopicCommand::Ack {
        consumer_id: 2,
        request_id: Some(9),
        kind: AckKind::Individual,
        ids: vec![AckId {
            position: at,
            remaining: None,
        }],
    };
    let events = fixture.send(ack(got[0].position));
    assert!(
        matches!(events[..], [SessionEvent::AckDone { error: None, .. }]),
        "{events:?}"
    );
    fixture.restart();
    let again = delivered(&fixture.consumer());
    assert_eq!(
        again.len(),
        1,
        "the acknowledged message must not come again, the other one must"
    );
    assert_eq!(again[0].position, got[0].position.after());
    assert_eq!(again[0].permits, 1);
}

#[test]
fn shard_reports_stats_and_unloads_topics_at_shutdown() {
    let mut fixture = Fixture::new();
    fixture.producer();
    fixture.publish(0);
    fixture
        .inputs
        .push(ShardInput::Request(ShardRequest::Stats {
            id: 5,
            last: None,
        }));
    fixture
        .inputs
        .push(ShardInput::Request(ShardRequest::Ping { id: 6 }));
    let (_, responses) = fixture.run_until_idle();
    assert!(
        matches!(&responses[..], [ShardResponse::Stats { id: 5, topics, .. }, ShardResponse::Pong { id: 6 }]
            if topics.len() == 1 && topics[0].topic.local() == "t"),
        "{responses:?}"
    );
    fixture
        .inputs
        .push(ShardInput::Request(ShardRequest::Shutdown));
    let (events, _) = fixture.run_until_idle();
    assert!(
        matches!(events[..], [SessionEvent::CloseProducer { producer_id: 1 }]),
        "{events:?}"
    );
    assert!(fixture.shard.is_idle());
}
