//! The expected results are the responses of Pulsar 4.0.8 to PRODUCER and SUBSCRIBE.

use crate::{ValidationError, kind_name, kind_of, validate};
use bytes::Bytes;
use hulse_events::SchemaData;

const RECORD: &[u8] = br#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"#;

#[derive(Debug, PartialEq)]
enum Outcome {
    Registered,
    /// A producer is rejected; a consumer is accepted without a schema.
    Invalid,
    /// Both are rejected.
    Malformed,
}
use Outcome::{Invalid, Malformed, Registered};

fn outcome(kind: i32, data: &[u8], properties: &[(&str, &str)]) -> Outcome {
    let pairs = properties.iter();
    let schema = SchemaData {
        kind,
        data: Bytes::copy_from_slice(data),
        properties: pairs
            .map(|&(key, value)| (key.into(), value.into()))
            .collect(),
    };
    match validate(&schema) {
        Ok(()) => Registered,
        Err(ValidationError::Invalid(_)) => Invalid,
        Err(ValidationError::Malformed(_)) => Malformed,
    }
}

fn key_value(key: &[u8], value: &[u8]) -> Vec<u8> {
    let length = |part: &[u8]| match part.len() {
        0 => -1,
        length => i32::try_from(length).unwrap(),
    };
    [
        &length(key).to_be_bytes(),
        key,
        &length(value).to_be_bytes(),
        value,
    ]
    .concat()
}

#[test]
fn every_type_with_an_empty_definition() {
    for kind in 0..=23 {
        let expected = match kind {
            2 | 3 | 4 | 20 | 21 => Invalid,
            15 | 23 => Malformed,
            _ => Registered,
        };
        assert_eq!(outcome(kind, b"", &[]), expected, "{}", kind_name(kind));
    }
}

#[test]
fn types_with_a_definition() {
    for (kind, data, expected) in [
        (0, &b"x"[..], Registered),
        (1, b"null", Registered),
        (1, b"x", Invalid),
        (2, RECORD, Registered),
        (3, RECORD, Registered),
        (4, RECORD, Registered),
        (5, b"x", Invalid),
        (8, b"null", Invalid),
        (15, b"x", Malformed),
        (19, b"x", Invalid),
        (20, b"x", Invalid),
        (20, b"{}", Invalid),
    ] {
        assert_eq!(outcome(kind, data, &[]), expected, "{}", kind_name(kind));
    }
}

#[test]
fn both_parts_of_a_key_value_schema_are_validated() {
    let avro = key_value(b"", RECORD);
    let empty = key_value(b"", b"");
    for (data, key, value, expected) in [
        (&avro[..], "STRING", "AVRO", Registered),
        (&empty, "BYTES", "BYTES", Registered),
        (&[0; 8], "INT32", "NONE", Registered),
        (&[&avro[..], b"x"].concat(), "STRING", "AVRO", Registered),
        (&key_value(b"", &empty), "STRING", "KEY_VALUE", Registered),
        (&key_value(b"", b"x"), "STRING", "AVRO", Invalid),
        (&key_value(b"x", b""), "INT32", "STRING", Invalid),
        (&empty, "STRING", "AUTO_CONSUME", Invalid),
        (&empty, "NOPE", "STRING", Malformed),
        (&avro[..avro.len() - 3], "STRING", "AVRO", Malformed),
    ] {
        let types = [("key.schema.type", key), ("value.schema.type", value)];
        assert_eq!(outcome(15, data, &types), expected, "{key}, {value}");
    }
    assert_eq!(outcome(15, &avro, &[]), Registered);
}

#[test]
fn a_protobuf_native_schema_must_contain_its_root_message() {
    // a.proto: `package p; message A { message B {} }`
    const SET: &str = "ChYKB2EucHJvdG8SAXAiCAoBQRoDCgFC";
    for (set, file, message, expected) in [
        (SET, "a.proto", "p.A", Registered),
        (SET, "a.proto", "p.A.B", Registered),
        (SET, "a.proto", "p.Z", Invalid),
        (SET, "z", "p.A", Invalid),
        ("/w==", "a.proto", "p.A", Invalid),
    ] {
        let definition = serde_json::json!({ "fileDescriptorSet": set, "rootFileDescriptorName": file, "rootMessageTypeName": message });
        let found = outcome(20, definition.to_string().as_bytes(), &[]);
        assert_eq!(found, expected, "{definition}");
    }
}

/// Uploading either type over REST makes GET_SCHEMA return type 0.
#[test]
fn bytes_and_none_are_the_same_type() {
    assert_eq!([kind_of("BYTES"), kind_of("NONE")], [Some(0); 2]);
    assert_eq!(kind_of("AUTO_CONSUME"), None);
}
