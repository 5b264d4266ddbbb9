//! Transactions on real logs. Numbers are apache/pulsar issues that a test guards against.

mod acks;
mod coordinator;
mod recovery;
mod resends;
mod rollbacks;
mod sends;
mod uncommitted;

use super::compaction::reader;
use super::*;
use hulse_events::SubscriptionType::{Exclusive, KeyShared, Shared};
use hulse_events::transactions::*;
use hulse_events::{AdminOp, AdminResult, ErrorCode, SeekTarget};
use hulse_model::AckSet;
use std::sync::atomic::{AtomicU64, Ordering};

const HOUR: u64 = 3_600_000;

fn system_bundle() -> Bundle {
    Bundle {
        namespace: coordinator_topic(0).unwrap().namespace().clone(),
        ..bundle()
    }
}

/// The topic is on A, with a producer, and the coordinator on `broker`.
fn cluster_with(broker: usize, adjust: impl Fn(&mut TopicSettings)) -> Cluster {
    let mut cluster = Cluster::with(|topic, log| {
        topic.transactions.is_enabled = true;
        adjust(topic);
        log.skip_missing_entries = topic.skip_unreadable_entries;
    });
    cluster.write("/admin/policies/pulsar/system", "{}");
    cluster.write(
        "/admin/partitioned-topics/pulsar/system/persistent/transaction_coordinator_assign",
        r#"{"partitions":1}"#,
    );
    cluster.acquire_bundle(broker, system_bundle());
    cluster.producer(A);
    cluster
}

fn cluster() -> Cluster {
    cluster_with(A, |_| {})
}

fn alice() -> Actor {
    Actor::Role("alice".to_owned())
}

fn using(id: TxnId) -> TxnUse {
    TxnUse {
        id,
        actor: alice(),
        is_untagged: false,
    }
}

fn end(id: TxnId, commit: bool) -> TxnRequest {
    TxnRequest::End {
        id,
        actor: alice(),
        commit,
    }
}

fn begin(timeout_ms: u64) -> TxnRequest {
    TxnRequest::Begin {
        owner: Some("alice".to_owned()),
        timeout_ms,
    }
}

fn message_in(using: TxnUse, adjust: impl FnOnce(&mut MessageMetadata)) -> TopicCommand {
    let mut command = message(0, |metadata| {
        if !using.is_untagged {
            (metadata.txnid_most_bits, metadata.txnid_least_bits) =
                (Some(using.id.coordinator), Some(using.id.sequence));
        }
        adjust(metadata);
    });
    if let TopicCommand::Publish(publish) = &mut command {
        publish.transaction = Some(Box::new(using));
    }
    command
}

fn reply(events: &[SessionEvent]) -> Option<Result<TxnReply, ErrorCode>> {
    let (_, result) = events.iter().cloned().find_map(crate::calls::result_of)?;
    Some(result.map_err(|error| error.code))
}

fn send_error(events: &[SessionEvent]) -> &str {
    match events {
        [SessionEvent::NotStored { error, .. }, ..] if error.code == ErrorCode::NotAllowedError => {
            &error.message
        }
        _ => panic!("{events:?}"),
    }
}

impl Cluster {
    fn queue_request(&mut self, broker: usize, topic: TopicName, request: TxnRequest) {
        let command = TopicCommand::Admin {
            request_id: 9,
            op: Box::new(AdminOp::Transaction(request)),
        };
        self.brokers[broker].send(ToTopic {
            topic,
            session: SessionId(1),
            command,
        });
    }

    fn coordinator_broker(&self) -> usize {
        if self.brokers[B].shards[0].owns(&coordinator_topic(0).unwrap()) {
            B
        } else {
            A
        }
    }

    fn coordinate(&mut self, request: TxnRequest) -> Vec<SessionEvent> {
        let broker = self.coordinator_broker();
        self.queue_request(broker, coordinator_topic(0).unwrap(), request);
        self.run(broker)
    }

    fn result(&mut self, request: TxnRequest) -> Result<TxnReply, ErrorCode> {
        reply(&self.coordinate(request)).unwrap()
    }

    fn begin(&mut self, timeout_ms: u64) -> TxnId {
        match self.result(begin(timeout_ms)) {
            Ok(TxnReply::Begun(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    /// Begins a transaction and registers the topic.
    fn open(&mut self) -> TxnId {
        let (id, participants) = (self.begin(3 * HOUR), vec![(self.topic.clone(), None)]);
        self.result(TxnRequest::Add {
            short_names: Vec::new(),
            id,
            actor: alice(),
            participants,
        })
        .unwrap();
        id
    }

    /// Returns what is delivered at once.
    fn end(&mut self, id: TxnId, commit: bool) -> Vec<Position> {
        let events = self.coordinate(end(id, commit));
        assert_eq!(reply(&events), Some(Ok(TxnReply::Done)));
        self.check();
        positions(&events)
    }

    fn send_with(&mut self, id: TxnId, adjust: impl FnOnce(&mut MessageMetadata)) -> Position {
        // An identical entry would be a resend.
        static SENDS: AtomicU64 = AtomicU64::new(1 << 20);
        let command = message_in(using(id), |metadata| {
            metadata.event_time = Some(SENDS.fetch_add(1, Ordering::Relaxed));
            adjust(metadata);
        });
        let mut events = self.send(A, command);
        events.extend(self.forward(A));
        assert_eq!(positions(&events), []);
        receipts(&events)[0]
    }

    fn send_in(&mut self, id: TxnId) -> Position {
        self.send_with(id, |_| {})
    }

    /// Executes a broker's calls on the other, and returns their results without delivering them.
    fn answer(&mut self, from: usize) -> (Vec<ShardInput>, Vec<SessionEvent>) {
        let (mut results, mut events) = (Vec::new(), Vec::new());
        for call in std::mem::take(&mut self.brokers[from].outputs.remote_calls) {
            self.queue_request(1 - from, call.target, call.request);
            for event in self.run(1 - from) {
                match crate::calls::result_of(event.clone()) {
                    Some((_, result)) => results.push(ShardInput::CallResult(call.op_id, result)),
                    None => events.push(event),
                }
            }
        }
        (results, events)
    }

    fn forward(&mut self, from: usize) -> Vec<SessionEvent> {
        let (results, mut events) = self.answer(from);
        self.brokers[from].inputs[0].extend(results);
        events.extend(self.run(from));
        events
    }

    /// Drops the topic and the coordinator with their storage calls, as a kill does.
    pub(super) fn crash(&mut self) {
        let owners = [(A, bundle()), (self.coordinator_broker(), system_bundle())];
        for (broker, bundle) in owners.clone() {
            self.brokers[broker].calls.clear();
            let (id, save) = (1, false);
            let release = ShardRequest::ReleaseBundle { id, bundle, save };
            self.brokers[broker].inputs[0].push(ShardInput::Request(release));
        }
        for (broker, bundle) in owners {
            self.acquire_bundle(broker, bundle);
        }
    }

    fn check(&self) {
        for topic in self.brokers[A].shards[0].manager().topics() {
            topic.check();
            assert_eq!(
                topic.find_unexplained(hulse_model::Now::at_millis(self.millis)),
                None
            );
        }
    }

    fn why(&mut self, position: Position) -> String {
        let op = AdminOp::Explain {
            subscription: Some("sub".to_owned()),
            message: Some((position, None)),
        };
        match &self.admin_op(A, op)[..] {
            [
                SessionEvent::AdminDone {
                    result: Ok(AdminResult::Explanations(all)),
                    ..
                },
            ] => all[0].text.clone(),
            events => panic!("{events:?}"),
        }
    }

    fn connect(&mut self, kind: SubscriptionType) -> Vec<Position> {
        self.subscribe(A, kind);
        positions(&self.send(A, flow(2)))
    }

    /// Acknowledges entries, each with the bits that remain.
    fn ack_with(
        &mut self,
        id: TxnId,
        kind: AckKind,
        ids: &[(Position, Option<i64>)],
        size: BatchSize,
    ) -> Option<ErrorCode> {
        self.ack_by(2, id, kind, ids, size)
    }

    fn ack_by(
        &mut self,
        consumer_id: u64,
        id: TxnId,
        kind: AckKind,
        ids: &[(Position, Option<i64>)],
        size: BatchSize,
    ) -> Option<ErrorCode> {
        let ids = ids.iter().map(|&(position, bits)| {
            (
                AckId {
                    position,
                    remaining: bits.map(|bits| AckSet::from_wire(&[bits])),
                },
                size,
            )
        });
        let ack = TxnAck {
            request_id: 7,
            consumer_id,
            transaction: using(id),
            kind,
            is_in_order: false,
            is_overtaken: false,
            ids: ids.collect(),
        };
        let events = self.send(A, TopicCommand::TransactionalAck(Box::new(ack)));
        self.check();
        match events
            .iter()
            .find(|it| matches!(it, SessionEvent::AckDone { .. }))
        {
            Some(SessionEvent::AckDone { error, .. }) => error.as_ref().map(|error| error.code),
            _ => panic!("{events:?}"),
        }
    }

    fn ack_in(&mut self, id: TxnId, positions: &[Position]) -> Option<ErrorCode> {
        self.ack_with(
            id,
            AckKind::Individual,
            &Vec::from_iter(positions.iter().map(|at| (*at, None))),
            BatchSize::AtMost(0),
        )
    }

    fn nack_all(&mut self) -> Vec<SessionEvent> {
        self.send(
            A,
            TopicCommand::Redeliver {
                consumer_id: 2,
                positions: Vec::new(),
                epoch: None,
            },
        )
    }
}
