//! A replicator against a scripted remote. Receipts have the forms of Apache Pulsar 4.0.8.

use crate::{
    NetworkEvent, NetworkRequest, Replication, ReplicationEffect, ReplicationInput,
    ReplicationSettings,
};
use bytes::Bytes;
use hulse_events::replication::{
    EDGE_REMOTE, ReplicatorOptions, ReplicatorRequest, ReplicatorUpdate,
};
use hulse_events::source_stamp::{DeliverySource, SourceEpoch, SourceStamp};
use hulse_events::{Delivery, SessionEvent};
use hulse_model::{Now, Position, ShardId, TopicName};
use hulse_pulsar_wire::client::ClientFrame;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::lenient::message_metadata;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{self, CommandSend, KeyValue, MessageMetadata, ServerError};
use hulse_pulsar_wire::replication::{origin, stamp};
use std::collections::VecDeque;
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
    server_version: &'static str,
    /// Set once the remote is the edge link's service: its last sequence id.
    edge_sequence_id: Option<i64>,
    /// That of the entries to be delivered.
    epoch: SourceEpoch,
    producer_names: Vec<String>,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with_remote("Pulsar Server4.0.8")
    }

    fn with_remote(server_version: &'static str) -> Fixture {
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
            server_version,
            edge_sequence_id: None,
            epoch: SourceEpoch::default(),
            producer_names: Vec::new(),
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
                    server_version: Some(self.server_version.to_owned()),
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
                    let is_first =
                        crate::replicator::attempt_of(it.producer_id()) == it.producer_id();
                    let cluster = if is_first { "a" } else { "a@chunks" };
                    assert_eq!(it.producer_name(), format!("pulsar.repl.{cluster}-->b"));
                }
                self.producer_names.push(it.producer_name().to_owned());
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
        for (entry, id) in entries.into_iter().zip(first..) {
            self.deliver_one(id, None, entry);
        }
    }

    fn deliver_one(&mut self, id: i64, interleaved_end: Option<i64>, entry: Bytes) {
        let stamp = SourceStamp {
            position: Position::new(7, interleaved_end.unwrap_or(id)),
            epoch: self.epoch,
        };
        let sources = vec![DeliverySource {
            stamp,
            is_interleaved: interleaved_end.is_some(),
        }];
        let deliveries = vec![Delivery {
            position: Position::new(7, id),
            redelivery_count: 0,
            ack_set: None,
            permits: 1,
            epoch: None,
            entry,
        }];
        let consumer_id = self.attempt;
        for event in [
            SessionEvent::DeliverySources {
                consumer_id,
                sources,
            },
            SessionEvent::Deliver {
                consumer_id,
                deliveries,
            },
        ] {
            self.run(Some(ReplicationInput::Event(event)));
        }
    }

    /// Delivers the log `A0 A1 x A2`, and confirms each send. Returns the metadata that was sent.
    fn relay_interleaved(&mut self) -> Vec<Vec<u8>> {
        self.deliver(2, plain(0..1));
        for (chunk_id, id) in [(0, 0), (1, 1), (2, 3)] {
            self.deliver_one(id, Some(3), chunk(chunk_id, 3));
        }
        let mut confirmed = Vec::new();
        while let Some((send, entry)) = self.sends.get(confirmed.len()) {
            let mut in_flight = self.sends[confirmed.len()..].iter();
            assert!(in_flight.all(|(other, _)| other.producer_id == send.producer_id));
            confirmed.push(EntryHeaders::parse(entry).unwrap().metadata.to_vec());
            let receipt = proto::CommandSendReceipt {
                producer_id: send.producer_id,
                sequence_id: send.sequence_id,
                ..Default::default()
            };
            self.run(Some(self.frames(vec![Cmd::SendReceipt(receipt)])));
        }
        assert_eq!(self.done.last(), Some(&3));
        confirmed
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

fn chunk(id: i32, count: i32) -> Bytes {
    entry(0, |metadata| {
        metadata.uuid = Some("A".to_owned());
        (metadata.chunk_id, metadata.num_chunks_from_msg) = (Some(id), Some(count));
    })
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
fn only_a_receipt_confirms_the_last_chunk_that_the_edge_links_service_has_received() {
    let mut fixture = Fixture::new();
    fixture.edge_sequence_id = Some((7 << 28) + 1);
    fixture.start("u");
    fixture.deliver(0, [chunk(0, 2), chunk(1, 2)]);
    assert_eq!((fixture.sends.len(), &fixture.done[..]), (1, &[0][..]));
    fixture.receipt((7 << 28) + 1, 0);
    assert_eq!(fixture.done, [0, 1]);
}

#[test]
fn only_an_apache_service_gets_each_run_of_positions_under_a_name_of_its_own() {
    for (version, name_count) in [("Pulsar Server4.0.8", 3), ("Hulse/0.3.0", 1)] {
        let mut fixture = Fixture::with_remote(version);
        fixture.edge_sequence_id = Some(-1);
        fixture.producer_names.clear();
        fixture.start("u");
        for (id, (opening, rewinds)) in (0..).zip([(0, 0), (5, 0), (5, 0), (5, 1)]) {
            (fixture.epoch.opening, fixture.epoch.rewinds) = (opening, rewinds);
            fixture.deliver(id, plain(0..1));
        }
        let mut confirmed = 0;
        while let Some((send, _)) = fixture.sends.get(confirmed) {
            let mut in_flight = fixture.sends[confirmed..].iter();
            assert!(in_flight.all(|(other, _)| other.producer_id == send.producer_id));
            let receipt = proto::CommandSendReceipt {
                producer_id: send.producer_id,
                sequence_id: send.sequence_id,
                ..Default::default()
            };
            fixture.run(Some(fixture.frames(vec![Cmd::SendReceipt(receipt)])));
            confirmed += 1;
        }
        assert_eq!(
            (&fixture.done[..], fixture.errors.len()),
            (&[0, 1, 2, 3][..], 0)
        );
        let names = std::collections::BTreeSet::from_iter(&fixture.producer_names);
        assert_eq!(names.len(), name_count, "{names:?}");
    }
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
fn positions_rise_for_each_producer_on_apache_pulsar() {
    let mut fixture = Fixture::new();
    let sent = fixture.relay_interleaved();
    let found = fixture
        .sends
        .iter()
        .zip(&sent)
        .map(|((send, _), metadata)| {
            (
                send.producer_id() == fixture.attempt,
                origin(metadata).position.unwrap().1,
            )
        });
    assert_eq!(
        Vec::from_iter(found),
        [
            (true, 2),
            (false, 3 << 31),
            (false, (3 << 31) + 1),
            (true, 3)
        ]
    );
    assert!(sent.iter().all(|metadata| stamp(metadata).is_none()));
}

#[test]
fn hulse_gets_stamps_and_no_position_that_an_older_version_would_drop() {
    let sent = Fixture::with_remote("Hulse/0.2.0").relay_interleaved();
    let found = sent.iter().map(|metadata| {
        let stamp = SourceStamp::decode(stamp(metadata).unwrap(), "a").unwrap();
        (stamp.position.entry, origin(metadata).position)
    });
    assert_eq!(
        Vec::from_iter(found),
        [(2, Some((7, 2))), (3, None), (3, None), (3, Some((7, 3)))]
    );
}

#[test]
fn an_apache_service_gets_all_interleaved_chunks_unless_it_has_the_last() {
    for (stored, expected) in [(2, &[2, 0, 1, 3][..]), (3, &[2, 3])] {
        let mut fixture = Fixture::new();
        fixture.edge_sequence_id = Some((7 << 28) + stored);
        fixture.start("u");
        fixture.relay_interleaved();
        let ids = fixture
            .sends
            .iter()
            .map(|(send, _)| send.sequence_id() - (7 << 28));
        assert_eq!(Vec::from_iter(ids), expected);
        assert!(fixture.sends[1..].iter().all(|(send, _)| send.is_chunk()));
    }
}

#[test]
fn a_message_does_not_expire_after_its_first_chunk() {
    let mut fixture = Fixture::with_remote("Hulse/0.2.0");
    let old = |id| {
        entry(0, |metadata| {
            *metadata =
                message_metadata(EntryHeaders::parse(&chunk(id, 2)).unwrap().metadata).unwrap();
            metadata.publish_time = Some(metadata.publish_time() - 60_000);
        })
    };
    fixture.deliver_one(0, Some(2), old(0));
    fixture.millis += 1000;
    fixture.deliver_one(2, Some(2), old(1));
    assert_eq!((fixture.sends.len(), fixture.expired), (2, 0));
}
