//! Typed messages. A schema converts values to payloads and back, and is registered with the topic.
//!
//! | Schema | Values | Java's counterpart | Cargo feature |
//! | --- | --- | --- | --- |
//! | [`Raw`] | `Bytes` | `Schema.BYTES` | |
//! | [`Utf8`] | `String` | `Schema.STRING` | |
//! | [`Json`] | serde types | `Schema.JSON` | |
//! | `Avro` | serde types | `Schema.AVRO` | `avro` |
//! | `Protobuf` | prost messages | `Schema.PROTOBUF_NATIVE` | `protobuf` |

#[cfg(feature = "avro")]
mod avro;
#[cfg(feature = "protobuf")]
mod protobuf;

#[cfg(feature = "avro")]
pub use avro::Avro;
#[cfg(feature = "protobuf")]
pub use protobuf::Protobuf;

use bytes::Bytes;
use hulse_pulsar_wire::proto::{self, schema::Type};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;

/// Converts between values and payloads.
pub trait Schema: Send + Sync + 'static {
    /// The type of the messages' values.
    type Value;

    /// What to register with the topic; `None` for untyped bytes.
    fn info(&self) -> Option<SchemaInfo>;

    /// Converts a value to a payload.
    fn encode(&self, value: &Self::Value) -> Result<Bytes, SchemaError>;

    /// Converts a payload to a value. `writer` is the schema that the producer used, if
    /// [`Schema::needs_writer_schema`] is true and the message names one.
    fn decode(
        &self,
        payload: &Bytes,
        writer: Option<&SchemaInfo>,
    ) -> Result<Self::Value, SchemaError>;

    /// Whether the consumer must fetch the producer's schema from the broker.
    fn needs_writer_schema(&self) -> bool {
        false
    }
}

/// A schema as the broker stores it. To implement [`Schema`] for another encoder of a known format,
/// take this from the built-in schema of that format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaInfo {
    kind: i32,
    definition: Bytes,
}

impl SchemaInfo {
    /// The definition: Avro's JSON notation for JSON and Avro schemas.
    pub fn definition(&self) -> &[u8] {
        &self.definition
    }

    fn new(kind: Type, definition: impl Into<Bytes>) -> SchemaInfo {
        SchemaInfo {
            kind: kind as i32,
            definition: definition.into(),
        }
    }

    pub(crate) fn to_wire(&self) -> proto::Schema {
        proto::Schema {
            name: Some(String::new()),
            schema_data: Some(self.definition.clone()),
            r#type: Some(self.kind),
            properties: Vec::new(),
        }
    }

    pub(crate) fn from_wire(schema: proto::Schema) -> SchemaInfo {
        SchemaInfo {
            kind: schema.r#type.unwrap_or_default(),
            // A copy, because a slice would keep the connection's read buffer alive.
            definition: Bytes::copy_from_slice(schema.schema_data()),
        }
    }
}

/// A definition is invalid, or a value or payload does not fit its schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaError(String);

impl SchemaError {
    /// An error with the given description.
    pub fn new(cause: impl fmt::Display) -> SchemaError {
        SchemaError(cause.to_string())
    }
}

fn because<E: fmt::Display>(what: &'static str) -> impl Fn(E) -> SchemaError {
    move |cause| SchemaError(format!("{what}: {cause}"))
}

/// Untyped bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Raw;

impl Schema for Raw {
    type Value = Bytes;

    fn info(&self) -> Option<SchemaInfo> {
        None
    }

    fn encode(&self, value: &Bytes) -> Result<Bytes, SchemaError> {
        Ok(value.clone())
    }

    fn decode(&self, payload: &Bytes, _: Option<&SchemaInfo>) -> Result<Bytes, SchemaError> {
        Ok(payload.clone())
    }
}

/// UTF-8 text.
#[derive(Clone, Copy, Debug, Default)]
pub struct Utf8;

impl Schema for Utf8 {
    type Value = String;

    fn info(&self) -> Option<SchemaInfo> {
        Some(SchemaInfo::new(Type::String, Bytes::new()))
    }

    fn encode(&self, value: &String) -> Result<Bytes, SchemaError> {
        Ok(Bytes::copy_from_slice(value.as_bytes()))
    }

    fn decode(&self, payload: &Bytes, _: Option<&SchemaInfo>) -> Result<String, SchemaError> {
        String::from_utf8(payload.to_vec()).map_err(because("the payload is not UTF-8"))
    }
}

/// Values as JSON.
///
/// ```
/// use hulse_client::schema::{Json, Schema};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order {
///     id: i64,
/// }
///
/// let schema = Json::<Order>::new(
///     r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}"#,
/// )?;
/// assert_eq!(schema.encode(&Order { id: 7 })?, r#"{"id":7}"#);
/// # Ok::<(), hulse_client::schema::SchemaError>(())
/// ```
pub struct Json<T> {
    info: SchemaInfo,
    value: PhantomData<fn() -> T>,
}

impl<T> Json<T> {
    /// Pulsar describes JSON messages with an Avro schema, which the broker checks for compatibility
    /// with the topic's. As in the Java client, values are not checked against it.
    pub fn new(avro_definition: &str) -> Result<Json<T>, SchemaError> {
        serde_json::from_str::<serde::de::IgnoredAny>(avro_definition)
            .map_err(because("the schema definition is not JSON"))?;
        Ok(Json {
            info: SchemaInfo::new(Type::Json, avro_definition.to_owned()),
            value: PhantomData,
        })
    }
}

impl<T> Clone for Json<T> {
    fn clone(&self) -> Json<T> {
        Json {
            info: self.info.clone(),
            value: PhantomData,
        }
    }
}

impl<T> fmt::Debug for Json<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Json").field(&self.info.definition).finish()
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Schema for Json<T> {
    type Value = T;

    fn info(&self) -> Option<SchemaInfo> {
        Some(self.info.clone())
    }

    fn encode(&self, value: &T) -> Result<Bytes, SchemaError> {
        let payload = serde_json::to_vec(value).map_err(because("the value has no JSON form"))?;
        Ok(payload.into())
    }

    fn decode(&self, payload: &Bytes, _: Option<&SchemaInfo>) -> Result<T, SchemaError> {
        serde_json::from_slice(payload).map_err(because("the payload is not the expected JSON"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_payloads_and_definitions_are_errors() {
        let invalid = Bytes::from_static(b"\xff");
        let error = Utf8.decode(&invalid, None).unwrap_err();
        assert!(error.to_string().contains("not UTF-8"));
        let json = Json::<u32>::new(r#""int""#).unwrap();
        assert_eq!(json.decode(&Bytes::from("7"), None), Ok(7));
        assert!(json.decode(&invalid, None).is_err());
        assert!(Json::<u32>::new("int").is_err());
    }
}
