//! Decodes metadata whose keys or properties are not UTF-8.
//!
//! The schema declares them as strings, but proto2 does not validate this: Go and C++ clients send
//! arbitrary bytes, and Java accepts them. Invalid sequences are decoded as replacement characters.
//! The entry itself is not modified.

use crate::proto::{MessageMetadata, SingleMessageMetadata};
use crate::scan::{Fields, Malformed};
use prost::{DecodeError, Message};

/// The numbers of a message's string fields that may contain arbitrary bytes.
struct StringFields {
    strings: &'static [u32],
    /// Nested messages that have such fields.
    inner: &'static [(u32, &'static StringFields)],
}

const PAIR: StringFields = StringFields {
    strings: &[1, 2],
    inner: &[],
};
const ENCRYPTION_KEYS: StringFields = StringFields {
    strings: &[1],
    inner: &[(3, &PAIR)],
};
const ENTRY: StringFields = StringFields {
    strings: &[5, 6, 7, 14],
    inner: &[(4, &PAIR), (13, &ENCRYPTION_KEYS)],
};
const SINGLE: StringFields = StringFields {
    strings: &[2],
    inner: &[(1, &PAIR)],
};

/// Decodes the metadata of an entry.
///
/// # Errors
/// If the metadata is malformed, or the producer name or chunk uuid is not UTF-8, which no client
/// sends.
pub fn message_metadata(encoded: &[u8]) -> Result<MessageMetadata, DecodeError> {
    decode(encoded, &ENTRY)
}

/// Decodes the metadata of a message in a batch.
///
/// # Errors
/// If the metadata is malformed.
pub fn single_message_metadata(encoded: &[u8]) -> Result<SingleMessageMetadata, DecodeError> {
    decode(encoded, &SINGLE)
}

fn decode<M: Message + Default>(encoded: &[u8], layout: &StringFields) -> Result<M, DecodeError> {
    M::decode(encoded).or_else(|error| match sanitized(encoded, layout) {
        Ok(sanitized) => M::decode(sanitized.as_slice()),
        Err(_) => Err(error),
    })
}

/// Re-encodes the message with invalid UTF-8 replaced.
fn sanitized(message: &[u8], layout: &StringFields) -> Result<Vec<u8>, Malformed> {
    let mut result = Vec::with_capacity(message.len());
    let mut fields = Fields::new(message);
    loop {
        let before = fields.rest();
        let Some(field) = fields.next().transpose()? else {
            return Ok(result);
        };
        let field_length = before.len() - fields.rest().len();
        let inner = layout
            .inner
            .iter()
            .find(|(number, _)| *number == field.number);
        let content = match inner {
            Some((_, inner)) => sanitized(field.bytes()?, inner)?,
            None if layout.strings.contains(&field.number) => {
                String::from_utf8_lossy(field.bytes()?).into_owned().into()
            }
            None => {
                result.extend_from_slice(before.get(..field_length).unwrap_or_default());
                continue;
            }
        };
        prost::encoding::bytes::encode(field.number, &content, &mut result);
    }
}

#[cfg(test)]
mod tests;
