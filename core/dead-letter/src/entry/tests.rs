use crate::entry::{DeadLetterEntry, ProducerInfo, build_entries, metadata_of};
use bytes::Bytes;
use hulse_events::{DeadLetterRequest, StoredEntry};
use hulse_model::{AckSet, Position, TopicName, WallTime};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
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

fn entries_for(entry: Bytes, remaining: Option<AckSet>) -> Vec<DeadLetterEntry> {
    let from = TopicName::parse("t-partition-2").unwrap();
    let request = DeadLetterRequest {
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
        remaining,
        chunk: None,
    };
    let producer = ProducerInfo {
        source: &from,
        name: "carrier",
        first_sequence_id: 0,
        schema_version: Some(Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 4])),
        now: WallTime(1000),
    };
    build_entries(&request, &producer)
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
        Some("the first one"),
        "kept"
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
        let ids: Vec<u64> = copies.iter().map(|copy| copy.sequence_id).collect();
        assert_eq!(ids, [0, 2]);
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
fn unparsable_entry_is_unchanged() {
    let junk = Bytes::from_static(&[0, 0, 0, 9, 1]);
    assert_eq!(entries_for(junk.clone(), None)[0].entry, junk);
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
