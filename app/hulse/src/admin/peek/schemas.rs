//! Decodes peeked messages with the schemas that they were written with.

use crate::admin::api::Api;
use crate::admin::report::members;
use crate::admin::schemas::path;
use crate::exact_json::Exact;
use crate::topic_schema::Decoder;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hulse_client::Schema;
use hulse_client::gateway::schema_type;
use hulse_client::schema::{Parts, SchemaInfo, SchemaType};
use hulse_model::TopicName;
use serde_json::Value;
use std::collections::BTreeMap;

/// The schemas of one topic. Each version is fetched once.
pub struct Schemas<'a> {
    api: &'a Api,
    decoder: Decoder,
    versions: BTreeMap<i64, Result<SchemaInfo, String>>,
}

impl<'a> Schemas<'a> {
    pub fn new(api: &'a Api) -> Schemas<'a> {
        Schemas {
            api,
            decoder: Decoder::new(true),
            versions: BTreeMap::new(),
        }
    }

    /// Decodes a message as the peek route returns it. `None` if its schema is that of plain bytes.
    pub fn decode(
        &mut self,
        topic: &TopicName,
        version: i64,
        message: &Value,
    ) -> Result<Option<Exact>, String> {
        let known = self.versions.entry(version);
        let schema = known.or_insert_with(|| fetch(self.api, topic, version));
        let schema = schema.as_ref().map_err(String::clone)?;
        let key = match message["key"].as_str() {
            Some(key) if message["keyIsBase64"] == true => Some(from_base64(key, "key")?),
            key => key.map(|key| Bytes::from(key.to_owned())),
        };
        let payload = message["payload"].as_str();
        let payload = payload.map(|it| from_base64(it, "payload")).transpose()?;
        let decoded = self
            .decoder
            .decode_parts(&Parts { key, payload }, Some(schema));
        decoded.map_err(|error| error.to_string())
    }
}

fn from_base64(text: &str, part: &str) -> Result<Bytes, String> {
    let bytes = BASE64_STANDARD.decode(text).map(Bytes::from);
    bytes.map_err(|_| format!("the message's {part} is not valid base64"))
}

fn fetch(api: &Api, topic: &TopicName, version: i64) -> Result<SchemaInfo, String> {
    let found = path(topic).and_then(|path| api.get(&format!("{path}/{version}")));
    let found = found.map_err(|error| format!("schema version {version}: {error}"))?;
    parse(&found).ok_or_else(|| format!("schema version {version} has an unknown form"))
}

fn parse(schema: &Value) -> Option<SchemaInfo> {
    let kind = schema_type(schema["type"].as_str()?)?;
    let data = schema["data"].as_str()?;
    let mut info = match kind {
        SchemaType::KeyValue => SchemaInfo::new(kind, key_value_definition(data)?),
        _ => SchemaInfo::new(kind, data.to_owned()),
    };
    for (key, value) in members(&schema["properties"]) {
        info = info.with_property(key, value.as_str()?);
    }
    Some(info)
}

/// The REST API shows the two definitions as one JSON object. Clients put each after its length.
fn key_value_definition(data: &str) -> Option<Vec<u8>> {
    let pair: Value = serde_json::from_str(data).ok()?;
    let mut joined = Vec::new();
    for side in ["key", "value"] {
        let definition = if pair[side] == "" {
            String::new()
        } else {
            pair[side].to_string()
        };
        joined.extend(u32::try_from(definition.len()).ok()?.to_be_bytes());
        joined.extend(definition.as_bytes());
    }
    Some(joined)
}
