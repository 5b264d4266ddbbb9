//! The schemas with which the commands convert between JSON and the payloads of a topic.

use crate::exact_json::{self, Exact, Object};
use bytes::Bytes;
use hulse_client::Schema;
use hulse_client::gateway::schema_parts;
use hulse_client::schema::{Dynamic, KeyValue, Parts, Raw, SchemaError, SchemaInfo, SchemaType};
use serde_json::Value;
use serde_json::value::RawValue;

/// Decodes each message with the schema that it was written with. It registers none.
#[derive(Clone, Default)]
pub struct Decoder(Option<Dynamic>);

impl Decoder {
    /// One that is not enabled asks the broker for no schema, and decodes nothing.
    pub fn new(is_enabled: bool) -> Decoder {
        Decoder(is_enabled.then(Dynamic::any))
    }
}

impl Schema for Decoder {
    /// `None` for a message without a schema.
    type Value = Option<Exact>;

    fn info(&self) -> Option<SchemaInfo> {
        None
    }

    fn encode(&self, _: &Option<Exact>) -> Result<Bytes, SchemaError> {
        Err(SchemaError::new("a decoder cannot encode"))
    }

    fn decode(
        &self,
        payload: &Bytes,
        writer: Option<&SchemaInfo>,
    ) -> Result<Option<Exact>, SchemaError> {
        let payload = Some(payload.clone());
        self.decode_parts(&Parts { key: None, payload }, writer)
    }

    fn needs_writer_schema(&self) -> bool {
        self.0.is_some()
    }

    fn uses_key(&self) -> bool {
        self.0.is_some()
    }

    fn decode_parts(
        &self,
        parts: &Parts,
        writer: Option<&SchemaInfo>,
    ) -> Result<Option<Exact>, SchemaError> {
        let writer = writer.filter(|it| it.schema_type() != SchemaType::None);
        match self.0.as_ref().zip(writer) {
            Some((schema, writer)) => {
                let value = schema.decode_parts(parts, Some(writer))?;
                with_own_digits(&value, parts, writer).map(Some)
            }
            None => Ok(parts.payload.is_none().then(|| RawValue::NULL.to_owned())),
        }
    }
}

/// Takes what has a JSON schema from the message itself, because `decoded` has rounded its numbers.
fn with_own_digits(
    decoded: &Value,
    parts: &Parts,
    writer: &SchemaInfo,
) -> Result<Exact, SchemaError> {
    let exact = |decoded: &Value, source: &Option<Bytes>, info: &SchemaInfo| match source {
        Some(text) if info.schema_type() == SchemaType::Json => {
            exact_json::compact(text).map_err(SchemaError::new)
        }
        _ => Ok(exact_json::of(decoded)),
    };
    let is_pair = writer.schema_type() == SchemaType::KeyValue && !decoded.is_null();
    let Some((of_key, of_value)) = is_pair.then(|| schema_parts(writer)).flatten() else {
        return exact(decoded, &parts.payload, writer);
    };
    let encoding = writer.properties().get("kv.encoding.type");
    let (key, value) = match &parts.payload {
        Some(payload) if encoding.is_none_or(|it| it != "SEPARATED") => {
            KeyValue::inline(Raw, Raw).decode(payload, None)?
        }
        payload => (parts.key.clone(), payload.clone()),
    };
    Ok(exact_json::of(&Object::from([
        ("key".to_owned(), exact(&decoded["key"], &key, &of_key)?),
        (
            "value".to_owned(),
            exact(&decoded["value"], &value, &of_value)?,
        ),
    ])))
}

/// Encodes text by a schema, or passes it on without one. Its producer registers that schema.
#[derive(Clone, Default)]
pub struct Encoder(Option<(SchemaInfo, Dynamic)>);

impl Encoder {
    pub fn new(info: SchemaInfo) -> Result<Encoder, SchemaError> {
        // A separated key would have to replace the one that the command was given.
        if info.schema_type() == SchemaType::KeyValue {
            return Err(SchemaError::new("this KeyValue schema is not supported"));
        }
        Ok(Encoder(Some((info.clone(), Dynamic::new(info)?))))
    }

    pub fn has_schema(&self) -> bool {
        (self.0.as_ref()).is_some_and(|(info, _)| info.schema_type() != SchemaType::None)
    }

    pub fn takes_blank_text(&self) -> bool {
        let is_text =
            |info: &SchemaInfo| matches!(info.schema_type(), SchemaType::None | SchemaType::String);
        self.0.as_ref().is_none_or(|(info, _)| is_text(info))
    }

    pub fn convert(&self, text: Bytes) -> Result<Bytes, SchemaError> {
        match &self.0 {
            Some((_, schema)) => schema.encode_text(text),
            None => Ok(text),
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

#[cfg(test)]
mod tests;
