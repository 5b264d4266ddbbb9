use super::*;

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Test {
    a: i64,
    b: String,
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"Test","fields":[{fields}]}}"#)
}

fn schema() -> Avro<Test> {
    let fields = r#"{"name":"a","type":"long"},{"name":"b","type":"string","default":"none"}"#;
    Avro::new(&record(fields)).unwrap()
}

#[test]
fn the_specifications_example_is_encoded_and_decoded() {
    let (a, b) = (27, "foo".to_owned());
    let (value, bytes) = (Test { a, b }, Bytes::from_static(b"\x36\x06foo"));
    assert_eq!(schema().encode(&value).unwrap(), bytes);
    assert_eq!(schema().decode(&bytes, None).unwrap(), value);
    assert!(schema().decode(&bytes.slice(..3), None).is_err());
}

#[test]
fn another_version_is_resolved() {
    let fields =
        r#"{"name":"removed","type":"boolean"},/* Java allows this */{"name":"a","type":"int"}"#;
    let writer = SchemaInfo::new(SchemaType::Avro, record(fields));
    let value = schema().decode(&Bytes::from_static(b"\x01\x36"), Some(&writer));
    let (a, b) = (27, "none".to_owned());
    assert_eq!(value.unwrap(), Test { a, b });
}

#[test]
fn a_message_of_another_format_is_an_error() {
    let writer = SchemaInfo::new(SchemaType::Json, record(""));
    let error = schema().decode(&Bytes::from("{}"), Some(&writer));
    assert!(error.unwrap_err().to_string().contains("not Avro"));
}
