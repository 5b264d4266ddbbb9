//! The JSON of a delivered message: Pulsar's `ConsumerMessage`.

use crate::json::{BASE64, encode_id};
use base64::Engine;
use hulse_client::Message;
use hulse_client::gateway::encryption;
use hulse_pulsar_wire::proto::MessageMetadata;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::SystemTime;

/// Room for the fields of most messages.
const FIELDS_BYTES: usize = 256;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Fields<'a> {
    message_id: String,
    properties: BTreeMap<&'a str, &'a str>,
    publish_time: String,
    redelivery_count: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    event_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_context: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
}

pub fn to_json(message: &Message) -> String {
    let fields = Fields {
        message_id: encode_id(message.id()),
        properties: message.properties().collect(),
        publish_time: format_time(message.publish_time()),
        redelivery_count: message.redelivery_count(),
        event_time: message.event_time().map(format_time),
        encryption_context: encryption(message).map(encryption_context),
        key: message.key(),
    };
    let payload_bytes = message.payload().len().div_ceil(3) * 4;
    let mut json = Vec::with_capacity(FIELDS_BYTES + payload_bytes);
    serde_json::to_writer(&mut json, &fields).expect("Invariant: all keys are strings");
    let mut json = String::from_utf8(json).expect("Invariant: JSON is UTF-8");
    // Base64 needs no escaping, which would cost more than the encoding.
    json.pop();
    json.push_str(r#","payload":""#);
    json.reserve_exact(payload_bytes + 2);
    BASE64.encode_string(message.payload(), &mut json);
    json.push_str(r#""}"#);
    json
}

fn format_time(time: SystemTime) -> String {
    format!("{:.3}", Timestamp::try_from(time).unwrap_or(Timestamp::MAX))
}

fn encryption_context(metadata: &MessageMetadata) -> Value {
    let keys = metadata.encryption_keys.iter().map(|key| {
        let pairs = BTreeMap::from_iter(key.metadata.iter().map(|it| (it.key(), it.value())));
        (
            key.key(),
            json!({"keyValue": BASE64.encode(key.value()), "metadata": pairs}),
        )
    });
    let mut context = json!({
        "keys": BTreeMap::from_iter(keys),
        "param": BASE64.encode(metadata.encryption_param()),
        "compressionType": metadata.compression().as_str_name(),
        "uncompressedMessageSize": metadata.uncompressed_size(),
        "batchSize": metadata.num_messages_in_batch,
        "encrypted": true,
    });
    if let Some(algorithm) = &metadata.encryption_algo {
        context["algorithm"] = json!(algorithm);
    }
    context
}
