//! Two brokers, each with one shard, on shared in-memory stores.

mod compaction;
mod fencing;
mod moves;
mod outages;
mod policies;
mod releases;
mod transactions;

use super::node::{Call, Node};
use crate::{ShardInput, ShardRequest, ShardResponse};
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, Publish, SessionEvent, SubscriptionType, ToTopic,
    TopicCommand,
};
use hulse_ledger_store::memory::MemoryLedgerStore;
use hulse_metadata_store::tree::Tree;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest, Quorum};
use hulse_model::metadata::{Expect, KeyKind, MetadataError};
use hulse_model::{Bundle, BundleRange, Now, Position, SessionId, TopicName, WallTime};
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_sim_io::SimRng;
use hulse_topic::TopicSettings;
use std::sync::Arc;

const A: usize = 0;
const B: usize = 1;

const NAMESPACE_NODE: &str = "/admin/policies/public/default";
const TOPIC_POLICIES_NODE: &str = "/hulse/topic-policies/public/default/persistent/t";
const LOG_NODE: &str = "/managed-ledgers/public/default/persistent/t";

struct Cluster {
    brokers: [Node; 2],
    /// The broker's storage calls are not executed.
    is_partitioned: [bool; 2],
    /// Each broker's newest lease.
    leases: [String; 2],
    metadata: Tree,
    ledgers: MemoryLedgerStore,
    /// The topic that commands go to.
    topic: TopicName,
    millis: u64,
    lease_count: u32,
    /// Metadata requests, and ledger requests that need metadata, time out.
    is_metadata_down: bool,
    /// Ledgers cannot be created.
    lacks_bookies: bool,
    /// Reads that start at this entry report it as corrupt.
    corrupt: Option<Position>,
    /// Reads that start at this entry fail for now.
    unavailable: Option<Position>,
    /// The quorum and `component` or `pulsar/cursor` property of each created ledger.
    created: Vec<(Option<Quorum>, String)>,
    /// The compacted ledgers that were ever created.
    compacted_ids: Vec<i64>,
    /// The number of entries read from any ledger.
    entries_read: i64,
}

fn bundle() -> Bundle {
    Bundle {
        namespace: TopicName::parse("t").unwrap().namespace().clone(),
        range: BundleRange::FULL,
    }
}

impl Cluster {
    /// Broker A owns the namespace's only bundle.
    fn new() -> Cluster {
        Cluster::with(|_, _| {})
    }

    fn with(adjust: impl Fn(&mut TopicSettings, &mut hulse_managed_ledger::Settings)) -> Cluster {
        let broker = |name: &str| {
            Node::new(name, 1, |settings| {
                (settings.requires_leases, settings.cluster) = (true, "c".to_owned());
                let topic = Arc::make_mut(&mut settings.topic);
                adjust(topic, &mut settings.log.managed_ledger);
            })
        };
        let mut cluster = Cluster {
            brokers: [broker("a"), broker("b")],
            is_partitioned: [false; 2],
            leases: Default::default(),
            metadata: Tree::default(),
            ledgers: MemoryLedgerStore::default(),
            topic: TopicName::parse("t").unwrap(),
            millis: 1_000_000,
            lease_count: 0,
            is_metadata_down: false,
            lacks_bookies: false,
            corrupt: None,
            unavailable: None,
            created: Vec::new(),
            compacted_ids: Vec::new(),
            entries_read: 0,
        };
        cluster.write(NAMESPACE_NODE, "{}");
        cluster.acquire(A);
        cluster
    }

    /// Writes a node without notifying any broker.
    fn write(&mut self, path: &str, value: &str) {
        let (value, kind) = (Bytes::from(value.to_owned()), KeyKind::Persistent);
        (self
            .metadata
            .put(path, value, Expect::Anything, kind, 0, WallTime(0)))
        .unwrap();
    }

    fn exists(&self, path: &str) -> bool {
        self.metadata.get(path).unwrap().is_some()
    }

    fn acquire(&mut self, broker: usize) {
        self.acquire_bundle(broker, bundle());
    }

    fn acquire_bundle(&mut self, broker: usize, bundle: Bundle) {
        self.lease_count += 1;
        let lease = format!("/hulse/leases/{}", self.lease_count);
        self.write(&lease, "");
        self.leases[broker].clone_from(&lease);
        self.input(broker, ShardInput::BundleAcquired { bundle, lease });
    }

    /// Deletes the broker's newest lease without telling it.
    fn expire(&mut self, broker: usize) {
        let lease = &self.leases[broker];
        self.metadata.delete(lease, Expect::Anything).unwrap();
    }

    fn release(&mut self, broker: usize, save: bool) -> Vec<SessionEvent> {
        let (id, bundle) = (1, bundle());
        let request = ShardRequest::ReleaseBundle { id, bundle, save };
        self.input(broker, ShardInput::Request(request))
    }

    fn is_released(&mut self, broker: usize) -> bool {
        let responses = std::mem::take(&mut self.brokers[broker].outputs.responses);
        matches!(responses[..], [ShardResponse::Pong { id: 1 }])
    }

    /// Hands the bundle over in an orderly way.
    fn hand_over(&mut self, from: usize, to: usize) {
        self.release(from, true);
        assert!(self.is_released(from));
        self.expire(from);
        self.acquire(to);
    }

    fn request(&mut self, broker: usize, request: ShardRequest) -> ShardResponse {
        self.input(broker, ShardInput::Request(request));
        self.brokers[broker].outputs.responses.pop().unwrap()
    }

    fn input(&mut self, broker: usize, input: ShardInput) -> Vec<SessionEvent> {
        self.brokers[broker].inputs[0].push(input);
        self.run(broker)
    }

    fn queue(&mut self, broker: usize, command: TopicCommand) {
        self.brokers[broker].send(ToTopic {
            topic: self.topic.clone(),
            session: SessionId(1),
            command,
        });
    }

    fn send(&mut self, broker: usize, command: TopicCommand) -> Vec<SessionEvent> {
        self.queue(broker, command);
        self.run(broker)
    }

    fn run(&mut self, broker: usize) -> Vec<SessionEvent> {
        self.run_until(broker, |_| false)
    }

    /// Runs a broker until it is idle or its next storage call matches.
    fn run_until(&mut self, broker: usize, stop: impl Fn(&Call) -> bool) -> Vec<SessionEvent> {
        loop {
            let node = &mut self.brokers[broker];
            node.step(0, Now::at_millis(self.millis));
            let may_run = |call: &Call| !self.is_partitioned[broker] && !stop(call);
            let Some((shard, call)) = node.calls.pop_front_if(|(_, call)| may_run(call)) else {
                return node.outputs.events.drain(..).map(|to| to.event).collect();
            };
            let reply = self.execute(call);
            self.brokers[broker].inputs[shard].push(reply);
        }
    }

    /// Lets time pass for one broker, firing its timers.
    fn advance(&mut self, broker: usize, millis: u64) -> Vec<SessionEvent> {
        let (end, mut events) = (self.millis + millis, Vec::new());
        while let Some(due) = self.brokers[broker].deadlines[0]
            && due <= Now::at_millis(end).instant
        {
            let wait = due.since(Now::at_millis(self.millis).instant);
            self.millis += wait.as_millis() as u64 + 1;
            events.extend(self.input(broker, ShardInput::Timeout));
        }
        self.millis = self.millis.max(end);
        events
    }

    fn execute(&mut self, call: Call) -> ShardInput {
        match call {
            Call::Metadata(request) if self.is_metadata_down => {
                let error = MetadataError::Timeout(request.path().to_owned());
                ShardInput::Metadata(request.failed(error))
            }
            Call::Metadata(request) => {
                ShardInput::Metadata(self.metadata.apply(&request, 1, WallTime(self.millis)).0)
            }
            Call::Ledger(request) => ShardInput::Ledger(self.execute_ledger(request)),
        }
    }

    fn execute_ledger(&mut self, request: LedgerRequest) -> LedgerReply {
        let timeout = || LedgerError::Timeout("metadata".to_owned());
        match request {
            LedgerRequest::Create { op_id, .. } if self.is_metadata_down => {
                let result = Err(timeout());
                return LedgerReply::Created { op_id, result };
            }
            LedgerRequest::Create { op_id, .. } if self.lacks_bookies => {
                let result = Err(LedgerError::Io("not enough bookies".to_owned()));
                return LedgerReply::Created { op_id, result };
            }
            LedgerRequest::Seal { op_id, ledger, .. } if self.is_metadata_down => {
                let result = Err(timeout());
                return LedgerReply::Sealed {
                    op_id,
                    ledger,
                    result,
                };
            }
            LedgerRequest::Read { ledger, first, .. }
                if self.unavailable == Some(Position::new(ledger, first)) =>
            {
                return request.failed(LedgerError::Io("its bookies are down".to_owned()));
            }
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                ..
            } if self.corrupt == Some(Position::new(ledger, first)) => {
                let result = Err(LedgerError::Corrupt(ledger, first, "digest".to_owned()));
                return LedgerReply::Read {
                    op_id,
                    ledger,
                    first,
                    result,
                };
            }
            LedgerRequest::Create {
                quorum, ref custom, ..
            } => {
                let mut names = custom.iter().rev();
                let name = names.find(|(key, _)| key == "component" || key == "pulsar/cursor");
                let name = String::from_utf8(name.unwrap().1.clone()).unwrap();
                self.created.push((quorum, name));
            }
            LedgerRequest::Read { first, last, .. } => self.entries_read += last - first + 1,
            _ => {}
        }
        self.ledgers.submit(vec![request]);
        let reply = self.ledgers.step(&mut SimRng::new(1)).pop().unwrap();
        if let LedgerReply::Created { result: Ok(id), .. } = reply
            && self.created.last().unwrap().1 == "compacted-ledger"
        {
            self.compacted_ids.push(id);
        }
        reply
    }

    /// Tries to connect producer 1, named `p`.
    fn try_producer(&mut self, broker: usize) -> Vec<SessionEvent> {
        self.send(broker, add_producer())
    }

    fn producer(&mut self, broker: usize) {
        let events = self.try_producer(broker);
        let is_ready = matches!(events[..], [SessionEvent::ProducerReady { .. }]);
        assert!(is_ready, "{events:?}");
    }

    /// Connects consumer 2 to `sub` without permits.
    fn subscribe(&mut self, broker: usize, kind: SubscriptionType) {
        let add = AddConsumer::with_defaults(2, "sub", kind);
        let events = self.send(broker, TopicCommand::AddConsumer(Box::new(add)));
        let is_ready = matches!(events[..], [SessionEvent::Subscribed { .. }]);
        assert!(is_ready, "{events:?}");
    }

    /// Connects a Shared consumer and returns the positions that it receives.
    fn consume(&mut self, broker: usize) -> Vec<Position> {
        self.subscribe(broker, SubscriptionType::Shared);
        positions(&self.send(broker, flow(2)))
    }

    /// Publishes one message and returns the position in its receipt.
    fn publish(&mut self, broker: usize, sequence_id: u64) -> Position {
        let events = self.send(broker, message(sequence_id, |_| {}));
        *receipts(&events)
            .first()
            .unwrap_or_else(|| panic!("{events:?}"))
    }

    fn publish_many(&mut self, broker: usize, count: u64) -> Vec<Position> {
        (0..count).map(|id| self.publish(broker, id)).collect()
    }
}

fn add_producer() -> TopicCommand {
    TopicCommand::AddProducer(Box::new(AddProducer {
        name: Some("p".to_owned()),
        user_provided_name: true,
        ..AddProducer::with_defaults(1)
    }))
}

fn message(sequence_id: u64, adjust: impl FnOnce(&mut MessageMetadata)) -> TopicCommand {
    let mut metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(1_000_000),
        ..Default::default()
    };
    adjust(&mut metadata);
    TopicCommand::Publish(Publish {
        is_chunk: metadata.chunk_id.is_some(),
        producer_id: 1,
        sequence_id,
        highest_sequence_id: None,
        messages: 1,
        deliver_at_ms: metadata.deliver_at_time.map(|at| at as u64),
        transaction: None,
        entry: hulse_pulsar_wire::entry::encode_entry(&metadata, b"payload"),
    })
}

fn flow(consumer_id: u64) -> TopicCommand {
    let permits = 1000;
    TopicCommand::Flow {
        consumer_id,
        permits,
    }
}

/// An individual ack by consumer 2.
fn ack(positions: &[Position], request_id: Option<u64>) -> TopicCommand {
    let id = |&position| AckId {
        position,
        remaining: None,
    };
    TopicCommand::Ack {
        consumer_id: 2,
        request_id,
        kind: AckKind::Individual,
        ids: positions.iter().map(id).collect(),
    }
}

fn positions(events: &[SessionEvent]) -> Vec<Position> {
    let deliveries = super::delivered(events).into_iter();
    deliveries.map(|delivery| delivery.position).collect()
}

fn receipts(events: &[SessionEvent]) -> Vec<Position> {
    let stored = events.iter().filter_map(|event| match event {
        SessionEvent::Stored { position, .. } => Some(*position),
        _ => None,
    });
    stored.collect()
}

/// The error of a response that consists of one rejection.
fn rejection(events: &[SessionEvent]) -> &hulse_events::BrokerError {
    match events {
        [
            SessionEvent::ProducerRejected { error, .. }
            | SessionEvent::SubscribeRejected { error, .. }
            | SessionEvent::TopicRejected { error, .. },
        ] => error,
        _ => panic!("{events:?}"),
    }
}
