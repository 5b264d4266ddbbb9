//! What a message says of itself: its properties and its key, read in place.

use crate::entry::length_prefixed;
use crate::scan::{Field, Fields, Malformed};

/// The metadata of one message: an entry's own, or that of a message within a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataView<'a> {
    metadata: &'a [u8],
    /// Numbers of the fields with properties and with the key.
    fields: (u32, u32),
}

/// One thing that a message says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attribute<'a> {
    /// A property, its name first. Of two with the same name the later one counts.
    Property(&'a str, &'a str),
    /// The partition key, as the producer wrote it: keys that are bytes are base64.
    Key(&'a str),
}

impl<'a> MetadataView<'a> {
    /// By the encoded MessageMetadata of an entry that is no batch.
    pub fn from_entry(metadata: &'a [u8]) -> MetadataView<'a> {
        let fields = (4, 6);
        MetadataView { metadata, fields }
    }

    /// By the encoded SingleMessageMetadata of a message in a batch.
    pub fn from_single(metadata: &'a [u8]) -> MetadataView<'a> {
        let fields = (1, 2);
        MetadataView { metadata, fields }
    }

    /// All that it says, in order. Keys and properties that are no text say nothing.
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

/// The messages of a batch that is neither compressed nor encrypted, in order. `None` stands for one that cannot be read;
/// nothing follows it, because the next one's place is unknown.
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
#[path = "attributes_tests.rs"]
mod tests;
