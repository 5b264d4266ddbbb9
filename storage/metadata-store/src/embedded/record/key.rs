//! A key's value and stat.
//!
//! ```text
//!  0        1         5          13          21           29       37
//!  +--------+---------+----------+-----------+------------+--------+- - - - -
//!  | format | CRC-32C | version  | created   | modified   | owner  | value
//!  | 1      |         | i64      | u64 ms    | u64 ms     | u64    | to the end
//!  +--------+---------+----------+-----------+------------+--------+- - - - -
//! ```
//!
//! The checksum covers the path (the row key) and everything from `version` on. `owner` is the
//! session that created an ephemeral key, or 0 for a persistent key.

use super::{FORMAT, PREFIX_BYTES, RecordError, checksum, take, verify_record};
use crate::api::Stat;

const KIND: &str = "key";
const FIELDS_BYTES: usize = 32;

/// A key record that borrows its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRecord<'a> {
    /// The version and timestamps.
    pub stat: Stat,
    /// The session that created the key; 0 if persistent.
    pub owner: u64,
    /// The value.
    pub value: &'a [u8],
}

impl<'a> KeyRecord<'a> {
    /// Decodes the record of `path`.
    pub fn decode(path: &str, bytes: &'a [u8]) -> Result<KeyRecord<'a>, RecordError> {
        let mut rest = verify_record(KIND, PREFIX_BYTES + FIELDS_BYTES, path, bytes)?;
        let mut number = || take::<8>(&mut rest).ok_or(RecordError::Checksum(KIND));
        let version = i64::from_le_bytes(number()?);
        let created_ms = u64::from_le_bytes(number()?);
        let modified_ms = u64::from_le_bytes(number()?);
        let owner = u64::from_le_bytes(number()?);
        let stat = Stat {
            version,
            incarnation: created_ms,
            created_ms,
            modified_ms,
            ephemeral: owner != 0,
        };
        Ok(KeyRecord {
            stat,
            owner,
            value: rest,
        })
    }

    /// Encodes the record of `path`.
    #[must_use]
    pub fn encode(&self, path: &str) -> Vec<u8> {
        let mut fields = [0; FIELDS_BYTES];
        let numbers = [
            self.stat.version.to_le_bytes(),
            self.stat.created_ms.to_le_bytes(),
            self.stat.modified_ms.to_le_bytes(),
            self.owner.to_le_bytes(),
        ];
        let (words, _) = fields.as_chunks_mut();
        for (into, number) in words.iter_mut().zip(numbers) {
            *into = number;
        }
        let mut bytes = Vec::with_capacity(PREFIX_BYTES + FIELDS_BYTES + self.value.len());
        bytes.push(FORMAT);
        bytes.extend_from_slice(&checksum(path, &[&fields, self.value]));
        bytes.extend_from_slice(&fields);
        bytes.extend_from_slice(self.value);
        bytes
    }
}
