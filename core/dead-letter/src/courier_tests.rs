use crate::copies::metadata_of;
use crate::{Courier, CourierEffect, CourierInput, session_of, shard_of};
use bytes::Bytes;
use hulse_events::{
    Forward, NotForwarded, Publish, Refusal, RefusalCode, SchemaAsk, SchemaFound, SchemaText,
    SessionLetter, StoredEntry, TopicLetter,
};
use hulse_model::{Now, Position, SessionId, ShardId, TopicName};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::MessageMetadata;

struct Desk {
    courier: Courier,
    /// To whom it wrote, and what.
    said: Vec<(String, TopicLetter)>,
    answers: Vec<(u64, Result<(), NotForwarded>)>,
}

impl Desk {
    fn new() -> Desk {
        Desk {
            courier: Courier::new(ShardId(2)),
            said: Vec::new(),
            answers: Vec::new(),
        }
    }

    fn tell(&mut self, input: CourierInput) {
        let mut effects = Vec::new();
        self.courier
            .handle(Now::at_millis(1000), input, &mut effects);
        for effect in effects {
            match effect {
                CourierEffect::Letter(to) => {
                    assert_eq!(to.session, session_of(ShardId(2)));
                    self.said.push((to.topic.local().to_owned(), to.letter));
                }
                CourierEffect::Answer(topic, answer) => {
                    assert_eq!(topic.local(), "t");
                    self.answers.push((answer.ticket, answer.result));
                }
            }
        }
    }

    fn hear(&mut self, letter: SessionLetter) {
        self.tell(CourierInput::LetterCame(letter));
    }

    fn forward(&mut self, ticket: u64, entry: Bytes) {
        let from = TopicName::parse("t").unwrap();
        self.tell(CourierInput::Forward(from, forward(ticket, entry)));
    }

    fn found(&mut self, request_id: u64, partitions: u32) {
        self.hear(SessionLetter::TopicFound {
            request_id,
            partitions,
        });
    }

    fn ready(&mut self, id: u64, last_sequence_id: i64) {
        self.hear(SessionLetter::ProducerReady {
            request_id: id,
            producer_id: id,
            name: String::new(),
            last_sequence_id,
            topic_epoch: None,
            ready: true,
        });
    }

    fn stored(&mut self, producer_id: u64) {
        self.hear(SessionLetter::Stored {
            producer_id,
            sequence_id: 0,
            highest_sequence_id: None,
            position: Position::new(9, 9),
        });
    }

    fn take(&mut self) -> Vec<(String, TopicLetter)> {
        std::mem::take(&mut self.said)
    }
}

fn forward(ticket: u64, entry: Bytes) -> Forward {
    Forward {
        ticket,
        target: TopicName::parse("graves").unwrap(),
        subscription: "sub".to_owned(),
        initial_subscription: Some("kept".to_owned()),
        entry: StoredEntry {
            position: Position::new(1, ticket as i64),
            body: entry,
        },
        remaining: None,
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

/// The version of the schema that a published entry names.
fn version(said: &[(String, TopicLetter)]) -> Option<Vec<u8>> {
    let [(_, TopicLetter::Publish(Publish { entry, .. }))] = said else {
        panic!("{said:?}");
    };
    let headers = EntryHeaders::parse(entry).unwrap();
    let metadata: MessageMetadata = Message::decode(headers.metadata).unwrap();
    metadata.schema_version.map(|bytes| bytes.to_vec())
}

fn schema(version: i64) -> SchemaFound {
    SchemaFound {
        version,
        schema: SchemaText::default(),
        stored_ms: 0,
    }
}

#[test]
fn its_session_is_no_connection() {
    assert_eq!(shard_of(session_of(ShardId(7))), Some(ShardId(7)));
    assert_eq!(shard_of(SessionId(1)), None);
    assert_eq!(shard_of(SessionId(u64::MAX / 2)), None);
}

#[test]
fn who_gives_something_up_hears_when_it_is_stored() {
    let mut desk = Desk::new();
    desk.forward(5, entry(10, None));
    assert!(matches!(
        desk.take()[..],
        [(
            _,
            TopicLetter::FindTopic {
                may_create: true,
                ..
            }
        )]
    ));
    desk.found(1, 3);
    let said = desk.take();
    let [(to, TopicLetter::AddProducer(add))] = &said[..] else {
        panic!("{said:?}");
    };
    assert_eq!(to, "graves-partition-2", "its share");
    let name = add.name.as_deref().unwrap();
    assert!(
        name.starts_with("persistent://public/default/t-sub-"),
        "{name}"
    );
    assert_eq!(add.initial_subscription.as_deref(), Some("kept"));
    desk.ready(1, -1);
    assert!(matches!(&desk.take()[..], [(_, TopicLetter::Publish(_))]));
    assert_eq!(desk.answers, []);
    desk.stored(1);
    assert_eq!(desk.answers, [(5, Ok(()))]);
    assert!(matches!(
        desk.take()[..],
        [(_, TopicLetter::CloseProducer { .. })]
    ));
    desk.stored(1);
    assert_eq!(desk.answers.len(), 1, "nobody hears of it twice");
}

/// Somebody went back, and it was given up again: its first copy may be consumed long since.
#[test]
fn what_is_given_up_again_arrives_again() {
    let mut desk = Desk::new();
    let mut names = Vec::new();
    for id in 1..=2 {
        desk.forward(5, entry(10, None));
        desk.found(id, 0);
        let said = desk.take();
        let Some((_, TopicLetter::AddProducer(add))) = said.last() else {
            panic!("{said:?}");
        };
        names.push(add.name.clone());
        desk.ready(id, -1);
        let said = desk.take();
        assert!(matches!(&said[..], [(_, TopicLetter::Publish(_))]));
        desk.stored(id);
        desk.take();
    }
    assert_ne!(names[0], names[1], "a topic that deduplicates takes both");
}

/// The clock was put back, and an errand has the name of one of an earlier process.
#[test]
fn a_name_that_was_used_before_counts_on() {
    let mut desk = Desk::new();
    desk.forward(5, entry(10, None));
    desk.found(1, 0);
    desk.take();
    desk.ready(1, 7);
    let said = desk.take();
    let [(_, TopicLetter::Publish(publish))] = &said[..] else {
        panic!("{said:?}");
    };
    assert_eq!(publish.sequence_id, 8);
    let metadata = metadata_of(&publish.entry).unwrap();
    assert_eq!(metadata.sequence_id, Some(8));
}

/// The chunks of a message are put together by whoever reads all of them.
#[test]
fn what_belongs_together_goes_to_one_partition() {
    let partition = |entry_id: u64, change: fn(&mut MessageMetadata)| {
        let mut metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(1),
            publish_time: Some(1),
            ..MessageMetadata::default()
        };
        change(&mut metadata);
        let mut desk = Desk::new();
        desk.forward(entry_id, encode_entry(&metadata, b"x"));
        desk.found(1, 1000);
        desk.take().pop().map(|(to, _)| to)
    };
    let chunk = |metadata: &mut MessageMetadata| metadata.uuid = Some("one".to_owned());
    let keyed = |metadata: &mut MessageMetadata| metadata.partition_key = Some("k".to_owned());
    assert_eq!(partition(1, chunk), partition(2, chunk));
    assert_eq!(partition(1, keyed), partition(2, keyed));
    assert_ne!(partition(1, |_| {}), partition(2, |_| {}));
}

#[test]
fn every_no_is_an_answer() {
    let refusal = || Refusal::new(RefusalCode::PersistenceError, "no");
    let (request_id, producer_id) = (1, 1);
    let letters = [
        (
            0,
            SessionLetter::TopicRefused {
                request_id,
                refusal: refusal(),
            },
        ),
        (
            0,
            SessionLetter::TopicToBeMade {
                request_id,
                partitions: 4,
            },
        ),
        (
            1,
            SessionLetter::ProducerRefused {
                request_id,
                producer_id,
                refusal: refusal(),
            },
        ),
        (
            2,
            SessionLetter::NotStored {
                producer_id,
                sequence_id: 0,
                highest_sequence_id: None,
                refusal: refusal(),
            },
        ),
        (2, SessionLetter::Dropped { producer_id }),
        (2, SessionLetter::CloseProducer { producer_id }),
        (2, SessionLetter::UnloadedProducer { producer_id }),
    ];
    for (stage, letter) in letters {
        let mut desk = Desk::new();
        desk.forward(5, entry(10, None));
        if stage > 0 {
            desk.found(1, 0);
        }
        if stage > 1 {
            desk.ready(1, -1);
        }
        desk.hear(letter.clone());
        let [(5, Err(NotForwarded::Refused(text)))] = &desk.answers[..] else {
            panic!("{letter:?}: {:?}", desk.answers);
        };
        assert!(
            text.starts_with("persistent://public/default/graves: "),
            "{text}"
        );
    }
}

#[test]
fn a_schema_goes_with_its_message() {
    let carried = |at_target: Result<Option<SchemaFound>, Refusal>| {
        let mut desk = Desk::new();
        desk.forward(5, entry(10, Some(vec![0, 0, 0, 0, 0, 0, 0, 7])));
        desk.found(1, 0);
        desk.take();
        desk.ready(1, -1);
        let said = desk.take();
        let [(home, TopicLetter::Schema { ask, .. })] = &said[..] else {
            panic!("{said:?}");
        };
        assert_eq!(
            (home.as_str(), ask),
            ("t", &SchemaAsk::Get { version: Some(7) })
        );
        desk.hear(SessionLetter::Schema {
            request_id: 1,
            result: Ok(Some(schema(7))),
        });
        let said = desk.take();
        let [
            (
                home,
                TopicLetter::Schema {
                    ask: SchemaAsk::Put { .. },
                    ..
                },
            ),
        ] = &said[..]
        else {
            panic!("{said:?}");
        };
        assert_eq!(home, "graves");
        desk.hear(SessionLetter::Schema {
            request_id: 1,
            result: at_target,
        });
        version(&desk.take())
    };
    assert_eq!(
        carried(Ok(Some(schema(2)))),
        Some(vec![0, 0, 0, 0, 0, 0, 0, 2])
    );
    let other = Refusal::new(RefusalCode::IncompatibleSchema, "another");
    assert_eq!(carried(Err(other)), None, "consumers read it by their own");
}

#[test]
fn no_more_than_so_much_is_on_its_way() {
    let mut desk = Desk::new();
    for ticket in 0..20 {
        desk.forward(ticket, entry(5_000_000, None));
    }
    let refused = desk.answers.len();
    assert_eq!(refused, 7, "64 MB hold 13 of them");
    let busy = |(_, result)| result == Err(NotForwarded::Busy);
    assert!(desk.answers.iter().cloned().all(busy));
    for id in 1..=13 {
        desk.hear(SessionLetter::TopicToBeMade {
            request_id: id,
            partitions: 1,
        });
    }
    desk.forward(99, entry(5_000_000, None));
    assert_eq!(desk.answers.len(), 20, "there is room again");
    for ticket in 100..2000 {
        desk.forward(ticket, entry(1, None));
    }
    assert_eq!(desk.answers.len(), 20 + 901, "a thousand at a time");
}

#[test]
fn who_closes_gets_back_what_was_not_sent_and_receipts_for_the_rest() {
    let mut desk = Desk::new();
    for ticket in 1..=3 {
        desk.forward(ticket, entry(1, None));
    }
    desk.found(1, 0);
    desk.ready(1, -1);
    desk.found(2, 0);
    desk.tell(CourierInput::Recall(TopicName::parse("other").unwrap()));
    assert_eq!(desk.answers, []);
    desk.tell(CourierInput::Recall(TopicName::parse("t").unwrap()));
    let busy = Err(NotForwarded::Busy);
    assert_eq!(desk.answers, [(2, busy.clone()), (3, busy)]);
    // Who was let in too late is not heard any more.
    desk.said.clear();
    desk.ready(2, -1);
    assert!(desk.said.is_empty(), "{:?}", desk.said);
    desk.stored(1);
    assert_eq!(desk.answers.last(), Some(&(1, Ok(()))));
    assert_eq!(desk.courier.left_over(), 0);
}

#[test]
fn what_is_made_of_a_batch_counts_with_the_names_in_it() {
    let refused = |subscription: &str| {
        let mut desk = Desk::new();
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(1),
            publish_time: Some(1),
            num_messages_in_batch: Some(1000),
            ..MessageMetadata::default()
        };
        for ticket in 0..20 {
            let mut forward = forward(ticket, encode_entry(&metadata, b""));
            forward.subscription = subscription.to_owned();
            let from = TopicName::parse("t").unwrap();
            desk.tell(CourierInput::Forward(from, forward));
        }
        desk.answers.len()
    };
    assert_eq!(refused("sub"), 0);
    assert_eq!(refused(&"s".repeat(4000)), 13, "8.6 MB each");
}
