use super::{decode, encode};

#[test]
fn decode_joins_key_and_value() {
    let encoded = b"\0\0\0\x02{}\0\0\0\x05{\"a\"}";
    assert_eq!(decode(encoded).unwrap(), r#"{"key":{},"value":{"a"}}"#);
    let keyless = b"\xff\xff\xff\xff\0\0\0\x02{}";
    assert_eq!(decode(keyless).unwrap(), r#"{"key":"","value":{}}"#);
    assert_eq!(decode(b"\0\0\0\x09{}"), None);
    assert_eq!(decode(b""), None);
}

#[test]
fn encode_preserves_field_order() {
    let text = r#"{ "value": {"z": [1, -2, true, null], "a": "ä \" b"}, "key": "" }"#;
    let encoded = encode(text).unwrap();
    let value = r#"{"z":[1,-2,true,null],"a":"ä \" b"}"#;
    let expected = [b"\0\0\0\0\0\0\0\x24", value.as_bytes()].concat();
    assert_eq!(encoded, expected, "{}", value.len());
    assert_eq!(
        decode(&encoded).unwrap(),
        format!(r#"{{"key":"","value":{value}}}"#)
    );
}

#[test]
fn incomplete_schema_is_rejected() {
    for text in ["", "[]", r#"{"key":{}}"#, r#"{"key":{},"value":{}"#] {
        assert!(encode(text).is_err(), "{text}");
    }
}
