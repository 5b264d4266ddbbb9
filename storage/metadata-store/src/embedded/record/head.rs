//! The head record, which describes the whole file.
//!
//! ```text
//!  0        1         5                       13           21
//!  +--------+---------+-----------------------+------------+
//!  | format | CRC-32C | incompatible features | open count |
//!  | 1      |         | u64, one bit each     | u64        |
//!  +--------+---------+-----------------------+------------+
//! ```
//!
//! The checksum covers everything after it. A file with an unknown incompatible feature must not be
//! modified. The open count is the session id that owns ephemeral keys, so it starts at 1.

use super::{FORMAT, PREFIX_BYTES, RecordError, checksum, take, verify_record};

const KIND: &str = "head";

/// The one head record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// Bits of features that change the meaning of the file. None exist yet.
    pub incompatible_features: u64,
    /// The number of times the store has been opened.
    pub open_count: u64,
}

impl Head {
    /// Decodes the record.
    pub fn decode(bytes: &[u8]) -> Result<Head, RecordError> {
        let mut rest = verify_record(KIND, PREFIX_BYTES + 16, "", bytes)?;
        let mut number = || {
            take(&mut rest)
                .map(u64::from_le_bytes)
                .ok_or(RecordError::Checksum(KIND))
        };
        Ok(Head {
            incompatible_features: number()?,
            open_count: number()?,
        })
    }

    /// Encodes the record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let fields = [
            self.incompatible_features.to_le_bytes(),
            self.open_count.to_le_bytes(),
        ];
        let [features, open_count] = &fields;
        let mut bytes = vec![FORMAT];
        bytes.extend_from_slice(&checksum("", &[features, open_count]));
        bytes.extend_from_slice(features);
        bytes.extend_from_slice(open_count);
        bytes
    }
}
