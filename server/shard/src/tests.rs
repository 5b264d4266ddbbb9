use crate::{Shard, ShardInput, ShardOutputs, ShardRequest, ShardResponse, ShardSettings};
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Publish, SessionEvent, SubscriptionType, ToTopic,
    TopicCommand,
};
use hulse_model::{Now, SessionId, TopicName};
use hulse_pulsar_wire::proto::MessageMetadata;
use node::{Node, Stores};

mod cluster;
mod node;
mod runs;
mod stats;
mod unloaded;
mod unloaded_policies;

/// A shard with its disks, in one thread.
struct Fixture {
    node: Node,
    stores: Stores,
    millis: u64,
    /// The topics that the shard has reported as inactive.
    inactive: Vec<TopicName>,
}

impl Fixture {
    fn new() -> Fixture {
        let mut fixture = Fixture {
            node: Node::default(),
            stores: Stores::new(),
            millis: 0,
            inactive: Vec::new(),
        };
        fixture.restart();
        fixture
    }

    /// Discards in-memory state and keeps the disk.
    fn restart(&mut self) {
        self.node = Node::new("test-1", 1, |_| {});
        self.stores.open(&mut self.node, 64 * 1024);
    }

    fn send(&mut self, command: TopicCommand) -> Vec<SessionEvent> {
        self.queue("t", command);
        self.run_until_idle().0
    }

    fn queue(&mut self, topic: &str, command: TopicCommand) {
        let topic = TopicName::parse(topic).unwrap();
        self.node.send(ToTopic {
            topic,
            session: SessionId(1),
            command,
        });
    }

    fn run_until_idle(&mut self) -> (Vec<SessionEvent>, Vec<ShardResponse>) {
        loop {
            self.millis += 1;
            let (node, now) = (&mut self.node, Now::at_millis(self.millis));
            node.step(0, now);
            self.stores.run_calls(node, now);
            while self.stores.step_bookie(node, now) {}
            if node.inputs[0].is_empty() {
                let outputs = std::mem::take(&mut node.outputs);
                self.inactive.extend(outputs.inactive);
                let events = outputs.events.into_iter().map(|to| to.event);
                return (events.collect(), outputs.responses);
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
                is_chunk: false,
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
    fixture.node.inputs[0].push(ShardInput::Request(ShardRequest::Stats {
        id: 5,
        last: None,
    }));
    fixture.node.inputs[0].push(ShardInput::Request(ShardRequest::Ping { id: 6 }));
    let (_, responses) = fixture.run_until_idle();
    assert!(
        matches!(&responses[..], [ShardResponse::Stats { id: 5, topics, .. }, ShardResponse::Pong { id: 6 }]
            if topics.len() == 1 && topics[0].topic.local() == "t"),
        "{responses:?}"
    );
    fixture.node.inputs[0].push(ShardInput::Request(ShardRequest::Shutdown));
    let (events, _) = fixture.run_until_idle();
    assert!(
        matches!(events[..], [SessionEvent::CloseProducer { producer_id: 1 }]),
        "{events:?}"
    );
    assert!(fixture.node.is_idle());
}
