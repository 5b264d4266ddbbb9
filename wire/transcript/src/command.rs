//! Converts any command to and from text, using the protobuf descriptors.
//!
//! Example: `SEND producer_id=1 sequence_id=0`. Fields appear in field number order, and absent
//! fields are omitted. The "none" value 2^64-1 is written as -1. Bytes are a quoted string if
//! printable, otherwise `0x` and hex digits.

use crate::node::{Node, Parts, TextError};
use bytes::Bytes;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::proto::BaseCommand;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value,
};
use std::fmt::Write;
use std::sync::LazyLock;

/// Never `None`: a test parses every command with it.
static BASE_COMMAND: LazyLock<Option<MessageDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(hulse_pulsar_wire::proto::DESCRIPTORS).ok()?;
    pool.get_message_by_name("pulsar.proto.BaseCommand")
});

const TYPE: &str = "type";

/// Builds a command from a parsed line. It is not validated, so required fields may be missing.
///
/// # Errors
/// If the command, a field or a value is unknown to the protocol.
pub fn parse_command(parts: &Parts<'_>) -> Result<BaseCommand, TextError> {
    let unknown = || TextError::NoSuchCommand(parts.name.clone());
    let base = BASE_COMMAND.as_ref().ok_or_else(unknown)?;
    let number = type_of(base, &parts.name).ok_or_else(unknown)?;
    let field = u32::try_from(number)
        .ok()
        .and_then(|number| base.get_field(number));
    let field = field.ok_or_else(unknown)?;
    let Kind::Message(body) = field.kind() else {
        return Err(unknown());
    };
    let mut message = DynamicMessage::new(base.clone());
    message.set_field_by_name(TYPE, Value::EnumNumber(number));
    message.set_field(&field, Value::Message(message_of(body, &parts.fields)?));
    BaseCommand::decode(message.encode_to_vec().as_slice()).map_err(|_| unknown())
}

fn type_of(base: &MessageDescriptor, name: &str) -> Option<i32> {
    match base.get_field_by_name(TYPE)?.kind() {
        Kind::Enum(types) => Some(types.get_value_by_name(name)?.number()),
        _ => None,
    }
}

fn message_of(
    descriptor: MessageDescriptor,
    fields: &[(String, Node)],
) -> Result<DynamicMessage, TextError> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, node) in fields {
        let field = descriptor
            .get_field_by_name(name)
            .ok_or_else(|| TextError::NoSuchField {
                message: descriptor.name().to_owned(),
                field: name.clone(),
            })?;
        let value = match (field.is_list(), node) {
            (true, Node::List(nodes)) => {
                let values = nodes.iter().map(|node| value_of(&field, node));
                Value::List(values.collect::<Result<_, _>>()?)
            }
            (true, node) => return Err(bad_value(&field, node)),
            (false, node) => value_of(&field, node)?,
        };
        message.set_field(&field, value);
    }
    Ok(message)
}

fn bad_value(field: &FieldDescriptor, node: &Node) -> TextError {
    TextError::BadValue {
        field: field.name().to_owned(),
        kind: format!("{:?}", field.kind()),
        value: format!("{node:?}"),
    }
}

fn value_of(field: &FieldDescriptor, node: &Node) -> Result<Value, TextError> {
    let value = match (field.kind(), node) {
        (Kind::Message(descriptor), Node::Group(fields)) => {
            Some(Value::Message(message_of(descriptor, fields)?))
        }
        (Kind::String, Node::Text(text)) => Some(Value::String(text.clone())),
        (Kind::Bytes, Node::Text(text)) => Some(Value::Bytes(text.clone().into())),
        (Kind::Bytes, Node::Word(word)) => {
            word.strip_prefix("0x").and_then(from_hex).map(Value::Bytes)
        }
        (Kind::Bool, Node::Word(word)) => word.parse().ok().map(Value::Bool),
        (Kind::Enum(names), Node::Word(word)) => match word.parse() {
            Ok(number) => Some(Value::EnumNumber(number)),
            Err(_) => names
                .get_value_by_name(word)
                .map(|name| Value::EnumNumber(name.number())),
        },
        (Kind::Uint64, Node::Word(word)) if word == "-1" => Some(Value::U64(u64::MAX)),
        (Kind::Uint64, Node::Word(word)) => word.parse().ok().map(Value::U64),
        (Kind::Uint32, Node::Word(word)) => word.parse().ok().map(Value::U32),
        (Kind::Int64, Node::Word(word)) => word.parse().ok().map(Value::I64),
        (Kind::Int32, Node::Word(word)) => word.parse().ok().map(Value::I32),
        (Kind::Double, Node::Word(word)) => word.parse().ok().map(Value::F64),
        _ => None,
    };
    value.ok_or_else(|| bad_value(field, node))
}

/// Formats a command. Fields from newer protocol versions are omitted.
#[must_use]
pub fn print_command(command: &BaseCommand) -> String {
    print_known(command).unwrap_or_else(|| "UNKNOWN".to_owned())
}

fn print_known(command: &BaseCommand) -> Option<String> {
    let base = BASE_COMMAND.as_ref()?;
    let message = DynamicMessage::decode(base.clone(), command.encode_to_vec().as_slice()).ok()?;
    let (field, body) = message.fields().find(|(field, _)| field.name() != TYPE)?;
    let Kind::Enum(types) = base.get_field_by_name(TYPE)?.kind() else {
        return None;
    };
    let name = types.get_value(i32::try_from(field.number()).ok()?)?;
    let mut text = name.name().to_owned();
    if let Some(body) = body.as_message() {
        print_fields(body, &mut text, " ");
    }
    Some(text)
}

fn print_fields(message: &DynamicMessage, text: &mut String, before_first: &str) {
    let mut separator = before_first;
    for (field, value) in message.fields() {
        text.push_str(separator);
        separator = " ";
        text.push_str(field.name());
        text.push('=');
        print_value(&field, value, text);
    }
}

fn print_value(field: &FieldDescriptor, value: &Value, text: &mut String) {
    match (value, field.kind()) {
        (Value::EnumNumber(number), Kind::Enum(names)) => match names.get_value(*number) {
            Some(name) => text.push_str(name.name()),
            None => push(text, number),
        },
        (Value::Message(message), _) => {
            text.push('{');
            print_fields(message, text, "");
            text.push('}');
        }
        (Value::List(values), _) => {
            text.push('[');
            for (index, value) in values.iter().enumerate() {
                if index > 0 {
                    text.push(' ');
                }
                print_value(field, value, text);
            }
            text.push(']');
        }
        (Value::String(string), _) => quote(text, string),
        (Value::Bytes(bytes), _) => match std::str::from_utf8(bytes) {
            Ok(string) if !string.contains(|ch: char| ch.is_control()) => quote(text, string),
            _ => {
                text.push_str("0x");
                push_hex(text, bytes);
            }
        },
        (Value::U64(u64::MAX), _) => text.push_str("-1"),
        (Value::U64(number), _) => push(text, number),
        (Value::U32(number), _) => push(text, number),
        (Value::I64(number), _) => push(text, number),
        (Value::I32(number), _) => push(text, number),
        // Always with a decimal point or exponent, as elsewhere in transcripts.
        (Value::F64(number), _) => push(text, format_args!("{number:?}")),
        (Value::Bool(flag), _) => push(text, flag),
        (other, _) => push(text, format_args!("{other:?}")),
    }
}

fn push(text: &mut String, value: impl std::fmt::Display) {
    // Writing to a String cannot fail.
    let _ = write!(text, "{value}");
}

/// Uses JSON escaping so that any string round-trips.
fn quote(text: &mut String, string: &str) {
    push(text, serde_json::Value::from(string));
}

/// Appends two hex digits per byte.
pub fn push_hex(text: &mut String, bytes: &[u8]) {
    let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
    let pairs: Vec<[u8; 2]> = bytes
        .iter()
        .map(|byte| [digit(byte >> 4), digit(byte & 15)])
        .collect();
    text.push_str(std::str::from_utf8(pairs.as_flattened()).unwrap_or_default());
}

/// Decodes the output of [`push_hex`]. Returns `None` for invalid hex.
#[must_use]
pub fn from_hex(digits: &str) -> Option<Bytes> {
    let (pairs, rest) = digits.as_bytes().as_chunks::<2>();
    // No early exit, so that the compiler vectorizes both loops.
    let invalid = digits.bytes().filter(|digit| !digit.is_ascii_hexdigit());
    (rest.is_empty() && invalid.count() == 0).then(|| {
        // Bit 6 is set in letters and clear in digits.
        let value = |digit: u8| (digit & 15) + 9 * (digit >> 6);
        let bytes = pairs
            .iter()
            .map(|[high, low]| value(*high) << 4 | value(*low));
        bytes.collect()
    })
}

#[cfg(test)]
mod tests;
