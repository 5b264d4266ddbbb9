//! Zero-copy access to a message's properties and key.

use crate::entry::length_prefixed;
use crate::scan::{Field, Fields, Malformed};

/// The encoded metadata of a non-batched entry or of one message in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataView<'a> {
    metadata: &'a [u8],
    /// Protobuf field numbers of the properties and the key.
    fields: (u32, u32),
}

/// A property or the key of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attribute<'a> {
    /// A property's name and value. If a name repeats, the last value wins.
    Property(&'a str, &'a str),
    /// The partition key as sent by the producer. Binary keys are base64-encoded.
    Key(&'a str),
}

impl<'a> MetadataView<'a> {
    /// Wraps the encoded MessageMetadata of a non-batched entry.
    pub fn from_entry(metadata: &'a [u8]) -> MetadataView<'a> {
        let fields = (4, 6);
        MetadataView { metadata, fields }
    }

    /// Wraps the encoded SingleMessageMetadata of a message in a batch.
    pub fn from_single(metadata: &'a [u8]) -> MetadataView<'a> {
        let fields = (1, 2);
        MetadataView { metadata, fields }
    }

    /// The attributes in encoded order. Keys and properties that are not UTF-8 are skipped.
    pub fn attributes(self) -> impl Iterator<Item = Result<Attribute<'a>, Malformed>> {
        Fields::new(self.metadata).filter_map(move |field| self.parse_attribute(field).transpose())
    }

    fn parse_attribute(
        self,
        field: Result<Field<'a>, Malformed>,
    ) -> Result<Option<Attribute<'a>>, Malformed> {
        let field = field?;
        Ok(match field.number {
            number if number == self.fields.0 => {
                let pair = pair(field.bytes()?)?;
                pair.map(|(name, value)| Attribute::Property(name, value))
            }
            number if number == self.fields.1 => as_text(field.bytes()?).map(Attribute::Key),
            _ => None,
        })
    }
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

fn pair(message: &[u8]) -> Result<Option<(&str, &str)>, Malformed> {
    let (mut name, mut value): (&[u8], &[u8]) = (b"", b"");
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => name = field.bytes()?,
            2 => value = field.bytes()?,
            _ => {}
        }
    }
    Ok(as_text(name).zip(as_text(value)))
}

/// The metadata of each message in an uncompressed, unencrypted batch. Yields `None` for a
/// malformed message and then stops, because the next message's offset is unknown.
pub fn batch_metadata(batch: &[u8]) -> impl Iterator<Item = Option<MetadataView<'_>>> {
    let mut rest = Some(batch);
    std::iter::from_fn(move || {
        let batch = rest.take().filter(|rest| !rest.is_empty())?;
        let found = split_first_message(batch);
        rest = found.map(|(_, rest)| rest);
        Some(found.map(|(single, _)| single))
    })
}

fn split_first_message(batch: &[u8]) -> Option<(MetadataView<'_>, &[u8])> {
    let (metadata, rest) = length_prefixed(batch)?;
    let mut size = None;
    for field in Fields::new(metadata) {
        let field = field.ok()?;
        if field.number == 3 {
            size = Some(field.int32().ok()?);
        }
    }
    let (_, rest) = rest.split_at_checked(usize::try_from(size?).ok()?)?;
    Some((MetadataView::from_single(metadata), rest))
}

#[cfg(test)]
mod tests;
