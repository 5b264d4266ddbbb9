//! A recorded frame as a name, as JSON and as bytes.

use bytes::Bytes;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::frame::{Frame, FrameError};
use hulse_pulsar_wire::lenient;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::{BaseCommand, MessageMetadata};
use hulse_transcript::{Node, node, print_command};
use serde_json::{Map, Value, json};

/// The command's name in the protocol, such as `SEND_RECEIPT`.
#[must_use]
pub fn command_name(command: &BaseCommand) -> &'static str {
    Type::try_from(command.r#type).map_or("UNKNOWN", |kind| kind.as_str_name())
}

/// The command's fields, with the names and values that a transcript shows.
#[must_use]
pub fn command_json(command: &BaseCommand) -> Value {
    let text = print_command(command);
    let fields = node::parse(&text).map(|parts| parts.fields);
    node_json(Node::Group(fields.unwrap_or_default()))
}

fn node_json(node: Node) -> Value {
    match node {
        Node::Word(word) => serde_json::from_str(&word).unwrap_or(Value::String(word)),
        Node::Text(text) => Value::String(text),
        Node::List(nodes) => nodes.into_iter().map(node_json).collect(),
        Node::Group(fields) => {
            let fields = fields.into_iter();
            fields.map(|(name, node)| (name, node_json(node))).collect()
        }
    }
}

/// The headers of the entry of a SEND or MESSAGE. `error` is set if they cannot be decoded.
#[must_use]
pub fn entry_json(entry: &[u8]) -> Value {
    let headers = match EntryHeaders::parse(entry) {
        Ok(headers) => headers,
        Err(error) => return json!({"error": error.to_string()}),
    };
    let (metadata, error) = match lenient::message_metadata(headers.metadata) {
        Ok(metadata) => (Some(metadata_json(&metadata)), None),
        Err(error) => (None, Some(error.to_string())),
    };
    without_nulls(json!({
        "checksum": headers.checksum.map(|checksum| format!("{checksum:#010x}")),
        "checksum_valid": headers.checksum.map(|_| headers.verify_checksum().is_ok()),
        "metadata": metadata,
        "error": error,
        "payload_size": headers.payload.len(),
    }))
}

fn metadata_json(metadata: &MessageMetadata) -> Value {
    let hex = |bytes: &Option<Bytes>| {
        let mut text = "0x".to_owned();
        hulse_transcript::command::push_hex(&mut text, bytes.as_ref()?);
        Some(text)
    };
    let properties = metadata.properties.iter();
    let properties = properties.map(|pair| (pair.key().to_owned(), pair.value().into()));
    let properties: Map<String, Value> = properties.collect();
    without_nulls(json!({
        "producer_name": metadata.producer_name,
        "sequence_id": metadata.sequence_id,
        "highest_sequence_id": metadata.highest_sequence_id,
        "publish_time": metadata.publish_time,
        "event_time": metadata.event_time,
        "deliver_at_time": metadata.deliver_at_time,
        "properties": (!properties.is_empty()).then_some(properties),
        "partition_key": metadata.partition_key,
        "ordering_key": hex(&metadata.ordering_key),
        "replicated_from": metadata.replicated_from,
        "compression": metadata.compression.map(|_| metadata.compression().as_str_name()),
        "uncompressed_size": metadata.uncompressed_size,
        "num_messages_in_batch": metadata.num_messages_in_batch,
        "schema_version": hex(&metadata.schema_version),
        "encrypted": (!metadata.encryption_keys.is_empty()).then_some(true),
        "marker_type": metadata.marker_type,
        "null_value": metadata.null_value,
        "uuid": metadata.uuid,
        "chunk_id": metadata.chunk_id,
        "num_chunks_from_msg": metadata.num_chunks_from_msg,
    }))
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// Why a peer would reject the frame. The parser of transcripts accepts such frames.
#[must_use]
pub fn invalid_reason(frame: &Frame) -> Option<String> {
    let body = match frame.command.validate() {
        Ok(body) => body,
        Err(error) => return Some(error.to_string()),
    };
    let command = body.command_type();
    let takes_entry = matches!(body, Cmd::Send(_) | Cmd::Message(_));
    match &frame.payload {
        Some(_) if !takes_entry => Some(format!("{} takes no entry", command.as_str_name())),
        Some(entry) if !entry.is_empty() => None,
        _ => takes_entry.then(|| FrameError::MissingPayload { command }.to_string()),
    }
}
