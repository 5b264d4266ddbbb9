//! The bytes of the messages. A property has a message's id, from which its payload follows.

use bytes::Bytes;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata, Schema, SingleMessageMetadata, schema};
use hulse_reference_model::{Content, MessageId};

/// Each payload repeats this with its id, so that it can be found on a disk.
pub const MARKER: &str = "<payload ";

pub const CHUNK_BYTES: usize = 100;

pub fn payload(id: MessageId, content: &Content) -> Vec<u8> {
    let word = format!("{MARKER}{id}>");
    let mut payload = word.repeat(content.bytes.div_ceil(word.len())).into_bytes();
    payload.truncate(content.bytes);
    payload
}

pub fn property(key: &str, value: impl ToString) -> KeyValue {
    KeyValue {
        key: Some(key.to_owned()),
        value: Some(value.to_string()),
    }
}

pub fn find_property<'a>(properties: &'a [KeyValue], key: &str) -> Option<&'a str> {
    properties
        .iter()
        .find(|it| it.key() == key)
        .map(KeyValue::value)
}

/// Each is compatible with all others.
pub fn schema(variant: usize) -> Schema {
    let field = format!(r#"{{"name":"f{variant}","type":["null","int"],"default":null}}"#);
    Schema {
        name: Some("simulated".to_owned()),
        schema_data: Some(format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#).into()),
        r#type: Some(schema::Type::Json as i32),
        properties: Vec::new(),
    }
}

/// The one entry of a batch, or those of a message. `metadata` has what the producer adds.
pub fn encode(
    mut metadata: MessageMetadata,
    messages: &[(MessageId, Content)],
    is_batch: bool,
) -> Vec<Bytes> {
    let properties = |id, content: &Content| {
        vec![
            property("id", id),
            property("passes", content.passes_filter),
        ]
    };
    let (id, content) = &messages[0];
    metadata.partition_key = Some(content.key.to_string());
    if is_batch {
        let mut batch = BatchBuilder::new();
        for (id, content) in messages {
            let single = SingleMessageMetadata {
                properties: properties(*id, content),
                partition_key: Some(content.key.to_string()),
                sequence_id: Some(*id as u64),
                ..Default::default()
            };
            batch.push(single, &payload(*id, content));
        }
        metadata.num_messages_in_batch = Some(messages.len() as i32);
        metadata.uncompressed_size = Some(batch.size_bytes() as u32);
        return vec![encode_entry(&metadata, &batch.finish())];
    }
    let payload = payload(*id, content);
    metadata.properties = properties(*id, content);
    metadata.uncompressed_size = Some(payload.len() as u32);
    if content.chunks == 1 {
        return vec![encode_entry(&metadata, &payload)];
    }
    metadata.uuid = Some(format!("{}-{id}", metadata.producer_name()));
    metadata.num_chunks_from_msg = Some(content.chunks as i32);
    metadata.total_chunk_msg_size = Some(payload.len() as i32);
    let encode = |(chunk, bytes): (i32, &[u8])| {
        metadata.chunk_id = Some(chunk);
        encode_entry(&metadata, bytes)
    };
    (0..).zip(payload.chunks(CHUNK_BYTES)).map(encode).collect()
}
