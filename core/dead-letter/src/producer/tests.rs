use crate::entry::metadata_of;
use crate::{DeadLetterEffect, DeadLetterInput, DeadLetterProducer, session_of, shard_of};
use bytes::Bytes;
use hulse_events::{
    BrokerError, DeadLetterChunk, DeadLetterError, DeadLetterRequest, ErrorCode, Publish,
    SchemaData, SchemaRequest, SessionEvent, StoredEntry, TopicCommand, VersionedSchema,
};
use hulse_model::{Now, Position, SessionId, ShardId, TopicName};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};

struct Fixture {
    producer: DeadLetterProducer,
    /// Emitted commands, with the local name of their topic.
    commands: Vec<(String, TopicCommand)>,
    responses: Vec<(u64, Result<(), DeadLetterError>)>,
    /// The latest of each.
    request_id: u64,
    producer_id: u64,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            producer: DeadLetterProducer::new(ShardId(2)),
            commands: Vec::new(),
            responses: Vec::new(),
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
                    assert!(["t", "orders-sub-DLQ"].contains(&topic.local()));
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
    let published_version = |at_target: Result<Option<VersionedSchema>, BrokerError>| {
        let mut fixture = Fixture::new();
        fixture.request(5, entry(10, Some(vec![0, 0, 0, 0, 0, 0, 0, 7])));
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
        fixture.send_event(SessionEvent::Schema {
            request_id: fixture.request_id,
            result: at_target,
        });
        version(&fixture.take())
    };
    assert_eq!(
        published_version(Ok(Some(schema(2)))),
        Some(vec![0, 0, 0, 0, 0, 0, 0, 2])
    );
    let other = BrokerError::new(ErrorCode::IncompatibleSchema, "another");
    assert_eq!(
        published_version(Err(other)),
        None,
        "consumers use their own schema"
    );
}

#[test]
fn transfers_are_limited_by_count_and_bytes() {
    let mut fixture = Fixture::new();
    for op_id in 0..20 {
        fixture.request(op_id, entry(5_000_000, None));
    }
    let rejected = fixture.responses.len();
    assert_eq!(rejected, 7, "64 MB hold 13 of them");
    let busy = |(_, result)| result == Err(DeadLetterError::Busy);
    assert!(fixture.responses.iter().cloned().all(busy));
    let request_id = fixture.request_id;
    fixture.send_event(SessionEvent::TopicNeedsCreation {
        request_id,
        partitions: 1,
    });
    fixture.request(99, entry(5_000_000, None));
    assert_eq!(fixture.responses.len(), 20, "capacity is available again");
    for op_id in 100..2000 {
        fixture.request(op_id, entry(1, None));
    }
    assert_eq!(fixture.responses.len(), 20 + 901, "a thousand at a time");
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
    assert_eq!(rejected(&"s".repeat(4000)), 13, "8.6 MB each");
}

#[test]
fn nothing_is_published_between_the_chunks_of_a_message() {
    let mut fixture = Fixture::new();
    fixture.request_chunk(1, "a", 0);
    fixture.request_chunk(2, "b", 0);
    fixture.request(3, entry(10, None));
    fixture.found(0);
    fixture.ready(-1);
    fixture.stored();
    assert_eq!(fixture.take_published(), "a0");
    for (op_id, uuid, place) in [(4, "b", 1), (5, "a", 1), (6, "b", 2), (7, "a", 2)] {
        fixture.request_chunk(op_id, uuid, place);
    }
    assert_eq!(fixture.take_published(), "a0 a0 b1 b1 b1 2");
    (0..6).for_each(|_| fixture.stored());
    assert_eq!(
        fixture.responses,
        [1, 5, 7, 2, 4, 6, 3].map(|op_id| (op_id, Ok(())))
    );
    assert_eq!(
        (
            fixture.take_published().as_str(),
            fixture.producer.leftover_state()
        ),
        ("close", 0)
    );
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
    (10..2000).for_each(|op_id| fixture.request(op_id, entry(1, None)));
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

#[test]
fn a_redrive_takes_the_subscription_s_own_messages_to_their_partition() {
    let redrive = |source: &str, properties: &[(&str, &str)]| {
        let pair = |(key, value): &(&str, &str)| KeyValue {
            key: Some((*key).to_owned()),
            value: Some((*value).to_owned()),
        };
        let metadata = MessageMetadata {
            properties: properties.iter().map(pair).collect(),
            ..metadata_of(&entry(1, None)).unwrap()
        };
        let request = DeadLetterRequest {
            is_redrive: true,
            target: TopicName::parse("orders").unwrap(),
            ..request(1, encode_entry(&metadata, b"x"))
        };
        let mut fixture = Fixture::new();
        fixture.handle(DeadLetterInput::Request(
            TopicName::parse(source).unwrap(),
            request,
        ));
        fixture.found(8);
        fixture.ready(-1);
        let (to, TopicCommand::Publish(publish)) = fixture.take().pop()? else {
            panic!("not published")
        };
        assert_eq!(
            metadata_of(&publish.entry).unwrap().replicate_to,
            ["__local__", "hulse.subscription:sub"]
        );
        Some(to)
    };
    let origin = (
        "REAL_TOPIC",
        "persistent://public/default/orders-partition-5",
    );
    let returned = Some("orders-partition-5".to_owned());
    assert_eq!(
        redrive("t", &[origin, ("REAL_SUBSCRIPTION", "sub")]),
        returned
    );
    assert_eq!(redrive("orders-sub-DLQ", &[origin]), returned);
    // As the Python client 3.13 writes it.
    assert_eq!(redrive("orders-partition-5-sub-DLQ", &[origin]), returned);
    assert_eq!(redrive("t", &[origin]), None);
    assert_eq!(
        redrive("orders-sub-DLQ", &[origin, ("REAL_SUBSCRIPTION", "other")]),
        None
    );
    assert_eq!(
        redrive(
            "t",
            &[("REAL_TOPIC", "bills"), ("REAL_SUBSCRIPTION", "sub")]
        ),
        None
    );
}
