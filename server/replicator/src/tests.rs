//! A replicator against a scripted remote. Receipts have the forms of Apache Pulsar 4.0.8.

use crate::entry::{Changes, Entry};
use crate::{
    NetworkEvent, NetworkRequest, Replication, ReplicationEffect, ReplicationInput,
    ReplicationSettings,
};
use bytes::Bytes;
use hulse_events::replication::{
    EDGE_REMOTE, ReplicatorOptions, ReplicatorRequest, ReplicatorUpdate,
};
use hulse_events::{Delivery, SessionEvent};
use hulse_model::{Now, Position, ShardId, TopicName};
use hulse_pulsar_wire::client::ClientFrame;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::lenient::message_metadata;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{self, CommandSend, KeyValue, MessageMetadata, ServerError};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const START_MS: u64 = 1_000_000;

struct Fixture {
    replication: Replication,
    millis: u64,
    link: u64,
    /// The id of the last attempt that has connected.
    attempt: u64,
    sends: Vec<(CommandSend, Bytes)>,
    done: Vec<i64>,
    expired: u64,
    window_bytes: u64,
    errors: Vec<String>,
    /// The remote lacks the topic, and has it without partitions once it is asked to create it.
    is_missing: bool,
    /// Set once the remote is the edge link's service: its last sequence id.
    edge_sequence_id: Option<i64>,
}

impl Fixture {
    fn new() -> Fixture {
        let settings = ReplicationSettings {
            cluster: "a".to_owned(),
            window_bytes: 1_000_000,
            ..ReplicationSettings::default()
        };
        let mut fixture = Fixture {
            replication: Replication::new(settings, ShardId(0)),
            millis: START_MS,
            link: 0,
            attempt: 0,
            sends: Vec::new(),
            done: Vec::new(),
            expired: 0,
            window_bytes: 0,
            errors: Vec::new(),
            is_missing: false,
            edge_sequence_id: None,
        };
        fixture.start("t");
        fixture
    }

    fn start(&mut self, topic: &str) {
        let request = ReplicatorRequest {
            remote: self
                .edge_sequence_id
                .map_or("b", |_| EDGE_REMOTE)
                .to_owned(),
            options: Some(ReplicatorOptions {
                message_ttl: Duration::from_secs(60),
                ..ReplicatorOptions::default()
            }),
        };
        self.run(Some(ReplicationInput::Request(
            TopicName::parse(topic).unwrap(),
            request,
        )));
    }

    /// The remote answers everything but SEND.
    fn run(&mut self, input: Option<ReplicationInput>) {
        let (now, mut inputs) = (Now::at_millis(self.millis), VecDeque::from_iter(input));
        loop {
            let mut effects = Vec::new();
            if let Some(input) = inputs.pop_front() {
                self.replication.handle(now, input, &mut effects);
            }
            self.replication.flush(now, &mut effects);
            if effects.is_empty() && inputs.is_empty() {
                return;
            }
            inputs.extend(effects.into_iter().filter_map(|effect| self.apply(effect)));
        }
    }

    fn apply(&mut self, effect: ReplicationEffect) -> Option<ReplicationInput> {
        match effect {
            ReplicationEffect::Network(NetworkRequest::Connect { link, .. }) => {
                self.link = link;
                return Some(ReplicationInput::Network(NetworkEvent::Connected {
                    link,
                    address: "b:6650".to_owned(),
                    is_tls: false,
                    auth_data: None,
                }));
            }
            ReplicationEffect::Network(NetworkRequest::Send { frames, .. }) => {
                let responses = frames.into_iter().filter_map(|frame| self.respond(frame));
                let responses = responses.collect();
                return Some(self.frames(responses));
            }
            ReplicationEffect::Network(NetworkRequest::CreateTopic { op_id, .. }) => {
                self.is_missing = false;
                return Some(ReplicationInput::Network(NetworkEvent::TopicCreated {
                    op_id,
                    result: Ok(true),
                }));
            }
            ReplicationEffect::Update { update, .. } => match *update {
                ReplicatorUpdate::Connected { consumer_id, .. } => self.attempt = consumer_id,
                ReplicatorUpdate::Disconnected { reason } => self.errors.push(reason),
                ReplicatorUpdate::Progress(progress) => {
                    self.done
                        .extend(progress.positions.iter().map(|it| it.entry));
                    self.expired += progress.messages_expired;
                    self.window_bytes = progress.window_bytes;
                }
            },
            ReplicationEffect::Command(to)
                if let hulse_events::TopicCommand::Schema { request_id, .. } = to.command =>
            {
                let result = Ok(None);
                return Some(ReplicationInput::Event(SessionEvent::Schema {
                    request_id,
                    result,
                }));
            }
            _ => {}
        }
        None
    }

    fn respond(&mut self, frame: ClientFrame) -> Option<Cmd> {
        Some(match frame.command.cmd? {
            Cmd::Connect(connect) => {
                let flags = connect.feature_flags.unwrap_or_default();
                assert!(
                    flags.supports_repl_dedup_by_lid_and_eid() || self.edge_sequence_id.is_some()
                );
                Cmd::Connected(proto::CommandConnected {
                    protocol_version: Some(21),
                    ..Default::default()
                })
            }
            Cmd::PartitionMetadata(it) => {
                Cmd::PartitionMetadataResponse(proto::CommandPartitionedTopicMetadataResponse {
                    response: Some(self.is_missing.into()),
                    error: self
                        .is_missing
                        .then_some(proto::ServerError::TopicNotFound as i32),
                    request_id: it.request_id,
                    ..Default::default()
                })
            }
            Cmd::LookupTopic(it) => Cmd::LookupTopicResponse(proto::CommandLookupTopicResponse {
                request_id: it.request_id,
                response: Some(LookupType::Connect as i32),
                broker_service_url: Some("pulsar://b:6650".to_owned()),
                ..Default::default()
            }),
            Cmd::Producer(it) => {
                if self.edge_sequence_id.is_none() {
                    assert_eq!(it.producer_name(), "pulsar.repl.a-->b");
                }
                Cmd::ProducerSuccess(proto::CommandProducerSuccess {
                    request_id: it.request_id,
                    producer_name: it.producer_name,
                    last_sequence_id: self.edge_sequence_id,
                    ..Default::default()
                })
            }
            Cmd::Send(send) => {
                self.sends.push((send, frame.payload?));
                return None;
            }
            _ => return None,
        })
    }

    fn frames(&self, commands: Vec<Cmd>) -> ReplicationInput {
        let frame = |command: Cmd| Frame {
            command: command.into(),
            payload: None,
        };
        let (link, frames) = (self.link, commands.into_iter().map(frame).collect());
        ReplicationInput::Network(NetworkEvent::Frames { link, frames })
    }

    /// Delivers entries from `7:first` on.
    fn deliver(&mut self, first: i64, entries: impl IntoIterator<Item = Bytes>) {
        let deliveries = entries
            .into_iter()
            .zip(first..)
            .map(|(entry, id)| Delivery {
                position: Position::new(7, id),
                redelivery_count: 0,
                ack_set: None,
                permits: 1,
                epoch: None,
                entry,
            });
        self.run(Some(ReplicationInput::Event(SessionEvent::Deliver {
            consumer_id: self.attempt,
            deliveries: deliveries.collect(),
        })));
    }

    fn receipt(&mut self, sequence_id: u64, highest: u64) {
        self.run(Some(self.frames(vec![Cmd::SendReceipt(
            proto::CommandSendReceipt {
                producer_id: Some(self.attempt),
                sequence_id: Some(sequence_id),
                highest_sequence_id: Some(highest),
                ..Default::default()
            },
        )])));
    }

    fn wait_for_retry(&mut self) {
        self.millis += 5000;
        self.sends.clear();
        self.run(None);
    }
}

fn entry(sequence_id: u64, change: impl FnOnce(&mut MessageMetadata)) -> Bytes {
    let mut metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(Now::at_millis(START_MS).wall.0),
        ..MessageMetadata::default()
    };
    change(&mut metadata);
    encode_entry(&metadata, b"payload")
}

fn plain(sequence_ids: std::ops::Range<u64>) -> impl Iterator<Item = Bytes> {
    sequence_ids.map(|sequence_id| entry(sequence_id, |_| {}))
}

#[test]
fn an_entry_keeps_everything_but_its_transaction_and_source_position() {
    let position = |value: &str| KeyValue {
        key: Some("__MSG_PROP_REPL_SOURCE_POSITION".to_owned()),
        value: Some(value.to_owned()),
    };
    let original = entry(40, |it| {
        (it.txnid_least_bits, it.txnid_most_bits) = (Some(1), Some(2));
        (it.num_messages_in_batch, it.highest_sequence_id) = (Some(3), Some(42));
        it.properties = vec![position("1:1")];
        it.partition_key = Some("KEY".to_owned());
    });
    let mut original = original.to_vec();
    let key = original.windows(3).position(|it| it == b"KEY").unwrap();
    original[key] = 0xff;
    let mut fixture = Fixture::new();
    fixture.deliver(5, [original.into()]);
    let (send, bytes) = &fixture.sends[0];
    assert_eq!(
        (
            send.sequence_id(),
            send.highest_sequence_id(),
            send.num_messages()
        ),
        (40, 42, 3)
    );
    let headers = EntryHeaders::parse(bytes).unwrap();
    assert!(headers.checksum.is_some() && headers.verify_checksum().is_ok());
    assert_eq!(headers.payload, b"payload");
    assert!(headers.metadata.windows(3).any(|it| it == b"\xffEY"));
    let metadata = message_metadata(headers.metadata).unwrap();
    assert_eq!(metadata.properties, [position("7:5")]);
    assert_eq!(
        (metadata.replicated_from(), metadata.producer_name()),
        ("a", "p")
    );
    assert_eq!(
        (metadata.txnid_least_bits, metadata.txnid_most_bits),
        (None, None)
    );
}

#[test]
fn entries_that_are_not_for_the_remote_are_acknowledged_unsent() {
    let mut fixture = Fixture::new();
    fixture.millis += 1000;
    let old = Now::at_millis(START_MS).wall.0 - 60_000;
    fixture.deliver(
        0,
        [
            entry(0, |it| it.replicated_from = Some("c".to_owned())),
            entry(1, |it| it.replicate_to = vec!["__local__".to_owned()]),
            entry(2, |it| it.marker_type = Some(21)),
            entry(3, |it| it.publish_time = Some(old)),
            Bytes::from_static(b"?"),
            entry(5, |it| {
                it.replicate_to = vec!["c".to_owned(), "b".to_owned()]
            }),
            entry(6, |it| it.marker_type = Some(10)),
        ],
    );
    assert_eq!(
        (&fixture.done[..], fixture.expired),
        (&[0, 1, 2, 3, 4][..], 1)
    );
    fixture.receipt(7, 5);
    let sent = fixture
        .sends
        .iter()
        .map(|(it, _)| (it.sequence_id(), it.marker()));
    assert_eq!(sent.collect::<Vec<_>>(), [(5, false), (6, true)]);
}

#[test]
fn a_receipt_names_the_source_position_or_the_sequence_id() {
    let mut fixture = Fixture::new();
    fixture.deliver(0, plain(100..104));
    fixture.receipt(7, 0);
    fixture.receipt(101, 0);
    assert_eq!(fixture.done, [0, 1]);
    // The receipt of 7:2 is missing.
    fixture.receipt(7, 3);
    assert_eq!((fixture.done.len(), fixture.errors.len()), (2, 1));
}

#[test]
fn nothing_follows_a_rejected_entry_until_it_is_confirmed() {
    let mut fixture = Fixture::new();
    fixture.deliver(0, plain(100..104));
    let rejection = Cmd::SendError(proto::CommandSendError {
        producer_id: Some(fixture.attempt),
        sequence_id: Some(101),
        error: Some(ServerError::NotAllowedError as i32),
        message: Some("too large".to_owned()),
    });
    fixture.run(Some(fixture.frames(vec![rejection])));
    assert_eq!(fixture.errors, ["the remote refused entry 7:1: too large"]);
    fixture.wait_for_retry();
    fixture.deliver(0, plain(100..104));
    fixture.receipt(7, 0);
    assert_eq!(fixture.sends.len(), 2);
    fixture.receipt(7, 1);
    assert_eq!((fixture.sends.len(), &fixture.done[..]), (4, &[0, 1][..]));
}

#[test]
fn an_entry_above_the_remotes_frame_size_is_not_sent() {
    let mut fixture = Fixture::new();
    let large = entry(1, |it| it.partition_key = Some("k".repeat(6 << 20)));
    fixture.deliver(0, plain(0..1).chain([large]).chain(plain(2..3)));
    fixture.receipt(7, 0);
    assert_eq!((fixture.sends.len(), &fixture.done[..]), (1, &[0][..]));
    assert!(
        fixture.errors[0].contains("maxMessageSize is 5242880"),
        "{:?}",
        fixture.errors
    );
}

#[test]
fn a_lost_connection_drops_the_entries_instead_of_resending_them() {
    let mut fixture = Fixture::new();
    fixture.deliver(0, plain(0..3));
    let (link, reason, before) = (fixture.link, "reset".to_owned(), fixture.attempt);
    fixture.run(Some(ReplicationInput::Network(NetworkEvent::Closed {
        link,
        reason,
    })));
    assert_eq!(
        (&fixture.errors[..], fixture.sends.len()),
        (&["reset".to_owned()][..], 3)
    );
    fixture.wait_for_retry();
    assert!(fixture.attempt != before && fixture.sends.is_empty());
}

#[test]
fn busy_replicators_share_the_window() {
    let mut fixture = Fixture::new();
    fixture.deliver(0, plain(0..2));
    fixture.receipt(7, 0);
    assert_eq!(fixture.window_bytes, 1_000_000);
    fixture.start("u");
    fixture.deliver(0, plain(0..1));
    fixture.receipt(7, 0);
    assert_eq!(fixture.window_bytes, 500_000);
}

#[test]
fn only_a_receipt_confirms_chunks_that_the_edge_links_service_has_received() {
    let mut fixture = Fixture::new();
    fixture.edge_sequence_id = Some((7 << 28) + 1);
    fixture.start("u");
    let chunk = |id| {
        entry(0, |it| {
            (it.chunk_id, it.num_chunks_from_msg) = (Some(id), Some(2))
        })
    };
    fixture.deliver(0, [chunk(0), chunk(1)]);
    assert_eq!((fixture.sends.len(), &fixture.done[..]), (1, &[][..]));
    fixture.receipt((7 << 28) + 1, 0);
    assert_eq!(fixture.done, [0, 1]);
}

#[test]
fn an_entry_that_may_be_rejected_is_followed_only_by_those_that_would_be_too() {
    let size: fn(&mut MessageMetadata, i64) = |it, level| {
        it.partition_key = Some("k".repeat(level as usize));
    };
    let delay = |it: &mut MessageMetadata, level| {
        it.deliver_at_time = Some(it.publish_time() as i64 + level);
    };
    // Chunks have no size limit.
    let encryption = |it: &mut MessageMetadata, level| {
        it.num_chunks_from_msg = Some(9);
        it.encryption_keys = Vec::from_iter((level < 2).then(|| proto::EncryptionKeys {
            key: Some("key".to_owned()),
            value: Some(Bytes::new()),
            metadata: Vec::new(),
        }));
    };
    for (set_level, levels) in [
        (size, [1, 2, 3, 1, 3, 2]),
        (delay, [1, 2, 3, 1, 3, 2]),
        (encryption, [1, 1, 2, 1, 2, 1]),
    ] {
        let mut fixture = Fixture::new();
        fixture.deliver(0, levels.map(|level| entry(0, |it| set_level(it, level))));
        for id in 0..3 {
            assert_eq!(fixture.sends.len(), 3);
            fixture.receipt(7, id);
        }
        assert_eq!(fixture.sends.len(), 6);
    }
}

#[test]
fn partitions_are_not_sent_to_a_plain_topic_that_won_the_creation() {
    let mut fixture = Fixture::new();
    fixture.is_missing = true;
    fixture.start("p-partition-0");
    assert!(!fixture.is_missing);
    assert_eq!(
        fixture.errors,
        ["this topic is partitioned, and the remote one is not"]
    );
}

#[test]
fn each_route_of_an_entry_is_a_source_of_its_own() {
    let source = |route: &[(Option<&str>, Option<&str>)], copied: &str| {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(1),
            properties: vec![KeyValue {
                key: Some("hulse.source".to_owned()),
                value: Some(copied.to_owned()),
            }],
            ..MessageMetadata::default()
        };
        let mut entry = encode_entry(&metadata, b"x");
        for &(name, replicated_from) in route {
            let changes = Changes {
                replicated_from,
                producer: name.map(|name| (name, 0)),
                ..Changes::default()
            };
            entry = Entry::parse(&entry).unwrap().rewrite(changes);
        }
        let encoded = EntryHeaders::parse(&entry).unwrap().metadata;
        hulse_chunks::relay_source(encoded, message_metadata(encoded).unwrap().producer_name())
            .unwrap()
    };
    let replicate = (None, Some("west"));
    let [shop, mall] = ["shop@7-0123abcd", "mall@7-0123abcd"].map(|it| (Some(it), None));
    let pullers = ["e@persistent://a/b/c", "e@persistent://a/b/d"];
    let [pull, other] = pullers.map(|it| (Some(it), Some(EDGE_REMOTE)));
    let routes: [&[_]; 9] = [
        &[replicate],
        &[shop, replicate],
        &[mall],
        &[shop, mall],
        &[pull],
        &[shop, pull],
        &[other, pull],
        &[replicate, pull],
        &[replicate, other],
    ];
    let sources = routes.map(|route| source(route, "a"));
    assert_eq!(BTreeSet::from(sources).len(), routes.len());
    // An application may copy the property from a message that it has consumed.
    assert_eq!(sources, routes.map(|route| source(route, "b")));
}
