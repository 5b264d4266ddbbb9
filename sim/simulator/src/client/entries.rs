//! The bytes of the messages. A property has a message's id, from which its payload follows.

use crate::switches::Switch;
use crate::world::World;
use bytes::Bytes;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::compression::compress;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata, Schema, SingleMessageMetadata, schema};
use hulse_reference_model::{Content, MessageId};

/// Each payload repeats this with its id, so that it can be found on a disk.
pub const MARKER: &str = "<payload ";

pub const CHUNK_BYTES: usize = 100;

pub const SCHEMAS: usize = 4;

/// The property of a dead letter that a client has moved. It has no schema.
pub const MOVED_BY_CLIENT: &str = "moved-by-client";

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

/// One of [`SCHEMAS`] schemas. If they evolve, each lacks a required field of the one before, and so is
/// only backward compatible. Otherwise each is compatible with all others.
pub fn schema(world: &World, variant: usize) -> Schema {
    let fields = if world.has(Switch::SchemaEvolution) {
        let field = |number| format!(r#"{{"name":"f{number}","type":"int"}}"#);
        Vec::from_iter((variant..SCHEMAS).map(field)).join(",")
    } else {
        format!(r#"{{"name":"f{variant}","type":["null","int"],"default":null}}"#)
    };
    Schema {
        name: Some("simulated".to_owned()),
        schema_data: Some(format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#).into()),
        r#type: Some(schema::Type::Json as i32),
        properties: Vec::new(),
    }
}

/// The properties that an application gives a message.
pub fn properties(id: MessageId, content: &Content) -> Vec<KeyValue> {
    let mut properties = vec![
        property("id", id),
        property("passes", content.passes_filter),
    ];
    // The application has copied these from a message that was retried elsewhere.
    if id.is_multiple_of(3) {
        properties.push(property("REAL_SUBSCRIPTION", "another"));
        properties.push(property("RECONSUMETIMES", 2));
    }
    properties
}

/// The one entry of a batch, or those of a message. `metadata` has what the producer adds.
pub fn encode(
    mut metadata: MessageMetadata,
    messages: &[(MessageId, Content)],
    is_batch: bool,
) -> Vec<Bytes> {
    let codec = metadata.compression();
    let compressed = |payload: &[u8]| compress(codec, payload).expect("every codec is built in");
    let (id, content) = &messages[0];
    metadata.partition_key = Some(content.key.to_string());
    if is_batch {
        let mut batch = BatchBuilder::new();
        for (sequence_id, (id, content)) in (metadata.sequence_id()..).zip(messages) {
            let single = SingleMessageMetadata {
                properties: properties(*id, content),
                partition_key: Some(content.key.to_string()),
                sequence_id: Some(sequence_id),
                ..Default::default()
            };
            batch.push(single, &payload(*id, content));
        }
        metadata.num_messages_in_batch = Some(messages.len() as i32);
        metadata.uncompressed_size = Some(batch.size_bytes() as u32);
        return vec![encode_entry(&metadata, &compressed(&batch.finish()))];
    }
    let payload = payload(*id, content);
    metadata.properties = properties(*id, content);
    metadata.uncompressed_size = Some(payload.len() as u32);
    let payload = compressed(&payload);
    if content.chunks == 1 {
        return vec![encode_entry(&metadata, &payload)];
    }
    metadata.uuid = Some(format!(
        "{}-{}",
        metadata.producer_name(),
        metadata.sequence_id()
    ));
    metadata.num_chunks_from_msg = Some(content.chunks as i32);
    metadata.total_chunk_msg_size = Some(payload.len() as i32);
    let start_of = |chunk: usize| chunk * payload.len() / content.chunks;
    let encode = |chunk: usize| {
        metadata.chunk_id = Some(chunk as i32);
        encode_entry(&metadata, &payload[start_of(chunk)..start_of(chunk + 1)])
    };
    (0..content.chunks).map(encode).collect()
}
