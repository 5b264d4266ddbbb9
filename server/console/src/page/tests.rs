use super::{METADATA_BYTES_MAX, PAYLOAD_BYTES_MAX, Page};
use bytes::Bytes;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CompressionType, EncryptionKeys, MessageMetadata};
use serde_json::{Value, json};

/// A batched message with the key `k` and the payload `hi`.
const SINGLE: &[u8] = b"\0\0\0\x05\x12\x01k\x18\x02hi";

/// The zlib stream of `hello`, from Python's `zlib.compress`.
const ZLIB_HELLO: &[u8] = b"\x78\x9c\xcb\x48\xcd\xc9\xc9\x07\x00\x06\x2c\x02\x15";

fn describe(entry: &Bytes) -> Value {
    let mut page = Page::new(100);
    page.add("3:7".to_owned(), entry);
    page.into_entries().remove(0)
}

fn batch_of(count: i32) -> MessageMetadata {
    MessageMetadata {
        num_messages_in_batch: Some(count),
        ..MessageMetadata::default()
    }
}

fn zlib(size: u32) -> MessageMetadata {
    MessageMetadata {
        compression: Some(CompressionType::Zlib as i32),
        uncompressed_size: Some(size),
        ..MessageMetadata::default()
    }
}

fn error_of(entry: &Value) -> &str {
    entry["error"].as_str().unwrap()
}

#[test]
fn a_damaged_batch_keeps_the_messages_before_the_damage() {
    let entry = describe(&encode_entry(&batch_of(3), &SINGLE.repeat(2)));
    let messages = entry["messages"].as_array().unwrap();
    assert_eq!(messages.len(), 2);
    assert_eq!(messages[1]["key"], "k");
    assert_eq!(messages[1]["payload"], "aGk=");
    assert!(error_of(&entry).starts_with("message 2 of a batch of 3"));
    assert!(describe(&Bytes::from_static(b"x"))["error"].is_string());
}

#[test]
fn payloads_are_decompressed_up_to_the_limit() {
    let entry = describe(&encode_entry(&zlib(5), ZLIB_HELLO));
    assert_eq!(entry["messages"][0]["payload"], "aGVsbG8=");
    let entry = describe(&encode_entry(&zlib(101), ZLIB_HELLO));
    assert!(error_of(&entry).contains("exceeds the HTTP limit of 100"));
}

#[test]
fn chunks_and_encrypted_payloads_are_returned_as_stored() {
    let chunk = MessageMetadata {
        num_chunks_from_msg: Some(2),
        ..zlib(5)
    };
    let encrypted = MessageMetadata {
        encryption_keys: vec![EncryptionKeys::default()],
        num_messages_in_batch: Some(2),
        ..zlib(5)
    };
    for metadata in [chunk, encrypted] {
        let entry = describe(&encode_entry(&metadata, b"hi"));
        assert_eq!(entry["error"], Value::Null);
        assert_eq!(entry["messages"][0]["payload"], "aGk=");
    }
}

#[test]
fn a_page_stays_within_its_limits_and_says_what_is_missing() {
    let mut page = Page::new(100);
    let entry = encode_entry(&batch_of(5000), &SINGLE.repeat(5000));
    page.add("3:7".to_owned(), &entry);
    assert!(!page.has_room(10));
    assert!(error_of(&page.into_entries()[0]).ends_with("of its 5000 messages fit in this page"));

    let payload = vec![0; PAYLOAD_BYTES_MAX + 9];
    let entry = describe(&encode_entry(&MessageMetadata::default(), &payload));
    let message = &entry["messages"][0];
    assert_eq!(message["size"], json!(payload.len()));
    let length = message["payload"].as_str().unwrap().len();
    assert_eq!(length, PAYLOAD_BYTES_MAX.div_ceil(3) * 4);

    let long_key = MessageMetadata {
        partition_key: Some("k".repeat(METADATA_BYTES_MAX)),
        ..MessageMetadata::default()
    };
    assert!(error_of(&describe(&encode_entry(&long_key, b""))).starts_with("its metadata of"));
}
