use crate::contents::metadata_of;
use crate::{DeadLetterEffect, DeadLetterInput, DeadLetterProducer, session_of, shard_of};
use bytes::Bytes;
use hulse_events::{
    BrokerError, CompatibilityStrategy, DeadLetterChunk, DeadLetterError, DeadLetterRequest,
    ErrorCode, Publish, SchemaData, SchemaRequest, SessionEvent, StoredEntry, TopicCommand,
    VersionedSchema,
};
use hulse_model::{Now, Position, SessionId, ShardId, TopicName};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::DEFAULT_MAX_MESSAGE_SIZE;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};

struct Fixture {
    producer: DeadLetterProducer,
    /// Emitted commands, with the local name of their topic.
    commands: Vec<(String, TopicCommand)>,
    responses: Vec<(u64, Result<(), DeadLetterError>)>,
    /// The latest of each.
    stored_in_spite_of_error: Vec<u32>,
    request_id: u64,
    producer_id: u64,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            producer: DeadLetterProducer::new(ShardId(2)),
            commands: Vec::new(),
            responses: Vec::new(),
            stored_in_spite_of_error: Vec::new(),
            request_id: 0,
            producer_id: 0,
        }
    }

    fn handle(&mut self, input: DeadLetterInput) {
        let mut effects = Vec::new();
        self.producer
            .handle(Now::at_millis(1000), input, &mut effects);
        for effect in effects {
            match effect {
                DeadLetterEffect::Command(to) => {
                    assert_eq!(to.session, session_of(ShardId(2)));
                    match &to.command {
                        TopicCommand::FindTopic { request_id, .. }
                        | TopicCommand::Schema { request_id, .. } => self.request_id = *request_id,
                        TopicCommand::AddProducer(add) => self.producer_id = add.producer_id,
                        _ => {}
                    }
                    self.commands
                        .push((to.topic.local().to_owned(), to.command));
                }
                DeadLetterEffect::Response(topic, response) => {
                    assert_eq!(topic.local(), "t");
                    self.stored_in_spite_of_error = response.stored;
                    self.responses
                        .push((response.op_id, response.result.map(drop)));
                }
            }
        }
    }

    fn send_event(&mut self, event: SessionEvent) {
        self.handle(DeadLetterInput::Event(event));
    }

    fn request(&mut self, op_id: u64, entry: Bytes) {
        let from = TopicName::parse("t").unwrap();
        self.handle(DeadLetterInput::Request(from, request(op_id, entry)));
    }

    /// A request that is sent before the previous one is answered.
    fn request_next(&mut self, op_id: u64, entry: Bytes) {
        let request = DeadLetterRequest {
            follows: true,
            ..request(op_id, entry)
        };
        let from = TopicName::parse("t").unwrap();
        self.handle(DeadLetterInput::Request(from, request));
    }

    fn refuse(&mut self) {
        self.send_event(SessionEvent::NotStored {
            producer_id: self.producer_id,
            sequence_id: 0,
            highest_sequence_id: None,
            error: BrokerError::new(ErrorCode::NotAllowedError, "too large"),
        });
    }

    /// `place` is the chunk's id, of three.
    fn request_chunk(&mut self, op_id: u64, uuid: &str, place: u32) {
        let chunk = DeadLetterChunk {
            uuid: uuid.to_owned(),
            is_first: place == 0,
            is_last: place == 2,
        };
        let request = DeadLetterRequest {
            chunk: Some(chunk),
            ..request(op_id, entry(10, None))
        };
        self.handle(DeadLetterInput::Request(
            TopicName::parse("t").unwrap(),
            request,
        ));
    }

    /// The uuid and sequence id of each published entry, and `close` for a closed producer.
    fn take_published(&mut self) -> String {
        let text = |(_, command)| match command {
            TopicCommand::Publish(it) => Some(format!(
                "{}{}",
                metadata_of(&it.entry)?.uuid(),
                it.sequence_id
            )),
            TopicCommand::CloseProducer { .. } => Some("close".to_owned()),
            _ => None,
        };
        Vec::from_iter(self.take().into_iter().filter_map(text)).join(" ")
    }

    fn found(&mut self, partitions: u32) {
        self.send_event(SessionEvent::TopicFound {
            incarnation: 0,
            request_id: self.request_id,
            partitions,
        });
    }

    fn ready(&mut self, last_sequence_id: i64) {
        let id = self.producer_id;
        self.send_event(SessionEvent::ProducerReady {
            request_id: id,
            producer_id: id,
            name: String::new(),
            last_sequence_id,
            topic_epoch: None,
            ready: true,
        });
    }

    fn stored(&mut self) {
        self.send_event(SessionEvent::Stored {
            producer_id: self.producer_id,
            sequence_id: 0,
            highest_sequence_id: None,
            position: Position::new(9, 9),
        });
    }

    fn take(&mut self) -> Vec<(String, TopicCommand)> {
        std::mem::take(&mut self.commands)
    }
}

fn request(op_id: u64, entry: Bytes) -> DeadLetterRequest {
    DeadLetterRequest {
        op_id,
        target: TopicName::parse("graves").unwrap(),
        subscription: "sub".to_owned(),
        is_redrive: false,
        initial_subscription: Some("kept".to_owned()),
        role: None,
        entry: StoredEntry {
            position: Position::new(1, op_id as i64),
            body: entry,
        },
        remaining: None,
        chunk: None,
        follows: false,
        attempts: 3,
        last_consumer: Some("worker".to_owned()),
        message_size_max: DEFAULT_MAX_MESSAGE_SIZE,
    }
}

fn entry(bytes: usize, schema_version: Option<Vec<u8>>) -> Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(1),
        publish_time: Some(1),
        schema_version: schema_version.map(Into::into),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &vec![b'x'; bytes])
}

/// The schema version of a published entry.
fn version(commands: &[(String, TopicCommand)]) -> Option<Vec<u8>> {
    let [(_, TopicCommand::Publish(Publish { entry, .. }))] = commands else {
        panic!("{commands:?}");
    };
    let headers = EntryHeaders::parse(entry).unwrap();
    let metadata: MessageMetadata = Message::decode(headers.metadata).unwrap();
    metadata.schema_version.map(|bytes| bytes.to_vec())
}

fn schema(version: i64) -> VersionedSchema {
    VersionedSchema {
        version,
        schema: SchemaData::default(),
        stored_ms: 0,
    }
}

#[test]
fn session_id_is_distinct_from_connections() {
    assert_eq!(shard_of(session_of(ShardId(7))), Some(ShardId(7)));
    assert_eq!(shard_of(SessionId(1)), None);
    assert_eq!(shard_of(SessionId(u64::MAX / 2)), None);
}

#[test]
fn source_gets_response_after_entry_is_stored() {
    let mut fixture = Fixture::new();
    fixture.request(5, entry(10, None));
    assert!(matches!(
        fixture.take()[..],
        [(
            _,
            TopicCommand::FindTopic {
                may_create: true,
                ..
            }
        )]
    ));
    fixture.found(3);
    let commands = fixture.take();
    let [(to, TopicCommand::AddProducer(add))] = &commands[..] else {
        panic!("{commands:?}");
    };
    assert_eq!(to, "graves-partition-2", "routed by entry id");
    let name = add.name.as_deref().unwrap();
    assert!(
        name.starts_with("persistent://public/default/t-sub-"),
        "{name}"
    );
    assert_eq!(add.initial_subscription.as_deref(), Some("kept"));
    fixture.ready(-1);
    assert!(matches!(
        &fixture.take()[..],
        [(_, TopicCommand::Publish(_))]
    ));
    assert_eq!(fixture.responses, []);
    fixture.stored();
    assert_eq!(fixture.responses, [(5, Ok(()))]);
    assert!(matches!(
        fixture.take()[..],
        [(_, TopicCommand::CloseProducer { .. })]
    ));
    fixture.stored();
    assert_eq!(fixture.responses.len(), 1, "only one response");
}

/// After a seek a message can be dead-lettered again, long after its first copy was consumed.
#[test]
fn repeated_dead_letter_is_not_deduplicated() {
    let mut fixture = Fixture::new();
    let mut names = Vec::new();
    for _ in 0..2 {
        fixture.request(5, entry(10, None));
        fixture.found(0);
        let commands = fixture.take();
        let Some((_, TopicCommand::AddProducer(add))) = commands.last() else {
            panic!("{commands:?}");
        };
        names.push(add.name.clone());
        fixture.ready(-1);
        let commands = fixture.take();
        assert!(matches!(&commands[..], [(_, TopicCommand::Publish(_))]));
        fixture.stored();
        fixture.take();
    }
    assert_ne!(names[0], names[1], "a topic that deduplicates takes both");
}

/// If the clock is set back, a transfer can reuse a producer name of an earlier process.
#[test]
fn reused_producer_name_continues_sequence_ids() {
    let mut fixture = Fixture::new();
    fixture.request(5, entry(10, None));
    fixture.found(0);
    fixture.take();
    fixture.ready(7);
    let commands = fixture.take();
    let [(_, TopicCommand::Publish(publish))] = &commands[..] else {
        panic!("{commands:?}");
    };
    assert_eq!(publish.sequence_id, 8);
    let metadata = metadata_of(&publish.entry).unwrap();
    assert_eq!(metadata.sequence_id, Some(8));
}

/// A consumer needs all chunks of a message to reassemble it.
#[test]
fn same_key_or_chunk_uuid_uses_same_partition() {
    let partition = |entry_id: u64, change: fn(&mut MessageMetadata)| {
        let mut metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(1),
            publish_time: Some(1),
            ..MessageMetadata::default()
        };
        change(&mut metadata);
        let mut fixture = Fixture::new();
        fixture.request(entry_id, encode_entry(&metadata, b"x"));
        fixture.found(1000);
        fixture.take().pop().map(|(to, _)| to)
    };
    let chunk = |metadata: &mut MessageMetadata| metadata.uuid = Some("one".to_owned());
    let keyed = |metadata: &mut MessageMetadata| metadata.partition_key = Some("k".to_owned());
    assert_eq!(partition(1, chunk), partition(2, chunk));
    assert_eq!(partition(1, keyed), partition(2, keyed));
    assert_ne!(partition(1, |_| {}), partition(2, |_| {}));
}

#[test]
fn every_failure_produces_a_response() {
    let error = || BrokerError::new(ErrorCode::PersistenceError, "no");
    let (request_id, producer_id) = ((1 << 20) + 1, (1 << 20) + 2);
    let events = [
        (
            0,
            SessionEvent::TopicRejected {
                request_id,
                error: error(),
            },
        ),
        (
            0,
            SessionEvent::TopicNeedsCreation {
                request_id,
                partitions: 4,
            },
        ),
        (
            1,
            SessionEvent::ProducerRejected {
                request_id,
                producer_id,
                error: error(),
            },
        ),
        (
            2,
            SessionEvent::NotStored {
                producer_id,
                sequence_id: 0,
                highest_sequence_id: None,
                error: error(),
            },
        ),
        (2, SessionEvent::Dropped { producer_id }),
        (2, SessionEvent::CloseProducer { producer_id }),
        (2, SessionEvent::UnloadedProducer { producer_id }),
    ];
    for (stage, event) in events {
        let mut fixture = Fixture::new();
        fixture.request(5, entry(10, None));
        if stage > 0 {
            fixture.found(0);
        }
        if stage > 1 {
            fixture.ready(-1);
        }
        fixture.send_event(event.clone());
        let [(5, Err(DeadLetterError::Rejected(text)))] = &fixture.responses[..] else {
            panic!("{event:?}: {:?}", fixture.responses);
        };
        assert!(
            text.starts_with("persistent://public/default/graves: "),
            "{text}"
        );
    }
}

#[test]
fn schema_is_registered_with_target() {
    let register = |is_redrive: bool, at_target| {
        let mut fixture = Fixture::new();
        let request = DeadLetterRequest {
            is_redrive,
            ..request(5, entry(10, Some(vec![0, 0, 0, 0, 0, 0, 0, 7])))
        };
        let from = TopicName::parse("t").unwrap();
        fixture.handle(DeadLetterInput::Request(from, request));
        fixture.found(0);
        fixture.take();
        fixture.ready(-1);
        let commands = fixture.take();
        let [(home, TopicCommand::Schema { request, .. })] = &commands[..] else {
            panic!("{commands:?}");
        };
        assert_eq!(
            (home.as_str(), request),
            ("t", &SchemaRequest::Get { version: Some(7) })
        );
        fixture.send_event(SessionEvent::Schema {
            request_id: fixture.request_id,
            result: Ok(Some(schema(7))),
        });
        let commands = fixture.take();
        let [
            (
                home,
                TopicCommand::Schema {
                    request:
                        SchemaRequest::Check {
                            purpose: hulse_events::SchemaPurpose::Register,
                            strategy,
                            ..
                        },
                    ..
                },
            ),
        ] = &commands[..]
        else {
            panic!("{commands:?}");
        };
        assert_eq!(home, "graves");
        let takes_any = *strategy == Some(CompatibilityStrategy::AlwaysCompatible);
        assert_eq!(takes_any, !is_redrive);
        fixture.send_event(SessionEvent::Schema {
            request_id: fixture.request_id,
            result: at_target,
        });
        fixture
    };
    let published = register(false, Ok(Some(schema(2)))).take();
    assert_eq!(version(&published), Some(vec![0, 0, 0, 0, 0, 0, 0, 2]));
    // Consumers would decode it with another schema.
    let other = BrokerError::new(ErrorCode::IncompatibleSchema, "another");
    let mut fixture = register(true, Err(other));
    assert_eq!(fixture.take_published(), "close");
    assert!(matches!(
        fixture.responses[..],
        [(5, Err(DeadLetterError::Unfit { .. }))]
    ));
}

/// How many of these requests are taken.
fn flood(fixture: &mut Fixture, tenant: &str, target: &str, bytes: usize, count: u64) -> usize {
    let busy_before = fixture.responses.len();
    for op_id in 0..count {
        let request = DeadLetterRequest {
            target: TopicName::parse(target).unwrap(),
            ..request(op_id, entry(bytes, None))
        };
        let source = TopicName::parse(&format!("{tenant}/ns/t")).unwrap();
        fixture.handle(DeadLetterInput::Request(source, request));
    }
    count as usize - (fixture.responses.len() - busy_before)
}

#[test]
fn a_slow_target_leaves_room_for_other_targets_and_tenants() {
    for (bytes, per_target, reserve) in [(1, 250, 64), (4_000_000, 4, 1)] {
        let mut fixture = Fixture::new();
        let count = per_target as u64 + 3;
        for target in ["a", "b", "c", "d"] {
            assert_eq!(flood(&mut fixture, "one", target, bytes, count), per_target);
        }
        assert_eq!(flood(&mut fixture, "one", "e", bytes, count), 0);
        assert_eq!(flood(&mut fixture, "two", "f", bytes, count), reserve);
        let source = TopicName::parse("one/ns/t").unwrap();
        fixture.handle(DeadLetterInput::Cancel(source));
        assert_eq!(flood(&mut fixture, "one", "e", bytes, count), per_target);
    }
}

#[test]
fn no_request_overtakes_a_refused_one() {
    let mut fixture = Fixture::new();
    fixture.request(1, entry(1, None));
    fixture.request_next(2, entry(1, None));
    fixture.request_next(3, entry(1, Some(vec![0; 8])));
    fixture.found(0);
    fixture.ready(-1);
    assert_eq!(fixture.take_published(), "0 1");
    fixture.refuse();
    // The subscription has sent it before it learnt of that.
    fixture.request_next(4, entry(1, None));
    assert!(matches!(
        fixture.responses[..],
        [
            (1, Err(DeadLetterError::Unfit { .. })),
            (2, Err(DeadLetterError::Busy)),
            (3, Err(DeadLetterError::Busy)),
            (4, Err(DeadLetterError::Busy)),
        ]
    ));
    assert_eq!(fixture.take_published(), "close");
    assert_eq!(fixture.producer.leftover_state(), 0);
}

#[test]
fn a_refusal_within_a_batch_names_the_stored_messages_and_the_keys() {
    let mut batch = BatchBuilder::new();
    for key in ["a", "b", "c"] {
        let single = SingleMessageMetadata {
            partition_key: Some(key.to_owned()),
            ..SingleMessageMetadata::default()
        };
        batch.push(single, b"x");
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(3),
        ..metadata_of(&entry(1, None)).unwrap()
    };
    let mut fixture = Fixture::new();
    fixture.request(1, encode_entry(&metadata, &batch.finish()));
    fixture.found(0);
    fixture.ready(-1);
    fixture.stored();
    fixture.refuse();
    let [(1, Err(DeadLetterError::Unfit { keys, .. }))] = &fixture.responses[..] else {
        panic!("{:?}", fixture.responses);
    };
    assert_eq!(keys.len(), 3);
    assert_eq!(fixture.stored_in_spite_of_error, [0]);
}

#[test]
fn cancel_affects_only_unsent_transfers() {
    let mut fixture = Fixture::new();
    fixture.request(1, entry(1, None));
    fixture.found(0);
    fixture.ready(-1);
    // They wait for their schema.
    for op_id in 2..=3 {
        fixture.request(op_id, entry(1, Some(vec![0; 8])));
    }
    fixture.handle(DeadLetterInput::Cancel(TopicName::parse("other").unwrap()));
    assert_eq!(fixture.responses, []);
    fixture.handle(DeadLetterInput::Cancel(TopicName::parse("t").unwrap()));
    let busy = Err(DeadLetterError::Busy);
    assert_eq!(fixture.responses, [(2, busy.clone()), (3, busy)]);
    fixture.stored();
    assert_eq!(fixture.responses.last(), Some(&(1, Ok(()))));
    assert_eq!(fixture.producer.leftover_state(), 0);
}

#[test]
fn batch_memory_estimate_includes_names() {
    let rejected = |subscription: &str| {
        let mut fixture = Fixture::new();
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(1),
            publish_time: Some(1),
            num_messages_in_batch: Some(1000),
            ..MessageMetadata::default()
        };
        for op_id in 0..20 {
            let mut request = request(op_id, encode_entry(&metadata, b""));
            request.subscription = subscription.to_owned();
            let from = TopicName::parse("t").unwrap();
            fixture.handle(DeadLetterInput::Request(from, request));
        }
        fixture.responses.len()
    };
    assert_eq!(rejected("sub"), 0);
    assert_eq!(rejected(&"s".repeat(2000)), 18, "6.6 MB each");
}

#[test]
fn the_chunks_of_a_message_share_a_producer_and_a_sequence_id() {
    let mut fixture = Fixture::new();
    fixture.request_chunk(1, "a", 0);
    fixture.found(0);
    fixture.ready(-1);
    fixture.stored();
    assert_eq!(fixture.take_published(), "a0");
    fixture.request_chunk(2, "a", 1);
    fixture.request_chunk(3, "a", 2);
    fixture.request_next(4, entry(10, None));
    assert_eq!(fixture.take_published(), "a0 a0 1");
    (0..3).for_each(|_| fixture.stored());
    assert_eq!(fixture.responses, [1, 2, 3, 4].map(|op_id| (op_id, Ok(()))));
    assert_eq!(fixture.take_published(), "close");
    assert_eq!(fixture.producer.leftover_state(), 0);
}

/// The topic then abandons the message at once.
#[test]
fn a_broken_copy_closes_its_producer_and_holds_up_nothing() {
    let error = BrokerError::new(ErrorCode::NotAllowedError, "no");
    for is_refused in [false, true] {
        let mut fixture = Fixture::new();
        fixture.request_chunk(1, "a", 0);
        fixture.found(0);
        fixture.ready(-1);
        if is_refused {
            let (producer_id, error) = (fixture.producer_id, error.clone());
            fixture.send_event(SessionEvent::NotStored {
                producer_id,
                sequence_id: 0,
                highest_sequence_id: None,
                error,
            });
        } else {
            fixture.handle(DeadLetterInput::Cancel(TopicName::parse("t").unwrap()));
            fixture.stored();
        }
        fixture.request_chunk(2, "a", 1);
        assert_eq!(
            fixture.responses.last(),
            Some(&(2, Err(DeadLetterError::Busy)))
        );
        assert_eq!(
            (
                fixture.take_published().as_str(),
                fixture.producer.leftover_state()
            ),
            ("a0 close", 0)
        );
    }
}

#[test]
fn the_open_copy_goes_on_when_the_queue_is_full() {
    let mut fixture = Fixture::new();
    fixture.request_chunk(1, "a", 0);
    fixture.found(0);
    fixture.ready(-1);
    flood(&mut fixture, "public", "graves", 1, 300);
    fixture.request_chunk(2, "a", 1);
    assert_eq!(fixture.take_published(), "a0 a0");
}

/// An older broker stores a resent chunk twice, which makes the message unreadable.
#[test]
fn a_reopened_producer_fails_only_a_chunk() {
    for is_chunk in [false, true] {
        let mut fixture = Fixture::new();
        match is_chunk {
            true => fixture.request_chunk(1, "a", 0),
            false => fixture.request(1, entry(10, None)),
        }
        fixture.found(0);
        fixture.ready(-1);
        fixture.ready(-1);
        fixture.stored();
        assert_eq!(
            (
                fixture.responses[0].1.is_err(),
                fixture.producer.leftover_state()
            ),
            (is_chunk, 0)
        );
    }
}
