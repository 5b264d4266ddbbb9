//! Keys and properties that are not UTF-8.

use super::{message_metadata, single_message_metadata};
use crate::peek::peek;
use prost::Message;

/// Producer `p`, sequence id 0, published at 1.
const REQUIRED_FIELDS: &[u8] = b"\x0a\x01p\x10\x00\x18\x01";

#[test]
fn non_utf8_key_is_decoded() {
    let encoded = [REQUIRED_FIELDS, b"\x32\x03a\xffb"].concat();
    assert_eq!(peek(&encoded).unwrap().partition_key, Some(&b"a\xffb"[..]));
    let decoded = message_metadata(&encoded).unwrap();
    assert_eq!(decoded.partition_key(), "a\u{fffd}b");
    assert_eq!((decoded.producer_name(), decoded.publish_time()), ("p", 1));
    let single = single_message_metadata(b"\x12\x01\xff\x18\x07").unwrap();
    assert_eq!(
        (single.partition_key(), single.payload_size()),
        ("\u{fffd}", 7)
    );
}

#[test]
fn non_utf8_properties_and_encryption_key_names_are_decoded() {
    let pairs: &[u8] = b"\x22\x06\x0a\x01\xff\x12\x01v\x6a\x0e\x0a\x01\xfe\x12\x01\xff\x1a\x06\x0a\x01k\x12\x01\xfd";
    let encoded = [REQUIRED_FIELDS, pairs].concat();
    assert!(peek(&encoded).is_ok());
    let decoded = message_metadata(&encoded).unwrap();
    assert_eq!(decoded.properties[0].key(), "\u{fffd}");
    let keys = &decoded.encryption_keys[0];
    assert_eq!((keys.key(), keys.value()), ("\u{fffd}", &b"\xff"[..]));
    assert_eq!(keys.metadata[0].value(), "\u{fffd}");
}

#[test]
fn malformed_metadata_is_still_rejected() {
    for encoded in [&b"\x0a\x01\xff"[..], b"\x32\x05a", b"\x30\x01"] {
        let encoded = [REQUIRED_FIELDS, encoded].concat();
        assert!(message_metadata(&encoded).is_err(), "{encoded:02x?}");
        assert!(peek(&encoded).is_err());
        assert!(crate::proto::MessageMetadata::decode(&encoded[..]).is_err());
    }
}
