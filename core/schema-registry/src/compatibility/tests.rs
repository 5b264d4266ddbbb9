use crate::compatibility::can_read;
use crate::validation::validate_new_version;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hulse_events::SchemaData;
use prost::Message;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, FileDescriptorSet,
};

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
fn protobuf_allows_any_change() {
    let all = [r#""int""#, r#""long""#, r#""boolean""#, r#""string""#].map(|it| schema(3, it));
    for writer in &all {
        assert!(all.iter().all(|reader| verdict(writer, reader) == "ok"));
    }
}

#[test]
fn json_and_avro_follow_avros_rules() {
    for kind in [2, 4] {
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
    native(vec![file; 2], &format!("p.{root}"))
}

fn native(file: Vec<FileDescriptorProto>, root: &str) -> SchemaData {
    let definition = serde_json::json!({
        "fileDescriptorSet": STANDARD.encode(FileDescriptorSet { file }.encode_to_vec()),
        "rootFileDescriptorName": "a.proto",
        "rootMessageTypeName": root,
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

/// Descriptors made of few names, so that they often collide or refer to the wrong kind of thing.
struct RandomDescriptors(u64);

impl RandomDescriptors {
    fn below(&mut self, limit: u8) -> u8 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        self.0.to_be_bytes()[0] % limit
    }

    fn name(&mut self) -> Option<String> {
        let names = ["A", "B", "C", "D", "R", ".R", "R.A", "", ".", "A..B", "é"];
        names
            .get(usize::from(self.below(12)))
            .map(|name| (*name).to_owned())
    }

    fn number(&mut self) -> Option<i32> {
        Some(i32::from(self.below(22)) - 2).filter(|number| *number != -2)
    }

    fn several<T>(&mut self, mut one: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(4).saturating_sub(1))
            .map(|_| one(self))
            .collect()
    }

    fn message(&mut self, depth: u8) -> DescriptorProto {
        DescriptorProto {
            name: self.name(),
            field: self.several(|random| FieldDescriptorProto {
                name: random.name(),
                number: random.number(),
                label: random.number(),
                r#type: random.number(),
                type_name: random.name(),
                oneof_index: random.number(),
                ..FieldDescriptorProto::default()
            }),
            enum_type: self.several(|random| EnumDescriptorProto {
                name: random.name(),
                value: random.several(|random| EnumValueDescriptorProto {
                    name: random.name(),
                    number: random.number(),
                    options: None,
                }),
                ..EnumDescriptorProto::default()
            }),
            nested_type: match depth {
                0 => Vec::new(),
                _ => self.several(|random| random.message(depth - 1)),
            },
            ..DescriptorProto::default()
        }
    }
}

/// A definition whose root message `R` has the contents of `message`.
fn with_root(message: DescriptorProto, others: Vec<FileDescriptorProto>) -> SchemaData {
    let name = Some("R".to_owned());
    let file = FileDescriptorProto {
        name: Some("a.proto".to_owned()),
        message_type: vec![DescriptorProto { name, ..message }],
        ..FileDescriptorProto::default()
    };
    native([vec![file], others].concat(), "R")
}

#[test]
fn malformed_descriptors_are_refused_without_a_panic() {
    let mut random = RandomDescriptors(1);
    let is_valid = |_: &u32| {
        let others = random.several(|random| FileDescriptorProto {
            name: random.name(),
            package: random.name(),
            message_type: random.several(|random| random.message(0)),
            ..FileDescriptorProto::default()
        });
        validate_new_version(&with_root(random.message(2), others)).is_ok()
    };
    let valid = (0..3000).filter(is_valid).count();
    assert!((100..2900).contains(&valid), "{valid}");
}

#[test]
fn the_deepest_descriptor_fits_a_shards_stack() {
    let nested = |depth| {
        let wrap = |inner, _| DescriptorProto {
            name: Some("N".to_owned()),
            nested_type: inner,
            ..DescriptorProto::default()
        };
        let outermost = (0..depth).fold(Vec::new(), |inner, at| vec![wrap(inner, at)]);
        with_root(wrap(outermost, 0), Vec::new())
    };
    let schemas = [nested(97), nested(101)];
    let thread = std::thread::Builder::new().stack_size(512 * 1024);
    let results = thread.spawn(move || schemas.map(|schema| validate_new_version(&schema).is_ok()));
    assert_eq!(results.unwrap().join().unwrap(), [true, false]);
}
