//! Parses JSON request bodies and converts them to typed values, coercing scalars as Pulsar's
//! parser (Jackson) does.

use super::error::{ApiError, ApiResult};
use hulse_model::number::whole;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::value::RawValue;
use serde_json::{Error, Map, Value};
use std::collections::BTreeMap;

/// An upper bound on the memory that [`parse`] needs for a body. It can be a hundred times the
/// body's size, because every object allocates a B-tree node.
pub fn parsed_bytes(body: &[u8]) -> usize {
    let (mut total, mut in_string, mut is_escaped) = (0, false, false);
    for byte in body {
        total += match (in_string, byte) {
            // A string with escapes is also held in the parser's growing buffer.
            (true, _) => 3,
            (false, b'{') => 640,
            (false, b'[') => 128,
            (false, b',' | b':') => 96,
            (false, _) => 0,
        };
        in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = in_string && *byte == b'\\' && !is_escaped;
    }
    total
}

/// Parses a JSON body. An empty body is null.
pub fn parse(body: &[u8]) -> ApiResult<Value> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Null);
    }
    let mut value: Value = serde_json::from_slice(body).map_err(|error| {
        ApiError::new(400, format!("the request body is not valid JSON: {error}"))
    })?;
    if let Some(properties) = value.get_mut("properties")
        && let Ok(written) = serde_json::from_slice::<WithProperties<'_>>(body)
    {
        keep_digits(properties, written.properties.get().as_bytes());
    }
    Ok(value)
}

/// The same for a body that is itself a map of properties.
pub fn parse_properties(body: &[u8]) -> ApiResult<Value> {
    let mut properties = parse(body)?;
    keep_digits(&mut properties, body);
    Ok(properties)
}

/// A property is a text. One that is written as a number must not be rounded to a double on its way there.
fn keep_digits(properties: &mut Value, text: &[u8]) {
    let is_rounded = |all: &&mut Map<String, Value>| all.values().any(Value::is_f64);
    let Some(properties) = properties.as_object_mut().filter(is_rounded) else {
        return;
    };
    let all: BTreeMap<String, &RawValue> = serde_json::from_slice(text).unwrap_or_default();
    for (name, written) in all {
        if let Some(value) = properties.get_mut(&name).filter(|value| value.is_f64()) {
            *value = written.get().into();
        }
    }
}

#[derive(serde::Deserialize)]
struct WithProperties<'a> {
    #[serde(borrow)]
    properties: &'a RawValue,
}

/// Converts JSON to a typed value. `subject` names it in the error.
pub fn convert<T: DeserializeOwned>(value: Value, subject: &str) -> ApiResult<T> {
    deserialize(
        Coercing {
            value,
            is_query: false,
        },
        subject,
    )
}

/// The same for query parameters. They are all texts, so there `5.0` is an integer although it is a string.
pub fn convert_query<T: DeserializeOwned>(value: Value) -> ApiResult<T> {
    deserialize(
        Coercing {
            value,
            is_query: true,
        },
        "query",
    )
}

fn deserialize<T: DeserializeOwned>(input: Coercing, subject: &str) -> ApiResult<T> {
    T::deserialize(input).map_err(|error| ApiError::new(400, format!("invalid {subject}: {error}")))
}

/// The integer in a query parameter, or else the parameter as it is.
pub fn query_integer(value: Value) -> Value {
    let integer = value.as_str().and_then(|text| whole::<i64>(text.trim()));
    integer.map_or(value, Value::from)
}

/// Reads an integer from a string or by truncating a fraction. Other values are unchanged.
///
/// Unlike Jackson, does not take `""` or `0.5` for 0, which as a limit deletes everything.
pub fn coerce_integer(value: Value) -> Value {
    let coerced = match &value {
        Value::String(text) => text.trim().parse::<i64>().ok(),
        Value::Number(number) if number.is_f64() => {
            let fits = |exact: &f64| *exact == 0.0 || (1.0..i64::MAX as f64).contains(&exact.abs());
            number.as_f64().filter(fits).map(|exact| exact as i64)
        }
        _ => None,
    };
    coerced.map_or(value, Value::from)
}

/// Reads a boolean from a string or an integer. Other values are unchanged.
pub fn coerce_bool(value: Value) -> Value {
    match value.as_str().map(str::trim) {
        Some("true" | "True" | "TRUE") => true.into(),
        Some("false" | "False" | "FALSE") => false.into(),
        _ => value.as_i64().map_or(value, |number| (number != 0).into()),
    }
}

struct Coercing {
    value: Value,
    is_query: bool,
}

impl Coercing {
    fn integer(self) -> Value {
        if self.is_query {
            query_integer(self.value)
        } else {
            coerce_integer(self.value)
        }
    }
}

impl<'de> Deserializer<'de> for Coercing {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let is_query = self.is_query;
        let nested = |value| Coercing { value, is_query };
        match self.value {
            Value::Array(items) => {
                visitor.visit_seq(SeqDeserializer::new(items.into_iter().map(nested)))
            }
            Value::Object(fields) => {
                let fields = fields.into_iter();
                let fields = fields.map(|(name, value)| (name, nested(value)));
                visitor.visit_map(MapDeserializer::new(fields))
            }
            scalar => scalar.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        coerce_bool(self.value).deserialize_bool(visitor)
    }

    /// Request types use only these three types for integers.
    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.integer().deserialize_i64(visitor)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.integer().deserialize_u32(visitor)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.integer().deserialize_u64(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Number(_) | Value::Bool(_) => visitor.visit_string(self.value.to_string()),
            _ => self.deserialize_any(visitor),
        }
    }

    /// serde would also fill a struct from an array.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.value {
            Value::Object(_) => self.deserialize_any(visitor),
            other => other.deserialize_map(visitor),
        }
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i128 u8 u16 u128 f32 f64 char str bytes byte_buf unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for Coercing {
    type Deserializer = Coercing;

    fn into_deserializer(self) -> Coercing {
        self
    }
}

#[cfg(test)]
mod tests;
