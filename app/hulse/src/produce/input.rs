//! Makes a message of a line of `hulse produce`.

use super::Arguments;
use crate::exact_json;
use crate::topic_schema::Encoder;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hulse_client::schema::SchemaError;
use hulse_client::{MessageBuilder, Producer};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use thiserror::Error;

/// Why a line is no message.
#[derive(Debug, Error)]
pub enum Unfit {
    #[error("{0}")]
    Form(String),
    #[error("{0}")]
    Schema(#[from] SchemaError),
}

pub struct Input {
    /// `None` for a tombstone, which has a key.
    payload: Option<Bytes>,
    fields: Fields,
}

/// The fields of `consume --json` that a producer sets.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Fields {
    key: Option<String>,
    properties: BTreeMap<String, String>,
    event_time: Option<String>,
    value_base64: Option<String>,
    ordering_key_base64: Option<String>,
    truncated: bool,
    #[serde(skip)]
    ordering_key: Option<Vec<u8>>,
    #[serde(skip)]
    parsed_time: Option<Timestamp>,
}

impl Input {
    pub fn parse(
        mut line: Bytes,
        arguments: &Arguments,
        encoder: &Encoder,
    ) -> Result<Input, Unfit> {
        if arguments.from_json {
            return Input::from_json(&line, encoder);
        }
        let mut fields = Fields::default();
        if let Some(given) = &arguments.key_separator {
            let separator = given.replace(r"\t", "\t");
            let at = (line.windows(separator.len())).position(|it| it == separator.as_bytes());
            let at =
                at.ok_or_else(|| Unfit::Form(format!("it lacks the key separator '{given}'")))?;
            let key = String::from_utf8(line.split_to(at + separator.len())[..at].to_vec());
            let key = key.map_err(|_| Unfit::Form("its key is not UTF-8 text".to_owned()))?;
            fields.key = Some(key).filter(|it| !it.is_empty());
        }
        let payload = Some(encoder.convert(line)?);
        Ok(Input { payload, fields })
    }

    fn from_json(line: &[u8], encoder: &Encoder) -> Result<Input, Unfit> {
        let invalid = |field: &str, cause: &dyn std::fmt::Display| {
            Unfit::Form(format!("invalid {field}: {cause}"))
        };
        let json: Value = serde_json::from_slice(line).map_err(|it| invalid("JSON", &it))?;
        if !json.is_object() {
            return Err(invalid(
                "JSON",
                &"each line must be one object; `jq -c '.[]'` splits an array",
            ));
        }
        let mut fields = Fields::deserialize(&json).map_err(|it| invalid("JSON", &it))?;
        let time = fields.event_time.as_deref().map(str::parse).transpose();
        fields.parsed_time = time.map_err(|it| invalid("eventTime", &it))?;
        let key = fields
            .ordering_key_base64
            .take()
            .map(|it| BASE64_STANDARD.decode(it));
        fields.ordering_key = key
            .transpose()
            .map_err(|it| invalid("orderingKeyBase64", &it))?;
        let payload = match (&fields.value_base64, json.get("value")) {
            _ if fields.truncated => return Err(Unfit::Form("its value is truncated".to_owned())),
            (Some(text), _) => Some(
                BASE64_STANDARD
                    .decode(text)
                    .map_err(|it| invalid("valueBase64", &it))?
                    .into(),
            ),
            (None, Some(Value::Null)) if fields.key.is_some() => None,
            (None, Some(Value::String(text))) if !encoder.has_schema() => Some(text.clone().into()),
            (None, Some(value)) if !value.is_null() => {
                let text = exact_value(line).map_err(|it| invalid("JSON", &it))?;
                Some(encoder.convert(text.into())?)
            }
            _ => {
                return Err(Unfit::Form(
                    "it needs a value or valueBase64; null also needs a key".to_owned(),
                ));
            }
        };
        Ok(Input { payload, fields })
    }

    /// Messages without a key take turns on the partitions.
    pub fn into_message<'a>(
        self,
        producer: &'a Producer<Encoder>,
        arguments: &Arguments,
        partitions: &mut impl Iterator<Item = u32>,
    ) -> MessageBuilder<'a> {
        let mut message = match (self.payload, arguments.key.clone().or(self.fields.key)) {
            (Some(payload), Some(key)) => producer.message(payload).key(key),
            (Some(payload), None) => producer
                .message(payload)
                .partition(partitions.next().unwrap_or(0)),
            (None, key) => producer.tombstone(key.unwrap_or_default()),
        };
        let mut properties = self.fields.properties;
        properties.retain(|key, _| arguments.properties.iter().all(|(given, _)| given != key));
        for (key, value) in properties.into_iter().chain(arguments.properties.clone()) {
            message = message.property(key, value);
        }
        if let Some(time) = self.fields.parsed_time.and_then(|it| it.try_into().ok()) {
            message = message.event_time(time);
        }
        if let Some(key) = self.fields.ordering_key {
            message = message.ordering_key(key);
        }
        match arguments.delay {
            Some(delay) => message.deliver_after(delay),
            None => message,
        }
    }
}

/// The field `value` of a line, with the digits of its numbers.
fn exact_value(line: &[u8]) -> serde_json::Result<String> {
    let fields: exact_json::Object = serde_json::from_slice(line)?;
    let value = fields.get("value").map_or("null", |it| it.get());
    Ok(exact_json::compact(value.as_bytes())?.get().to_owned())
}
