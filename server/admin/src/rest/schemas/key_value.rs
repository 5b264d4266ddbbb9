//! Converts KEY_VALUE schemas between the REST API's single JSON document and the stored format:
//! `length: u32 | key schema | length: u32 | value schema`.

use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Value, json};
use std::fmt;

/// Converts `{"key": …, "value": …}` to the stored format.
///
/// Expectation: clients send definitions without whitespace and in their own field order, and
/// Pulsar compares these schemas byte by byte. Whitespace is therefore removed and field order
/// preserved.
pub fn encode(text: &str) -> Result<Vec<u8>, String> {
    let schema: KeyValueSchema = serde_json::from_str(text).map_err(|error| {
        format!("a KEY_VALUE schema must have the format {{\"key\": …, \"value\": …}}: {error}")
    })?;
    let mut encoded = Vec::new();
    for CompactJson(definition) in [schema.key, schema.value] {
        let definition = match definition.as_str() {
            // A type without a definition.
            "\"\"" => "",
            other => other,
        };
        let length = u32::try_from(definition.len()).map_err(|error| error.to_string())?;
        encoded.extend(length.to_be_bytes());
        encoded.extend(definition.as_bytes());
    }
    Ok(encoded)
}

/// Converts the stored format to JSON. A length of -1 or 0 means no definition.
pub fn decode(data: &[u8]) -> Option<String> {
    let (key, rest) = split_length_prefixed(data)?;
    let (value, _) = split_length_prefixed(rest)?;
    let json = |data: &[u8]| match data {
        [] => "\"\"".to_owned(),
        data => String::from_utf8_lossy(data).into_owned(),
    };
    Some(format!(
        "{{\"key\":{},\"value\":{}}}",
        json(key),
        json(value)
    ))
}

fn split_length_prefixed(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = data.split_first_chunk()?;
    let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0);
    rest.split_at_checked(length)
}

#[derive(Deserialize)]
struct KeyValueSchema {
    key: CompactJson,
    value: CompactJson,
}

/// JSON text without whitespace, in the original field order.
struct CompactJson(String);

impl<'de> Deserialize<'de> for CompactJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<CompactJson, D::Error> {
        deserializer
            .deserialize_any(CompactJsonVisitor)
            .map(CompactJson)
    }
}

struct CompactJsonVisitor;

impl<'de> Visitor<'de> for CompactJsonVisitor {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<String, A::Error> {
        let mut fields = Vec::new();
        while let Some((key, CompactJson(value))) = map.next_entry::<String, CompactJson>()? {
            fields.push(format!("{}:{value}", json!(key)));
        }
        Ok(format!("{{{}}}", fields.join(",")))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<String, A::Error> {
        let mut items = Vec::new();
        while let Some(CompactJson(item)) = seq.next_element()? {
            items.push(item);
        }
        Ok(format!("[{}]", items.join(",")))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        Ok(json!(text).to_string())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<String, E> {
        Ok(json!(value).to_string())
    }

    fn visit_unit<E: Error>(self) -> Result<String, E> {
        Ok(Value::Null.to_string())
    }
}

#[cfg(test)]
mod tests;
