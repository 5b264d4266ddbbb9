//! A schema that is chosen at run time, with JSON for its values.

#[cfg(feature = "avro")]
mod avro;
#[cfg(feature = "protobuf")]
mod protobuf;

use super::{
    Bool, Double, Float, Int8, Int16, Int32, Int64, KeyValue, Parts, Schema, SchemaError,
    SchemaInfo, SchemaType, part_info,
};
use crate::util::lock;
use bytes::Bytes;
use serde_json::{Value, json};
use std::fmt::{self, Display};
use std::sync::{Arc, Mutex};

/// The parsed definitions that are kept.
const DEFINITIONS_MAX: usize = 16;

/// Values of a schema that the program does not know when it is compiled, as `serde_json::Value`.
///
/// | Type | Value | Needs the feature |
/// | --- | --- | --- |
/// | `Json` | As it is. With the feature `avro`, encoding checks it against the definition. | |
/// | `Avro` | Plain JSON, in which a union is its value and bytes, also a decimal's, are an array of numbers. An unknown field is an error. Encoding also takes Avro's own form of a union, `{"int": 7}`. | `avro` |
/// | `ProtobufNative` | An object; bytes are in base64 | `protobuf` |
/// | `String` in UTF-8, `Bool`, the numbers | That. A float that is not finite is a string. | |
/// | `Date`, `Time`, `Timestamp` | The milliseconds | |
/// | `KeyValue` | `{"key": …, "value": …}`; a part without a schema is text | |
///
/// Any other type is an error. A [`SchemaInfo`] is itself a schema, for payloads that are encoded already.
///
/// ```no_run
/// # async fn example(client: hulse_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use hulse_client::schema::Dynamic;
///
/// let consumer = client.consumer("audit").topic("orders").schema(Dynamic::any()).subscribe().await?;
/// let order = consumer.receive().await?.value()?;
///
/// let schema = client.topic_schema("orders").await?.ok_or("the topic has no schema")?;
/// let producer = client.producer("copies").schema(Dynamic::new(schema)?).create().await?;
/// producer.send(order).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Dynamic {
    info: Option<Arc<SchemaInfo>>,
    /// Within a key-value pair, where another is refused so that nesting stays bounded.
    is_part: bool,
    definitions: Arc<Mutex<Definitions>>,
}

/// The newest is first.
type Definitions = Vec<(SchemaInfo, Arc<Definition>)>;

enum Definition {
    /// The type says it all.
    None,
    #[cfg(feature = "avro")]
    Avro(apache_avro::Schema),
    #[cfg(feature = "protobuf")]
    Protobuf(prost_reflect::MessageDescriptor),
}

impl Dynamic {
    /// Decodes each message with the schema that it was written with, and registers none: Java's
    /// `AUTO_CONSUME`. It encodes nothing, and the value of a message without a schema is an error.
    pub fn any() -> Dynamic {
        Dynamic {
            info: None,
            is_part: false,
            definitions: Arc::default(),
        }
    }

    /// Registers this schema and encodes with it. It decodes as [`Dynamic::any`] does, and with this
    /// schema if a message names none.
    pub fn new(info: SchemaInfo) -> Result<Dynamic, SchemaError> {
        let schema = Dynamic::any();
        let parts = [0, 1].map(|index| part_info(&info, index));
        for info in parts.iter().flatten().chain([&info]) {
            schema.definition(info)?;
        }
        let info = Some(Arc::new(info));
        Ok(Dynamic { info, ..schema })
    }

    /// Encodes a value that is given as JSON, or as plain text if it has no parts.
    pub fn encode_text(&self, mut text: Bytes) -> Result<Bytes, SchemaError> {
        let info = self.own_info()?;
        let kind = info.kind;
        let definition = self.definition(info)?;
        if matches!(*definition, Definition::None)
            && !matches!(kind, SchemaType::None | SchemaType::Json)
            && let Ok(plain) = serde_json::from_slice::<String>(&text)
        {
            text = plain.into();
        }
        match (kind, &*definition) {
            #[cfg(feature = "avro")]
            (SchemaType::Avro, Definition::Avro(schema)) => avro::encode(schema, &text),
            #[cfg(feature = "avro")]
            (_, Definition::Avro(schema)) => avro::check(schema, &text).map(|()| text),
            #[cfg(feature = "protobuf")]
            (_, Definition::Protobuf(root)) => protobuf::encode(root, &text),
            (SchemaType::Json, _) => parse_json(&text).map(|_| text),
            (SchemaType::KeyValue, _) => {
                let (pair, values) = (self.pair(info)?, parts_of(&parse_json(&text)?)?);
                pair.encode(&values)
            }
            (SchemaType::Bool, _) => parse(Bool, &text),
            (SchemaType::Int8, _) => integer(Int8, &text),
            (SchemaType::Int16, _) => integer(Int16, &text),
            (SchemaType::Int32, _) => integer(Int32, &text),
            (
                SchemaType::Int64 | SchemaType::Date | SchemaType::Time | SchemaType::Timestamp,
                _,
            ) => integer(Int64, &text),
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

    fn own_info(&self) -> Result<&SchemaInfo, SchemaError> {
        let text = "Dynamic::any() cannot encode; use Dynamic::new";
        self.info.as_deref().ok_or_else(|| SchemaError::new(text))
    }

    /// Fails unless the type is supported.
    fn definition(&self, info: &SchemaInfo) -> Result<Arc<Definition>, SchemaError> {
        use SchemaType::*;
        let mut all = lock(&self.definitions);
        let is_nested = self.is_part && info.kind == KeyValue;
        if let Some((_, known)) = all.iter().find(|(it, _)| it == info && !is_nested) {
            return Ok(known.clone());
        }
        let definition = Arc::new(match info.kind {
            #[cfg(feature = "avro")]
            Avro | Json => Definition::Avro(super::avro::parse(info.definition())?),
            #[cfg(not(feature = "avro"))]
            Avro => {
                return Err(SchemaError::new(
                    "an Avro schema needs the Cargo feature `avro`",
                ));
            }
            #[cfg(not(feature = "avro"))]
            Json => Definition::None,
            #[cfg(feature = "protobuf")]
            ProtobufNative => Definition::Protobuf(protobuf::parse(info.definition())?),
            #[cfg(not(feature = "protobuf"))]
            ProtobufNative => {
                return Err(SchemaError::new(
                    "a Protobuf schema needs the Cargo feature `protobuf`",
                ));
            }
            String if is_utf8(info) => Definition::None,
            KeyValue if !is_nested => Definition::None,
            None | Bool | Int8 | Int16 | Int32 | Int64 | Float | Double => Definition::None,
            Date | Time | Timestamp => Definition::None,
            other => {
                return Err(SchemaError::new(format!(
                    "this {other:?} schema is not supported"
                )));
            }
        });
        all.truncate(DEFINITIONS_MAX - 1);
        all.insert(0, (info.clone(), definition.clone()));
        Ok(definition)
    }

    fn pair(&self, info: &SchemaInfo) -> Result<KeyValue<Dynamic, Dynamic>, SchemaError> {
        let part = |index| {
            let invalid = || SchemaError::new("the schema is not a valid key-value schema");
            let info = Some(Arc::new(part_info(info, index).ok_or_else(invalid)?));
            Ok::<_, SchemaError>(Dynamic {
                info,
                is_part: true,
                ..self.clone()
            })
        };
        Ok(match is_separated(info) {
            true => KeyValue::separated(part(0)?, part(1)?),
            false => KeyValue::inline(part(0)?, part(1)?),
        })
    }
}

impl Schema for Dynamic {
    type Value = Value;

    fn info(&self) -> Option<SchemaInfo> {
        self.info.as_deref().and_then(Schema::info)
    }

    fn encode(&self, value: &Value) -> Result<Bytes, SchemaError> {
        match (self.own_info()?.kind, value) {
            (SchemaType::None | SchemaType::String, Value::String(text)) => Ok(text.clone().into()),
            (SchemaType::None | SchemaType::String, _) => Err(SchemaError::new(format!(
                "{} is not a string",
                shortened(value)
            ))),
            (
                SchemaType::Bool
                | SchemaType::Int8
                | SchemaType::Int16
                | SchemaType::Int32
                | SchemaType::Int64
                | SchemaType::Date
                | SchemaType::Time
                | SchemaType::Timestamp,
                Value::String(_),
            ) => Err(SchemaError::new(format!(
                "{} is a string",
                shortened(value)
            ))),
            _ => self.encode_text(value.to_string().into()),
        }
    }

    fn decode(&self, payload: &Bytes, writer: Option<&SchemaInfo>) -> Result<Value, SchemaError> {
        let parts = Parts {
            key: None,
            payload: Some(payload.clone()),
        };
        self.decode_parts(&parts, writer)
    }

    fn needs_writer_schema(&self) -> bool {
        true
    }

    fn uses_key(&self) -> bool {
        self.info.as_deref().is_none_or(is_separated)
    }

    fn encode_parts(&self, value: &Value) -> Result<Parts, SchemaError> {
        self.pair(self.own_info()?)?.encode_parts(&parts_of(value)?)
    }

    fn decode_parts(
        &self,
        parts: &Parts,
        writer: Option<&SchemaInfo>,
    ) -> Result<Value, SchemaError> {
        let info = writer.or(self.info.as_deref());
        let info = info.filter(|it| self.info.is_some() || it.kind != SchemaType::None);
        let info = info.ok_or_else(|| SchemaError::new("the message has no schema"))?;
        let pair = |(key, value)| json!({"key": key, "value": value});
        if is_separated(info) {
            self.definition(info)?;
            return self.pair(info)?.decode_parts(parts, None).map(pair);
        }
        let Some(payload) = &parts.payload else {
            return Ok(Value::Null);
        };
        // A definition that this library cannot parse is no reason not to read JSON.
        if info.kind == SchemaType::Json {
            return parse_json(payload);
        }
        Ok(match (info.kind, &*self.definition(info)?) {
            #[cfg(feature = "avro")]
            (_, Definition::Avro(schema)) => avro::decode(schema, payload)?,
            #[cfg(feature = "protobuf")]
            (_, Definition::Protobuf(root)) => protobuf::decode(root, payload)?,
            (SchemaType::KeyValue, _) => pair(self.pair(info)?.decode(payload, None)?),
            (SchemaType::None, _) => String::from_utf8_lossy(payload).into(),
            (SchemaType::String, _) => str::from_utf8(payload).map_err(SchemaError::new)?.into(),
            (SchemaType::Bool, _) => Bool.decode(payload, None)?.into(),
            (SchemaType::Int8, _) => Int8.decode(payload, None)?.into(),
            (SchemaType::Int16, _) => Int16.decode(payload, None)?.into(),
            (SchemaType::Int32, _) => Int32.decode(payload, None)?.into(),
            (SchemaType::Float, _) => number(widened(Float.decode(payload, None)?)),
            (SchemaType::Double, _) => number(Double.decode(payload, None)?),
            _ => Int64.decode(payload, None)?.into(),
        })
    }
}

impl fmt::Debug for Dynamic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Dynamic").field(&self.info).finish()
    }
}

fn parse<S: Schema<Value: std::str::FromStr<Err: Display>>>(
    schema: S,
    text: &[u8],
) -> Result<Bytes, SchemaError> {
    let text = str::from_utf8(text).map_err(SchemaError::new)?;
    schema.encode(&text.trim().parse().map_err(SchemaError::new)?)
}

fn integer<S: Schema<Value: TryFrom<i128>>>(schema: S, text: &[u8]) -> Result<Bytes, SchemaError> {
    let text = str::from_utf8(text).map_err(SchemaError::new)?.trim();
    let bits = 8 * size_of::<S::Value>();
    let invalid = || SchemaError::new(format!("'{text:.40}' is not an integer of {bits} bits"));
    schema.encode(&hulse_model::number::whole(text).ok_or_else(invalid)?)
}

fn parse_json(text: &[u8]) -> Result<Value, SchemaError> {
    serde_json::from_slice(text)
        .map_err(|error| SchemaError::new(format!("it is not valid JSON: {error}")))
}

/// The integer that a number such as `5.0` stands for. From 2^53 on, parsing may have rounded it.
#[cfg(any(feature = "avro", feature = "protobuf"))]
fn whole_float(json: &Value) -> Option<i64> {
    if !json.is_f64() {
        return None;
    }
    let number = json.as_f64()?;
    let is_exact = number.fract() == 0.0 && number.abs() < (1_u64 << 53) as f64;
    is_exact.then_some(number as i64)
}

fn parts_of(pair: &Value) -> Result<(Option<Value>, Option<Value>), SchemaError> {
    let is_pair = |it: &&serde_json::Map<_, _>| it.keys().all(|it| it == "key" || it == "value");
    let not_a_pair = || SchemaError::new(format!("{} is not a key and a value", shortened(pair)));
    let pair = pair.as_object().filter(is_pair).ok_or_else(not_a_pair)?;
    let part = |name| pair.get(name).filter(|it| !it.is_null()).cloned();
    Ok((part("key"), part("value")))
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

fn is_separated(info: &SchemaInfo) -> bool {
    let encoding = info.properties().get("kv.encoding.type");
    info.kind == SchemaType::KeyValue && encoding.is_some_and(|it| it == "SEPARATED")
}
