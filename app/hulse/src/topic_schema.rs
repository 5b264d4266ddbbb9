//! Converts between JSON and the payloads of whatever schema a topic has.

mod avro;
mod protobuf;

use bytes::Bytes;
use hulse_client::Schema;
use hulse_client::schema::{
    Bool, Double, Float, Int8, Int16, Int32, Int64, KeyValue, Parts, SchemaError, SchemaInfo,
    SchemaType,
};
use serde_json::{Value, json};
use std::fmt::Display;
use std::sync::{Arc, Mutex, PoisonError};

/// The parsed definitions that are kept.
const DEFINITIONS_MAX: usize = 16;

/// Decodes each message with the schema that it was written with. It registers none.
#[derive(Clone, Default)]
pub struct Decoder {
    is_enabled: bool,
    /// Within a key-value pair, where another is refused so that nesting stays bounded.
    is_part: bool,
    definitions: Arc<Mutex<Definitions>>,
}

/// The newest is first.
type Definitions = Vec<(SchemaInfo, Arc<Definition>)>;

enum Definition {
    Avro(apache_avro::Schema),
    Protobuf(prost_reflect::MessageDescriptor),
}

impl Decoder {
    /// One that is not enabled asks the broker for no schema, and decodes nothing.
    pub fn new(is_enabled: bool) -> Decoder {
        Decoder {
            is_enabled,
            ..Decoder::default()
        }
    }

    fn definition(&self, info: &SchemaInfo) -> Result<Arc<Definition>, SchemaError> {
        let mut all = (self.definitions.lock()).unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = all.iter().find(|(it, _)| it == info) {
            return Ok(known.clone());
        }
        let definition = Arc::new(match info.schema_type() {
            SchemaType::Avro => Definition::Avro(avro::parse(info.definition())?),
            _ => Definition::Protobuf(protobuf::parse(info.definition())?),
        });
        all.truncate(DEFINITIONS_MAX - 1);
        all.insert(0, (info.clone(), definition.clone()));
        Ok(definition)
    }

    fn decode_pair(&self, parts: &Parts, info: &SchemaInfo) -> Result<Value, SchemaError> {
        let part = Decoder {
            is_part: true,
            ..self.clone()
        };
        let (pair, payload) = (KeyValue::inline(part.clone(), part), parts.payload.as_ref());
        let encoding = info.properties().get("kv.encoding.type");
        let (key, value) = match encoding.is_some_and(|it| it == "SEPARATED") {
            true => pair.decode_parts(parts, Some(info))?,
            false => pair.decode(payload.unwrap_or(&Bytes::new()), Some(info))?,
        };
        Ok(json!({"key": key.flatten(), "value": value.flatten()}))
    }
}

impl Schema for Decoder {
    /// `None` for a message without a schema.
    type Value = Option<Value>;

    fn info(&self) -> Option<SchemaInfo> {
        None
    }

    fn encode(&self, _: &Option<Value>) -> Result<Bytes, SchemaError> {
        Err(SchemaError::new("a decoder cannot encode"))
    }

    fn decode(
        &self,
        payload: &Bytes,
        writer: Option<&SchemaInfo>,
    ) -> Result<Option<Value>, SchemaError> {
        let Some(info) = writer else { return Ok(None) };
        Ok(Some(match info.schema_type() {
            SchemaType::None if self.is_part => String::from_utf8_lossy(payload).into(),
            SchemaType::None => return Ok(None),
            SchemaType::String if is_utf8(info) => {
                str::from_utf8(payload).map_err(SchemaError::new)?.into()
            }
            SchemaType::Json => serde_json::from_slice(payload).map_err(SchemaError::new)?,
            SchemaType::Bool => Bool.decode(payload, None)?.into(),
            SchemaType::Int8 => Int8.decode(payload, None)?.into(),
            SchemaType::Int16 => Int16.decode(payload, None)?.into(),
            SchemaType::Int32 => Int32.decode(payload, None)?.into(),
            SchemaType::Int64 | SchemaType::Date | SchemaType::Time | SchemaType::Timestamp => {
                Int64.decode(payload, None)?.into()
            }
            SchemaType::Float => number(widened(Float.decode(payload, None)?)),
            SchemaType::Double => number(Double.decode(payload, None)?),
            SchemaType::Avro | SchemaType::ProtobufNative => match &*self.definition(info)? {
                Definition::Avro(schema) => avro::decode(schema, payload)?,
                Definition::Protobuf(message) => protobuf::decode(message, payload)?,
            },
            other => {
                return Err(SchemaError::new(format!(
                    "this {other:?} schema is not supported"
                )));
            }
        }))
    }

    fn needs_writer_schema(&self) -> bool {
        self.is_enabled
    }

    fn uses_key(&self) -> bool {
        self.is_enabled
    }

    fn decode_parts(
        &self,
        parts: &Parts,
        writer: Option<&SchemaInfo>,
    ) -> Result<Option<Value>, SchemaError> {
        match (writer, &parts.payload) {
            (Some(info), _) if info.schema_type() == SchemaType::KeyValue => {
                self.decode_pair(parts, info).map(Some)
            }
            (_, Some(payload)) => self.decode(payload, writer),
            (_, None) => Ok(Some(Value::Null)),
        }
    }
}

/// Encodes text by a schema, or passes it on without one. Its producer registers that schema.
#[derive(Clone, Default)]
pub struct Encoder(Option<(SchemaInfo, Option<Arc<Definition>>)>);

impl Encoder {
    pub fn new(info: SchemaInfo) -> Result<Encoder, SchemaError> {
        use SchemaType::*;
        let definition = match info.schema_type() {
            Avro | Json => Some(Definition::Avro(avro::parse(info.definition())?)),
            ProtobufNative => Some(Definition::Protobuf(protobuf::parse(info.definition())?)),
            Date | Time | Timestamp => Option::None,
            String if is_utf8(&info) => Option::None,
            None | Bool | Int8 | Int16 | Int32 | Int64 | Float | Double => Option::None,
            other => {
                return Err(SchemaError::new(format!(
                    "this {other:?} schema is not supported"
                )));
            }
        };
        Ok(Encoder(Some((info, definition.map(Arc::new)))))
    }

    pub fn has_schema(&self) -> bool {
        (self.0.as_ref()).is_some_and(|(info, _)| info.schema_type() != SchemaType::None)
    }

    pub fn takes_blank_text(&self) -> bool {
        let is_text =
            |info: &SchemaInfo| matches!(info.schema_type(), SchemaType::None | SchemaType::String);
        self.0.as_ref().is_none_or(|(info, _)| is_text(info))
    }

    pub fn convert(&self, mut text: Bytes) -> Result<Bytes, SchemaError> {
        fn parse<S: Schema<Value: std::str::FromStr<Err: Display>>>(
            schema: S,
            text: &[u8],
        ) -> Result<Bytes, SchemaError> {
            let text = str::from_utf8(text).map_err(SchemaError::new)?;
            schema.encode(&text.trim().parse().map_err(SchemaError::new)?)
        }
        let Some((info, definition)) = &self.0 else {
            return Ok(text);
        };
        // A decoded string is printed in quotes.
        if definition.is_none()
            && self.has_schema()
            && let Ok(plain) = serde_json::from_slice::<String>(&text)
        {
            text = plain.into();
        }
        match (info.schema_type(), definition.as_deref()) {
            (SchemaType::Avro, Some(Definition::Avro(schema))) => avro::encode(schema, &text),
            (_, Some(Definition::Avro(schema))) => avro::encode(schema, &text).map(|_| text),
            (_, Some(Definition::Protobuf(root))) => protobuf::encode(root, &text),
            (SchemaType::Bool, _) => parse(Bool, &text),
            (SchemaType::Int8, _) => parse(Int8, &text),
            (SchemaType::Int16, _) => parse(Int16, &text),
            (SchemaType::Int32, _) => parse(Int32, &text),
            (
                SchemaType::Int64 | SchemaType::Date | SchemaType::Time | SchemaType::Timestamp,
                _,
            ) => parse(Int64, &text),
            (SchemaType::Float, _) if overflows(&text, f32::is_infinite) => {
                Err(SchemaError::new("the number is too large"))
            }
            (SchemaType::Double, _) if overflows(&text, f64::is_infinite) => {
                Err(SchemaError::new("the number is too large"))
            }
            (SchemaType::Float, _) => parse(Float, &text),
            (SchemaType::Double, _) => parse(Double, &text),
            (SchemaType::String, _) => {
                (str::from_utf8(&text).map(drop).map_err(SchemaError::new)).map(|()| text)
            }
            _ => Ok(text),
        }
    }
}

/// Takes payloads that `convert` has returned.
impl Schema for Encoder {
    type Value = Bytes;

    fn info(&self) -> Option<SchemaInfo> {
        self.0.as_ref().map(|(info, _)| info.clone())
    }

    fn encode(&self, payload: &Bytes) -> Result<Bytes, SchemaError> {
        Ok(payload.clone())
    }

    fn decode(&self, payload: &Bytes, _: Option<&SchemaInfo>) -> Result<Bytes, SchemaError> {
        Ok(payload.clone())
    }
}

/// Whether digits parse as an infinity.
fn overflows<T: std::str::FromStr>(text: &[u8], is_infinite: fn(T) -> bool) -> bool {
    text.iter().any(u8::is_ascii_digit)
        && String::from_utf8_lossy(text)
            .trim()
            .parse()
            .is_ok_and(is_infinite)
}

/// JSON has no number for NaN and the infinities.
fn number(value: f64) -> Value {
    serde_json::Number::from_f64(value).map_or_else(|| value.to_string().into(), Value::Number)
}

/// The double with the same shortest digits, so that 0.1 does not print as 0.10000000149011612.
fn widened(number: f32) -> f64 {
    number.to_string().parse().unwrap_or(number.into())
}

/// The start of a value, for an error.
fn shortened(json: &Value) -> String {
    json.to_string().chars().take(40).collect()
}

fn is_utf8(info: &SchemaInfo) -> bool {
    let charset = info.properties().get("__charset");
    charset.is_none_or(|it| it.eq_ignore_ascii_case("UTF-8"))
}

#[cfg(test)]
mod tests;
