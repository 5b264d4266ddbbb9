//! Typed messages. A schema converts values to payloads and back, and is registered with the topic.
//!
//! | Schema | Values | Java's counterpart | Cargo feature |
//! | --- | --- | --- | --- |
//! | [`Raw`] | `Bytes` | `Schema.BYTES` | |
//! | [`Utf8`] | `String` | `Schema.STRING` | |
//! | [`Bool`] | `bool` | `Schema.BOOL` | |
//! | [`Int8`], [`Int16`], [`Int32`], [`Int64`] | `i8` to `i64` | `Schema.INT8` to `INT64` | |
//! | [`Float`], [`Double`] | `f32`, `f64` | `Schema.FLOAT`, `DOUBLE` | |
//! | [`KeyValue`] | Pairs | `Schema.KeyValue` | |
//! | [`Json`] | serde types | `Schema.JSON` | `schemars` for `Json::derive` |
//! | `Avro` | serde types | `Schema.AVRO` | `avro` |
//! | `Protobuf` | prost messages | `Schema.PROTOBUF_NATIVE` | `protobuf` |
//! | [`Dynamic`] | `serde_json::Value` | `Schema.AUTO_CONSUME`, `Schema.generic` | Those of its type |
//! | [`SchemaInfo`] | `Bytes` that are encoded already | `Schema.AUTO_PRODUCE_BYTES`, without its check | |
//!
//! An `Arc` of a schema is one too, so `Arc<dyn Schema<Value = T>>` chooses among formats at run time.
//! [`Message::value`](crate::Message::value) decodes on demand, so a message that does not decode can
//! still be acknowledged or rejected.

#[cfg(feature = "avro")]
mod avro;
#[cfg(feature = "schemars")]
mod derive;
mod dynamic;
mod info;
mod key_value;
mod primitive;
#[cfg(feature = "protobuf")]
mod protobuf;

#[cfg(feature = "avro")]
pub use avro::Avro;
pub use dynamic::Dynamic;
pub use info::{SchemaInfo, SchemaType};
pub use key_value::KeyValue;
pub(crate) use key_value::part_info;
pub use primitive::{Bool, Double, Float, Int8, Int16, Int32, Int64};
#[cfg(feature = "protobuf")]
pub use protobuf::Protobuf;

pub(crate) use key_value::join as join_pair;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// Converts between values and payloads. Implement it for another format or encoder:
///
/// ```
/// use hulse_client::Bytes;
/// use hulse_client::schema::{Int64, Schema, SchemaError, SchemaInfo, SchemaType};
///
/// /// Java's `Schema.TIMESTAMP`, as milliseconds since 1970.
/// struct Timestamp;
///
/// impl Schema for Timestamp {
///     type Value = i64;
///
///     fn info(&self) -> Option<SchemaInfo> {
///         Some(SchemaInfo::new(SchemaType::Timestamp, "").with_property("owner", "billing"))
///     }
///
///     fn encode(&self, millis: &i64) -> Result<Bytes, SchemaError> {
///         Int64.encode(millis)
///     }
///
///     fn decode(&self, payload: &Bytes, _: Option<&SchemaInfo>) -> Result<i64, SchemaError> {
///         Int64.decode(payload, None)
///     }
/// }
/// ```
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

    /// Whether a value also occupies the message's key. The client then calls
    /// [`Schema::encode_parts`] and [`Schema::decode_parts`] instead of `encode` and `decode`.
    fn uses_key(&self) -> bool {
        false
    }

    /// Converts a value to a key and a payload. By default the key is null.
    fn encode_parts(&self, value: &Self::Value) -> Result<Parts, SchemaError> {
        let payload = Some(self.encode(value)?);
        Ok(Parts { key: None, payload })
    }

    /// Converts a key and a payload to a value. By default it decodes the payload.
    fn decode_parts(
        &self,
        parts: &Parts,
        writer: Option<&SchemaInfo>,
    ) -> Result<Self::Value, SchemaError> {
        self.decode(&parts.payload.clone().unwrap_or_default(), writer)
    }
}

/// A value as a message's key and payload; see [`Schema::uses_key`]. `None` is null.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parts {
    /// The key. The message carries it in base64.
    pub key: Option<Bytes>,
    /// The payload.
    pub payload: Option<Bytes>,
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

impl Schema for SchemaInfo {
    type Value = Bytes;

    fn info(&self) -> Option<SchemaInfo> {
        Some(self.clone()).filter(|it| it.kind != SchemaType::None)
    }

    fn encode(&self, value: &Bytes) -> Result<Bytes, SchemaError> {
        Raw.encode(value)
    }

    fn decode(&self, payload: &Bytes, _: Option<&SchemaInfo>) -> Result<Bytes, SchemaError> {
        Raw.decode(payload, None)
    }
}

impl<S: Schema + ?Sized> Schema for Arc<S> {
    type Value = S::Value;

    fn info(&self) -> Option<SchemaInfo> {
        (**self).info()
    }

    fn encode(&self, value: &S::Value) -> Result<Bytes, SchemaError> {
        (**self).encode(value)
    }

    fn decode(
        &self,
        payload: &Bytes,
        writer: Option<&SchemaInfo>,
    ) -> Result<S::Value, SchemaError> {
        (**self).decode(payload, writer)
    }

    fn needs_writer_schema(&self) -> bool {
        (**self).needs_writer_schema()
    }

    fn uses_key(&self) -> bool {
        (**self).uses_key()
    }

    fn encode_parts(&self, value: &S::Value) -> Result<Parts, SchemaError> {
        (**self).encode_parts(value)
    }

    fn decode_parts(
        &self,
        parts: &Parts,
        writer: Option<&SchemaInfo>,
    ) -> Result<S::Value, SchemaError> {
        (**self).decode_parts(parts, writer)
    }
}

/// UTF-8 text.
#[derive(Clone, Copy, Debug, Default)]
pub struct Utf8;

impl Schema for Utf8 {
    type Value = String;

    fn info(&self) -> Option<SchemaInfo> {
        Some(SchemaInfo::new(SchemaType::String, Bytes::new()))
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
            info: SchemaInfo::new(SchemaType::Json, avro_definition.to_owned()),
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
mod tests;
