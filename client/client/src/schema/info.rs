//! A schema as the broker stores it.

use bytes::Bytes;
use hulse_pulsar_wire::proto::{self, schema::Type};
use std::collections::BTreeMap;

macro_rules! schema_types {
    ($($variant:ident $name:literal,)*) => {
        /// The formats that Pulsar knows.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum SchemaType {
            $(
                #[doc = concat!("Java's `SchemaType.", $name, "`.")]
                $variant,
            )*
        }

        /// Each type with its value in the protocol and its name in Java and the REST API.
        const TYPES: &[(SchemaType, Type, &str)] =
            &[$((SchemaType::$variant, Type::$variant, $name),)*];
    };
}

schema_types! {
    None "NONE",
    String "STRING",
    Json "JSON",
    Protobuf "PROTOBUF",
    Avro "AVRO",
    Bool "BOOLEAN",
    Int8 "INT8",
    Int16 "INT16",
    Int32 "INT32",
    Int64 "INT64",
    Float "FLOAT",
    Double "DOUBLE",
    Date "DATE",
    Time "TIME",
    Timestamp "TIMESTAMP",
    KeyValue "KEY_VALUE",
    Instant "INSTANT",
    LocalDate "LOCAL_DATE",
    LocalTime "LOCAL_TIME",
    LocalDateTime "LOCAL_DATE_TIME",
    ProtobufNative "PROTOBUF_NATIVE",
    External "EXTERNAL",
}

impl SchemaType {
    pub(crate) fn name(self) -> &'static str {
        TYPES[self as usize].2
    }

    /// Untyped bytes are `None`, as in the protocol.
    pub(crate) fn from_name(name: &str) -> Option<SchemaType> {
        let name = if name == "BYTES" { "NONE" } else { name };
        Some(TYPES.iter().find(|it| it.2 == name)?.0)
    }
}

/// A schema as the broker stores it; see [`Schema`](super::Schema) for an example.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaInfo {
    pub(super) kind: SchemaType,
    pub(super) definition: Bytes,
    name: String,
    properties: BTreeMap<String, String>,
}

impl SchemaInfo {
    /// A schema without a name or properties. The broker checks the definition when a producer or
    /// consumer uses it.
    pub fn new(schema_type: SchemaType, definition: impl Into<Bytes>) -> SchemaInfo {
        SchemaInfo {
            kind: schema_type,
            definition: definition.into(),
            name: String::new(),
            properties: BTreeMap::new(),
        }
    }

    /// Sets the name.
    #[must_use]
    pub fn with_name(mut self, name: impl Into<String>) -> SchemaInfo {
        self.name = name.into();
        self
    }

    /// Sets a property.
    #[must_use]
    pub fn with_property(mut self, key: impl Into<String>, value: impl Into<String>) -> SchemaInfo {
        self.properties.insert(key.into(), value.into());
        self
    }

    /// The format.
    pub fn schema_type(&self) -> SchemaType {
        self.kind
    }

    /// The definition: Avro's JSON notation for JSON and Avro schemas.
    pub fn definition(&self) -> &[u8] {
        &self.definition
    }

    /// The name. A broker does not store it, and names a writer's schema after the topic.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The properties.
    pub fn properties(&self) -> &BTreeMap<String, String> {
        &self.properties
    }

    pub(crate) fn with_properties(self, properties: BTreeMap<String, String>) -> SchemaInfo {
        SchemaInfo { properties, ..self }
    }

    pub(crate) fn to_wire(&self) -> proto::Schema {
        let pair = |(key, value): (&String, &String)| proto::KeyValue {
            key: Some(key.clone()),
            value: Some(value.clone()),
        };
        proto::Schema {
            name: Some(self.name.clone()),
            schema_data: Some(self.definition.clone()),
            r#type: Some(TYPES[self.kind as usize].1 as i32),
            properties: self.properties.iter().map(pair).collect(),
        }
    }

    pub(crate) fn from_wire(schema: proto::Schema) -> SchemaInfo {
        let known = TYPES.iter().find(|it| it.1 == schema.r#type());
        let pair = |it: &proto::KeyValue| (it.key().to_owned(), it.value().to_owned());
        SchemaInfo {
            kind: known.map_or(SchemaType::None, |it| it.0),
            // A copy, because a slice would keep the connection's read buffer alive.
            definition: Bytes::copy_from_slice(schema.schema_data()),
            properties: schema.properties.iter().map(pair).collect(),
            name: schema.name.unwrap_or_default(),
        }
    }
}
