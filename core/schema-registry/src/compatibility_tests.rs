use crate::compatibility::can_read;
use crate::validation::validate_new_version;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hulse_events::SchemaData;
use prost::Message;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

fn schema(kind: i32, data: impl Into<Vec<u8>>) -> SchemaData {
    SchemaData {
        kind,
        data: data.into().into(),
        properties: Vec::new(),
    }
}

fn verdict(writer: &SchemaData, reader: &SchemaData) -> String {
    can_read(writer, reader, &mut 0)
        .err()
        .unwrap_or("ok".to_owned())
}

fn key_value(key_type: &str, value: &str) -> SchemaData {
    let length = u32::try_from(value.len()).unwrap().to_be_bytes();
    let types = [("key.schema.type", key_type), ("value.schema.type", "AVRO")];
    SchemaData {
        properties: types
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..schema(15, [&[0; 4], &length, value.as_bytes()].concat())
    }
}

#[test]
fn json_protobuf_and_avro_follow_avros_rules() {
    for kind in [2, 3, 4] {
        let (int, long) = (schema(kind, r#""int""#), schema(kind, r#""long""#));
        assert_eq!(verdict(&int, &long), "ok");
        assert_eq!(verdict(&long, &int), "long cannot be read as int");
    }
    let json_schema = schema(2, r#"{"type":"object"}"#);
    assert_eq!(verdict(&json_schema, &json_schema), "ok");
    assert!(verdict(&json_schema, &schema(2, r#""int""#)).contains("Avro's format"));
}

#[test]
fn both_parts_of_a_key_value_schema_are_compared() {
    let (int, long) = (
        key_value("STRING", r#""int""#),
        key_value("STRING", r#""long""#),
    );
    assert_eq!(verdict(&int, &long), "ok");
    assert_eq!(
        verdict(&long, &int),
        "in the value schema, long cannot be read as int"
    );
    let other_key = key_value("INT32", r#""long""#);
    assert_eq!(
        verdict(&int, &other_key),
        "in the key schema, type STRING cannot be read as INT32"
    );
}

/// `package p; message ROOT { TYPE f = 1; }` in a file that publicly imports itself, twice.
fn protobuf(root: &str, field_type: &str) -> SchemaData {
    let field = FieldDescriptorProto {
        name: Some("f".to_owned()),
        number: Some(1),
        type_name: Some(field_type.to_owned()),
        ..FieldDescriptorProto::default()
    };
    let file = FileDescriptorProto {
        name: Some("a.proto".to_owned()),
        package: Some("p".to_owned()),
        dependency: vec!["a.proto".to_owned()],
        public_dependency: vec![0],
        message_type: vec![DescriptorProto {
            name: Some(root.to_owned()),
            field: vec![field],
            ..DescriptorProto::default()
        }],
        ..FileDescriptorProto::default()
    };
    let set = FileDescriptorSet {
        file: vec![file; 2],
    };
    let definition = serde_json::json!({
        "fileDescriptorSet": STANDARD.encode(set.encode_to_vec()),
        "rootFileDescriptorName": "a.proto",
        "rootMessageTypeName": format!("p.{root}"),
    });
    schema(20, definition.to_string())
}

#[test]
fn protobuf_native_keeps_its_root_message() {
    assert_eq!(verdict(&protobuf("A", "A"), &protobuf("A", ".p.A")), "ok");
    assert_eq!(
        verdict(&protobuf("A", "A"), &protobuf("B", "B")),
        "root message p.A cannot be read as p.B"
    );
}

#[test]
fn a_new_protobuf_native_version_defines_its_types() {
    let problem = |schema| validate_new_version(&schema).unwrap_err().to_string();
    assert_eq!(validate_new_version(&protobuf("A", ".p.A")), Ok(()));
    assert!(problem(protobuf("A", ".p.Missing")).contains(".p.Missing"));
    assert!(problem(protobuf(&"A".repeat(600), "A")).contains("more than 512 bytes"));
}
