//! A batch is consecutive entries of one ledger, stored as one record on `<stream>.ledger.<id>`.
//!
//! | Field | Content |
//! | --- | --- |
//! | label | The fields of [`Label`], in order |
//! | body | For each entry, its length as 4 bytes, big-endian, and its bytes |

use crate::Error;
use bytes::{Buf, Bytes};

/// What the body adds to each entry.
pub(super) const ENTRY_PREFIX_BYTES: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Label {
    /// The first entry.
    pub first: i64,
    /// The number of entries.
    pub count: i64,
    /// The bytes of the ledger's entries up to the end of this batch.
    pub length: u64,
    /// The number of the ledger's entries that were confirmed when this batch was written.
    pub confirmed: i64,
}

impl Label {
    pub fn numbers(self) -> [i64; 4] {
        [self.first, self.count, self.length as i64, self.confirmed]
    }

    pub fn parse(numbers: &[i64]) -> Result<Label, Error> {
        match *numbers {
            [first @ (0..), count @ (1..), length @ (0..), confirmed]
                if first.checked_add(count).is_some() =>
            {
                Ok(Label {
                    first,
                    count,
                    length: length as u64,
                    confirmed,
                })
            }
            _ => Err(Error::Damaged(format!(
                "a batch of entries has the label {numbers:?}"
            ))),
        }
    }

    /// The entry after the last one.
    pub fn end(self) -> i64 {
        self.first + self.count
    }
}

pub(super) fn push(body: &mut Vec<u8>, entry: &[u8]) {
    // Invariant: `maxMessageSize` is at most 128 MiB.
    let length = u32::try_from(entry.len()).expect("an entry is smaller than 4 GiB");
    body.extend_from_slice(&length.to_be_bytes());
    body.extend_from_slice(entry);
}

pub(super) fn entries(label: Label, mut body: Bytes) -> Result<Vec<Bytes>, Error> {
    let mut entries = Vec::new();
    while let Ok(length) = body.try_get_u32()
        && length as usize <= body.len()
    {
        entries.push(body.split_to(length as usize));
    }
    match body.is_empty() && entries.len() as i64 == label.count {
        true => Ok(entries),
        false => Err(Error::Damaged(format!(
            "the batch that starts with entry {} is malformed",
            label.first
        ))),
    }
}

#[cfg(test)]
mod tests;
