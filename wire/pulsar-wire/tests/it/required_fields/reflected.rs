//! Builds messages from the original descriptors by reflection, either complete or missing one
//! required field.

use bytes::{BufMut, BytesMut};
use hulse_pulsar_wire::Message;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor,
    ReflectMessage, Value,
};

/// Maximum depth to which recursive messages are filled.
pub const DEPTH: usize = 3;

fn descriptors() -> DescriptorPool {
    DescriptorPool::decode(hulse_pulsar_wire::proto::DESCRIPTORS).unwrap()
}

/// The descriptor of the named message.
pub fn descriptor(name: &str) -> MessageDescriptor {
    descriptors()
        .get_message_by_name(&format!("pulsar.proto.{name}"))
        .unwrap()
}

fn some_value(field: &FieldDescriptor, depth: usize) -> Value {
    match field.kind() {
        Kind::Message(inner) => Value::Message(filled(&inner, depth - 1)),
        // Use the last value, because the first is the default.
        Kind::Enum(kind) => Value::EnumNumber(kind.values().last().unwrap().number()),
        Kind::String => Value::String("text".into()),
        Kind::Bytes => Value::Bytes("bytes".into()),
        Kind::Bool => Value::Bool(true),
        Kind::Int32 => Value::I32(-7),
        Kind::Int64 => Value::I64(-7),
        Kind::Uint32 => Value::U32(7),
        Kind::Uint64 => Value::U64(u64::MAX),
        Kind::Double => Value::F64(0.5),
        kind => panic!("{kind:?} is not in Pulsar's protocol"),
    }
}

/// A message with every field set, required ones at any depth, others down to `depth`.
pub fn filled(descriptor: &MessageDescriptor, depth: usize) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        if depth <= 1 && field.cardinality() != Cardinality::Required {
            continue;
        }
        let value = some_value(&field, depth.max(2));
        let value = if field.is_list() {
            Value::List(vec![value])
        } else {
            value
        };
        message.set_field(&field, value);
    }
    message
}

/// A message without a required field.
pub struct IncompleteMessage {
    /// The name of the message, possibly nested, that lacks the field.
    pub message: String,
    /// The name of the missing field.
    pub field: String,
    /// The outermost message.
    pub bytes: DynamicMessage,
}

/// One copy of the message per required field, including nested ones, with that field removed.
pub fn omit_each_required_field(complete: &DynamicMessage) -> Vec<IncompleteMessage> {
    let mut out = Vec::new();
    for field in complete
        .descriptor()
        .fields()
        .filter(|field| complete.has_field(field))
    {
        if field.cardinality() == Cardinality::Required {
            let mut bytes = complete.clone();
            bytes.clear_field(&field);
            let message = complete.descriptor().name().to_owned();
            out.push(IncompleteMessage {
                message,
                field: field.name().to_owned(),
                bytes,
            });
        }
        let value = complete.get_field(&field);
        let inner = value.as_list().map_or(value.as_ref(), |list| &list[0]);
        let Some(inner) = inner.as_message() else {
            continue;
        };
        for incomplete in omit_each_required_field(inner) {
            let mut bytes = complete.clone();
            let value = Value::Message(incomplete.bytes);
            bytes.set_field(
                &field,
                if field.is_list() {
                    Value::List(vec![value])
                } else {
                    value
                },
            );
            out.push(IncompleteMessage {
                bytes,
                ..incomplete
            });
        }
    }
    out
}

/// Encodes a dynamic command as a frame.
pub fn frame_of(command: &DynamicMessage, payload: &[u8]) -> BytesMut {
    let command = command.encode_to_vec();
    let mut out = BytesMut::new();
    out.put_u32((4 + command.len() + payload.len()) as u32);
    out.put_u32(command.len() as u32);
    out.put_slice(&command);
    out.put_slice(payload);
    out
}

/// Every command with every field set, and the payload its frame needs.
pub fn every_command() -> Vec<(DynamicMessage, &'static [u8])> {
    let base = descriptor("BaseCommand");
    let bodies = base
        .fields()
        .filter(|field| matches!(field.kind(), Kind::Message(_)));
    bodies
        .map(|body| {
            let mut command = DynamicMessage::new(base.clone());
            command.set_field_by_name("type", Value::EnumNumber(body.number() as i32));
            command.set_field(&body, some_value(&body, DEPTH + 1));
            let carries_payload = ["send", "message"].contains(&body.name());
            (command, if carries_payload { &b"entry"[..] } else { b"" })
        })
        .collect()
}
