use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use hulse_client::schema::Utf8;
use hulse_client::schema::{Int8, KeyValue};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
};
use serde_json::json;

/// The record of the Avro specification's example, with two more fields.
const RECORD: &str = r#"{"type": "record", "name": "test", "fields": [
    {"name": "a", "type": "long"}, {"name": "b", "type": "string"},
    {"name": "c", "type": ["null", "int"], "default": null}]}"#;

fn decode(
    info: &SchemaInfo,
    key: Option<&[u8]>,
    payload: &[u8],
) -> Result<Option<Value>, SchemaError> {
    let [key, payload] = [key, Some(payload)].map(|it| it.map(Bytes::copy_from_slice));
    let decoded = Decoder::new(true).decode_parts(&Parts { key, payload }, Some(info))?;
    Ok(decoded.map(|it| it.get().parse().unwrap()))
}

#[test]
fn avro_has_the_bytes_of_the_specification() {
    let (info, bytes) = (SchemaInfo::new(SchemaType::Avro, RECORD), b"\x36\x06foo\0");
    let encoded = Encoder::new(info.clone())
        .unwrap()
        .convert(r#"{"a": 27, "b": "foo"}"#.into());
    assert_eq!(encoded.unwrap(), bytes[..]);
    assert_eq!(
        decode(&info, None, bytes),
        Ok(Some(json!({"a": 27, "b": "foo", "c": null})))
    );
}

#[test]
fn a_union_takes_the_record_that_has_the_fields_and_defaults_follow_the_specification() {
    let union = r#"[{"type": "record", "name": "A", "fields": []},
        {"type": "record", "name": "B", "fields": [{"name": "f", "type": "float"},
            {"name": "b", "type": "bytes", "default": "\u00FF"}]}]"#;
    let info = SchemaInfo::new(SchemaType::Avro, union);
    let encode = |text: &'static str| Encoder::new(info.clone()).unwrap().convert(text.into());
    let bytes = b"\x02\xcd\xcc\xcc\x3d\x02\xff";
    assert_eq!(encode(r#"{"f": 0.1}"#).unwrap(), bytes[..]);
    let decoded = decode(&info, None, bytes);
    assert_eq!(decoded, Ok(Some(json!({"f": 0.1, "b": [255]}))));
    let error = encode(r#"{"f": "x"}"#).unwrap_err().to_string();
    assert_eq!(error, r#"field 'f': "x" is not a valid float"#);
    let error = encode(r#"{"f": 1e300}"#).unwrap_err().to_string();
    assert!(error.ends_with("is not a valid float"), "{error}");
}

#[test]
fn a_number_is_not_changed_on_its_way() {
    for (definition, values) in [
        (r#"["float", "double"]"#, json!([1234567.891, 0.5, 1e300])),
        (r#""double""#, json!(["NaN", "Infinity", "-Infinity"])),
        (r#""float""#, json!(["NaN", "Infinity", "-Infinity"])),
    ] {
        let info = SchemaInfo::new(SchemaType::Avro, definition);
        for value in values.as_array().unwrap() {
            let encoded = Encoder::new(info.clone())
                .unwrap()
                .convert(value.to_string().into());
            assert_eq!(
                decode(&info, None, &encoded.unwrap()),
                Ok(Some(value.clone()))
            );
        }
    }
    let float = Encoder::new(SchemaInfo::new(SchemaType::Float, "")).unwrap();
    assert!(float.convert("1e39".into()).is_err() && float.convert("inf".into()).is_ok());
}

#[test]
fn json_that_does_not_fit_is_refused() {
    for kind in [SchemaType::Avro, SchemaType::Json] {
        let encoder = Encoder::new(SchemaInfo::new(kind, RECORD)).unwrap();
        for text in [
            r#"{"a": 1}"#,
            r#"{"a": "1", "b": ""}"#,
            r#"{"a": 1.5, "b": ""}"#,
            r#"{"a": 1, "b": "", "c": 4294967296}"#,
            r#"{"a": 1, "b": "", "typo": 1}"#,
            "{",
        ] {
            assert!(encoder.convert(text.into()).is_err(), "{text}");
        }
    }
}

#[test]
fn protobuf_fields_have_their_names() {
    let field = FieldDescriptorProto {
        name: Some("a".into()),
        number: Some(1),
        r#type: Some(5),
        ..Default::default()
    };
    let message = DescriptorProto {
        name: Some("Test1".into()),
        field: vec![field],
        ..Default::default()
    };
    let file = vec![FileDescriptorProto {
        name: Some("test.proto".into()),
        message_type: vec![message],
        ..Default::default()
    }];
    let files = BASE64_STANDARD.encode(FileDescriptorSet { file }.encode_to_vec());
    let definition = json!({"fileDescriptorSet": files, "rootMessageTypeName": "Test1"});
    let info = SchemaInfo::new(SchemaType::ProtobufNative, definition.to_string());
    // The first example of Protobuf's guide to its encoding.
    assert_eq!(
        decode(&info, None, b"\x08\x96\x01"),
        Ok(Some(json!({"a": 150})))
    );
    let encode = |text: &'static str| Encoder::new(info.clone()).unwrap().convert(text.into());
    assert_eq!(encode(r#"{"a": 150}"#).unwrap(), b"\x08\x96\x01"[..]);
    for text in [r#"{"b": 1}"#, r#"{"a": 2147483648}"#, r#"{"a": [1]}"#, "1"] {
        assert!(encode(text).is_err(), "{text}");
    }
}

#[test]
fn a_pair_is_decoded_inline_and_separated() {
    let expected = Ok(Some(json!({"key": "k", "value": 7})));
    let inline = KeyValue::inline(Utf8, Int8).info().unwrap();
    assert_eq!(
        decode(&inline, None, b"\0\0\0\x01k\0\0\0\x01\x07"),
        expected
    );
    let separated = KeyValue::separated(Utf8, Int8).info().unwrap();
    assert_eq!(decode(&separated, Some(b"k"), b"\x07"), expected);
}
