//! The schemas with which the commands convert between JSON and the payloads of a topic.

use bytes::Bytes;
use hulse_client::Schema;
use hulse_client::schema::{Dynamic, Parts, SchemaError, SchemaInfo, SchemaType};
use serde_json::Value;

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
    ) -> Result<Option<Value>, SchemaError> {
        let writer = writer.filter(|it| it.schema_type() != SchemaType::None);
        match self.0.as_ref().filter(|_| writer.is_some()) {
            Some(schema) => schema.decode_parts(parts, writer).map(Some),
            None => Ok(parts.payload.is_none().then_some(Value::Null)),
        }
    }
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
