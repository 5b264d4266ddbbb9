use super::{ProducerFields, copies_of};
use crate::contents::metadata_of;
use bytes::Bytes;
use hulse_events::{DeadLetterRequest, StoredEntry};
use hulse_model::{AckSet, Position, TopicName, WallTime};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::compression::{compress, decompress};
use hulse_pulsar_wire::dead_letter::{self, Origin, Property, UserFields};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::frame::{DEFAULT_MAX_MESSAGE_SIZE, max_entry_size};
use hulse_pulsar_wire::proto::{
    CompressionType, EncryptionKeys, KeyValue, MessageMetadata, SingleMessageMetadata,
};
use std::io::Read;

fn pair(key: &str, value: &str) -> KeyValue {
    KeyValue {
        key: Some(key.to_owned()),
        value: Some(value.to_owned()),
    }
}

fn metadata() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(77),
        publish_time: Some(5),
        ..MessageMetadata::default()
    }
}

struct DeadLetterEntry {
    index: Option<u32>,
    messages: u32,
    /// Among 8.
    partition: Option<u32>,
    entry: Bytes,
}

fn request(entry: Bytes) -> DeadLetterRequest {
    DeadLetterRequest {
        op_id: 1,
        target: TopicName::parse("graves").unwrap(),
        subscription: "sub".to_owned(),
        is_redrive: false,
        initial_subscription: Some("kept".to_owned()),
        role: None,
        entry: StoredEntry {
            position: Position::new(12, 3),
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

fn build(source: &str, request: &DeadLetterRequest) -> Result<Vec<DeadLetterEntry>, String> {
    let mut entries = Vec::new();
    for copy in copies_of(request, &TopicName::parse(source).unwrap())? {
        let producer = ProducerFields {
            name: "carrier",
            sequence_id: 0,
            schema_version: Some(Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 4])),
            now: WallTime(1000),
        };
        entries.push(DeadLetterEntry {
            index: copy.message().index,
            messages: copy.message().count(),
            partition: copy.partition(&request.target, 8).partition(),
            entry: copy.encode(producer, request.message_size_max)?,
        });
    }
    Ok(entries)
}

fn entries_for(entry: Bytes, remaining: Option<AckSet>) -> Vec<DeadLetterEntry> {
    let request = DeadLetterRequest {
        remaining,
        ..request(entry)
    };
    build("t-partition-2", &request).unwrap()
}

fn returned(dead_letter: Bytes) -> Vec<DeadLetterEntry> {
    let request = DeadLetterRequest {
        is_redrive: true,
        target: TopicName::parse("t").unwrap(),
        ..request(dead_letter)
    };
    build("graves", &request).unwrap()
}

fn origin_of(copy: &DeadLetterEntry) -> Option<Origin> {
    Origin::of(EntryHeaders::parse(&copy.entry).unwrap().metadata)
}

fn with_properties(properties: &[(&str, &str)]) -> Bytes {
    let metadata = MessageMetadata {
        properties: Vec::from_iter(properties.iter().map(|(key, value)| pair(key, value))),
        ..metadata()
    };
    encode_entry(&metadata, b"x")
}

/// Verifies the checksum and returns metadata and payload.
fn read(copy: &DeadLetterEntry) -> (MessageMetadata, Bytes) {
    let headers = EntryHeaders::parse(&copy.entry).unwrap();
    assert!(headers.checksum.is_some());
    headers.verify_checksum().unwrap();
    let payload = copy.entry.slice_ref(headers.payload);
    (metadata_of(&copy.entry).unwrap(), payload)
}

fn property<'a>(metadata: &'a MessageMetadata, key: &str) -> Option<&'a str> {
    let mut pairs = metadata.properties.iter();
    pairs.find(|pair| pair.key() == key).map(KeyValue::value)
}

#[test]
fn message_is_preserved_and_gets_origin_properties() {
    let before = MessageMetadata {
        properties: vec![pair("color", "red"), pair("REAL_TOPIC", "the first one")],
        partition_key: Some("k".to_owned()),
        event_time: Some(42),
        compression: Some(CompressionType::Zstd as i32),
        uncompressed_size: Some(500),
        encryption_keys: vec![EncryptionKeys::default()],
        encryption_param: Some(vec![1, 2, 3].into()),
        deliver_at_time: Some(9),
        schema_version: Some(vec![0; 8].into()),
        uuid: Some("chunked".to_owned()),
        chunk_id: Some(1),
        num_chunks_from_msg: Some(2),
        ..metadata()
    };
    let copies = entries_for(encode_entry(&before, b"payload, whatever it is"), None);
    assert_eq!(copies.len(), 1);
    let (after, payload) = read(&copies[0]);
    assert_eq!(payload, b"payload, whatever it is".as_ref());
    assert_eq!(property(&after, "color"), Some("red"));
    assert_eq!(
        property(&after, "REAL_TOPIC"),
        Some("persistent://public/default/t-partition-2"),
        "a copied property is not the origin"
    );
    assert_eq!(property(&after, "REAL_SUBSCRIPTION"), Some("sub"));
    assert_eq!(property(&after, "ORIGIN_MESSAGE_ID"), Some("12:3:2"));
    assert_eq!(property(&after, "ORIGIN_MESSAGE_IDY_TIME"), Some("12:3:2"));
    let expected = MessageMetadata {
        producer_name: Some("carrier".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1000),
        deliver_at_time: None,
        schema_version: Some(vec![0, 0, 0, 0, 0, 0, 0, 4].into()),
        properties: after.properties.clone(),
        ..before
    };
    assert_eq!(after, expected, "other fields are unchanged");
}

/// A batch of three, compressed if wanted.
fn batch(codec: CompressionType) -> Bytes {
    let mut batch = BatchBuilder::new();
    for index in 0..3 {
        let single = SingleMessageMetadata {
            properties: vec![pair("number", &index.to_string())],
            partition_key: Some(format!("key {index}")),
            event_time: Some(100 + index),
            ..SingleMessageMetadata::default()
        };
        batch.push(single, format!("message {index}").as_bytes());
    }
    let size = batch.size_bytes() as u32;
    let plain = batch.finish();
    let payload = match codec {
        CompressionType::Zlib => {
            let mut packed = Vec::new();
            let level = flate2::Compression::default();
            let mut packer = flate2::read::ZlibEncoder::new(plain.as_ref(), level);
            packer.read_to_end(&mut packed).unwrap();
            packed.into()
        }
        _ => plain,
    };
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(3),
        compression: Some(codec as i32),
        uncompressed_size: Some(size),
        partition_key: Some("key 0".to_owned()),
        ..metadata()
    };
    encode_entry(&metadata, &payload)
}

#[test]
fn unacked_batch_messages_become_separate_entries() {
    for codec in [CompressionType::None, CompressionType::Zlib] {
        let mut left = AckSet::full(3);
        left.clear(1);
        let copies = entries_for(batch(codec), Some(left));
        let indexes = Vec::from_iter(copies.iter().map(|copy| copy.index));
        assert_eq!(indexes, [Some(0), Some(2)]);
        let (after, payload) = read(&copies[1]);
        assert_eq!(payload, b"message 2".as_ref());
        assert_eq!(after.num_messages_in_batch, None);
        assert_eq!(after.compression(), CompressionType::None);
        assert_eq!(after.uncompressed_size(), 9);
        assert_eq!(after.partition_key(), "key 2");
        assert_eq!(after.event_time(), 102);
        assert_eq!(property(&after, "number"), Some("2"));
        assert_eq!(property(&after, "ORIGIN_MESSAGE_ID"), Some("12:3:2:2"));
        assert_eq!(entries_for(batch(codec), None).len(), 3);
    }
}

#[test]
fn undecodable_batch_is_not_split() {
    let whole = batch(CompressionType::None);
    let headers = EntryHeaders::parse(&whole).unwrap();
    let payload = headers.payload;
    let readable = metadata_of(&whole).unwrap();
    let encrypted = MessageMetadata {
        encryption_keys: vec![EncryptionKeys::default()],
        ..readable.clone()
    };
    let huge = MessageMetadata {
        compression: Some(CompressionType::Zstd as i32),
        uncompressed_size: Some(u32::MAX),
        ..readable.clone()
    };
    let cut_short = MessageMetadata {
        num_messages_in_batch: Some(4),
        ..readable
    };
    for metadata in [encrypted, huge, cut_short] {
        let copies = entries_for(encode_entry(&metadata, payload), Some(AckSet::full(1)));
        assert_eq!(copies.len(), 1);
        let (after, moved) = read(&copies[0]);
        assert_eq!(after.num_messages_in_batch, metadata.num_messages_in_batch);
        assert_eq!(copies[0].messages, metadata.num_messages_in_batch() as u32);
        assert_eq!(moved, payload);
    }
}

/// An empty message takes 6 bytes in a batch but hundreds as its own entry.
#[test]
fn batch_over_message_limit_is_not_split() {
    let copies = |messages: u32| {
        let mut batch = BatchBuilder::new();
        (0..messages).for_each(|_| batch.push(SingleMessageMetadata::default(), b""));
        let metadata = MessageMetadata {
            num_messages_in_batch: Some(messages as i32),
            ..metadata()
        };
        entries_for(encode_entry(&metadata, &batch.finish()), None).len()
    };
    assert_eq!(copies(5000), 5000);
    assert_eq!(copies(5001), 1);
}

#[test]
fn an_unreadable_entry_is_refused() {
    let junk = Bytes::from_static(&[0, 0, 0, 9, 1]);
    let error = build("t", &request(junk)).err();
    assert_eq!(error.as_deref(), Some("its metadata cannot be read"));
}

/// Otherwise a client could exhaust memory with large metadata on a large batch.
#[test]
fn batch_metadata_is_not_repeated_per_message() {
    let big = "x".repeat(1_000_000);
    let of = |metadata: MessageMetadata| {
        let mut batch = BatchBuilder::new();
        (0..100).for_each(|_| batch.push(SingleMessageMetadata::default(), b""));
        let metadata = MessageMetadata {
            num_messages_in_batch: Some(100),
            ..metadata
        };
        entries_for(encode_entry(&metadata, &batch.finish()), None)
    };
    let copies = of(MessageMetadata {
        uuid: Some(big.clone()),
        encryption_algo: Some(big.clone()),
        encryption_param: Some(big.clone().into()),
        properties: vec![pair("big", &big)],
        schema_id: Some(vec![1, 2].into()),
        ..metadata()
    });
    assert_eq!(copies.len(), 100);
    assert!(copies.iter().all(|copy| copy.entry.len() < 512));
    let (first, _) = read(&copies[0]);
    assert_eq!(
        first.schema_id(),
        [1, 2],
        "the schema id is copied to each message"
    );
    // The batch is not split if the schema id is too large to repeat.
    let schema_id = Some(big.into());
    let copies = of(MessageMetadata {
        schema_id,
        ..metadata()
    });
    assert_eq!(copies.len(), 1);
}

#[test]
fn a_returned_message_has_the_properties_that_it_had_at_first() {
    let own = [("color", "red"), ("REAL_TOPIC", "x"), ("DELAY_TIME", "5")];
    let dead_letter = entries_for(with_properties(&own), None).remove(0);
    let origin = origin_of(&dead_letter).unwrap();
    assert_eq!(origin.topic, "persistent://public/default/t-partition-2");
    assert_eq!(origin.attempts, 3);
    assert_eq!(origin.last_consumer(), "worker");

    let back = returned(dead_letter.entry).remove(0);
    let (metadata, _) = read(&back);
    assert_eq!(
        metadata.properties,
        own.map(|(key, value)| pair(key, value))
    );
    assert_eq!(
        metadata.replicate_to,
        ["__local__", "hulse.subscription:sub"]
    );
    assert_eq!((back.partition, origin_of(&back)), (Some(2), None));
}

/// Go and C++ send such keys and properties.
#[test]
fn the_copy_of_a_replica_has_no_source_position() {
    let replica = with_properties(&[("__MSG_PROP_REPL_SOURCE_POSITION", "1:2"), ("a", "b")]);
    let dead_letter = entries_for(replica, None).remove(0);
    let (metadata, _) = read(&returned(dead_letter.entry).remove(0));
    assert_eq!(metadata.properties, [pair("a", "b")]);
}

#[test]
fn bytes_that_are_not_text_survive() {
    let fields = UserFields {
        properties: vec![Property {
            key: Bytes::from_static(b"trace"),
            value: Bytes::from_static(b"\xff\xfe"),
        }],
        key: Some(Bytes::from_static(b"\x80key")),
    };
    let entry = dead_letter::encode_entry(&metadata(), fields.clone(), None, b"x");
    let back = returned(entries_for(entry, None).remove(0).entry).remove(0);
    let headers = EntryHeaders::parse(&back.entry).unwrap();
    assert_eq!(UserFields::of_entry(headers.metadata), Some(fields));
}

/// The properties are those of Java's `reconsumeLater`.
#[test]
fn a_retried_message_returns_to_its_first_topic_and_can_be_retried_again() {
    let retried = with_properties(&[
        ("color", "red"),
        ("REAL_TOPIC", "persistent://public/default/t-partition-5"),
        ("REAL_SUBSCRIPTION", "sub"),
        ("ORIGIN_MESSAGE_ID", "1:2:5"),
        ("RECONSUMETIMES", "3"),
        ("DELAY_TIME", "1000"),
    ]);
    let by_broker = build("t-sub-RETRY", &request(retried.clone())).unwrap();
    assert_eq!(origin_of(&by_broker[0]).unwrap().message_id, "1:2:5");
    for dead_letter in [by_broker[0].entry.clone(), retried] {
        let back = returned(dead_letter).remove(0);
        assert_eq!(read(&back).0.properties, [pair("color", "red")]);
        assert_eq!(back.partition, Some(5));
    }
}

/// `hulse-client` writes these properties for a dead letter, and for a retry.
#[test]
fn a_message_returns_to_the_partition_in_its_id_if_its_topic_names_none() {
    let moved = with_properties(&[
        ("REAL_TOPIC", "persistent://public/default/t"),
        ("ORIGIN_MESSAGE_ID", "1:2:5:0"),
    ]);
    let by_broker = build("t-sub-RETRY", &request(moved.clone())).unwrap();
    for dead_letter in [by_broker[0].entry.clone(), moved] {
        assert_eq!(returned(dead_letter).remove(0).partition, Some(5));
    }
}

/// Go batches the dead letters of all partitions.
#[test]
fn each_message_of_a_batch_returns_to_its_own_partition() {
    let mut batch = BatchBuilder::new();
    for partition in [6, 1] {
        let single = SingleMessageMetadata {
            properties: vec![pair("REAL_TOPIC", &format!("t-partition-{partition}"))],
            ..SingleMessageMetadata::default()
        };
        batch.push(single, b"x");
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(2),
        properties: vec![pair("REAL_TOPIC", "t-partition-6")],
        ..metadata()
    };
    let back = returned(encode_entry(&metadata, &batch.finish()));
    let partitions = Vec::from_iter(back.iter().map(|copy| copy.partition));
    assert_eq!(partitions, [Some(6), Some(1)]);
}

#[test]
fn a_large_message_of_a_compressed_batch_stays_compressed() {
    let content = vec![b'x'; 7_000_000];
    let mut batch = BatchBuilder::new();
    batch.push(SingleMessageMetadata::default(), &content);
    let plain = batch.finish();
    let batched = MessageMetadata {
        num_messages_in_batch: Some(1),
        compression: Some(CompressionType::Lz4 as i32),
        uncompressed_size: Some(plain.len() as u32),
        ..metadata()
    };
    let payload = compress(CompressionType::Lz4, &plain).unwrap();
    let dead_letter = entries_for(encode_entry(&batched, &payload), None).remove(0);
    // Earlier releases stored it so.
    let uncompressed = encode_entry(&metadata(), &content);
    for (copy, codec) in [
        (dead_letter, CompressionType::Lz4),
        (returned(uncompressed).remove(0), CompressionType::Zstd),
    ] {
        let (metadata, payload) = read(&copy);
        assert!(copy.entry.len() < 100_000, "{}", copy.entry.len());
        assert_eq!(metadata.compression(), codec);
        let size = metadata.uncompressed_size() as usize;
        assert!(decompress(codec, &payload, size).unwrap() == content);
    }
}

#[test]
fn a_message_without_room_for_its_origin_is_refused() {
    let limit = max_entry_size(DEFAULT_MAX_MESSAGE_SIZE, 1);
    let entry = encode_entry(&metadata(), &vec![0; limit - 30]);
    assert!(entry.len() <= limit);
    let error = build("t", &request(entry)).err().unwrap();
    assert!(error.contains("maxMessageSize"), "{error}");
}
