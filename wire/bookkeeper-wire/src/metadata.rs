//! Ledger metadata in BookKeeper's format version 3: the line `BookieMetadataFormatVersion\t3\n`, a
//! varint length and a `LedgerMetadataFormat`.

use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use hulse_model::ledger::Quorum;
use prost::Message;

use crate::entry::DigestType;
pub use crate::proto::LedgerMetadataFormat;
use crate::proto::ledger_metadata_format::{CMetadataMapEntry, DigestType as StoredDigestType};
pub use crate::proto::ledger_metadata_format::{Segment, State};

const VERSION_LINE: &[u8] = b"BookieMetadataFormatVersion\t3\n";

/// Tells two ledgers apart that were given the same id. It is stored on bookies, and is made of what
/// no client changes: the creation time, or else a negative hash of the custom metadata, or else 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint(pub i64);

impl Fingerprint {
    /// The fingerprint of a ledger.
    #[must_use]
    pub fn of(metadata: &LedgerMetadataFormat) -> Fingerprint {
        let hash = |pair: &CMetadataMapEntry| {
            let bytes = [pair.key().as_bytes(), b"=", pair.value()].concat();
            crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &bytes).cast_signed() + 1
        };
        // Java writes the pairs in any order.
        let of_custom = || -metadata.custom_metadata.iter().map(hash).sum::<i64>();
        Fingerprint((metadata.ctime.filter(|ms| *ms > 0)).unwrap_or_else(of_custom))
    }

    /// Whether the two certainly belong to different ledgers.
    #[must_use]
    pub fn conflicts_with(self, other: Fingerprint) -> bool {
        self != other && self.0.signum() == other.0.signum()
    }
}

/// Says in at most 512 bytes what Pulsar uses a ledger for, such as `managed-ledger
/// public/default/persistent/orders, cursor billing`.
#[must_use]
pub fn label(metadata: &LedgerMetadataFormat) -> String {
    let part = |pair: &CMetadataMapEntry| {
        let (key, value) = (pair.key().strip_prefix("pulsar/")?, pair.value());
        Some(format!("{key} {}", std::str::from_utf8(value).ok()?))
    };
    let mut parts: Vec<String> = metadata.custom_metadata.iter().filter_map(part).collect();
    parts.sort_unstable_by(|a, b| b.cmp(a));
    let mut label = parts.join(", ");
    label.truncate(label.floor_char_boundary(512));
    label
}

/// The pairs of custom metadata that gave this label, as far as it tells them apart.
#[must_use]
pub fn custom_of_label(label: &str) -> Vec<CMetadataMapEntry> {
    let pair = |part: &str| {
        let (key, value) = part.split_once(' ')?;
        Some(CMetadataMapEntry {
            key: Some(format!("pulsar/{key}")),
            value: Some(value.into()),
        })
    };
    label.split(", ").filter_map(pair).collect()
}

/// The metadata of a new, open ledger.
pub fn open_ledger(
    quorum: Quorum,
    ensemble: Vec<String>,
    digest_type: DigestType,
    password: &[u8],
    custom: Vec<(String, Vec<u8>)>,
) -> LedgerMetadataFormat {
    let entry = |(key, value)| CMetadataMapEntry {
        key: Some(key),
        value: Some(value),
    };
    let digest_type = match digest_type {
        DigestType::Crc32 => StoredDigestType::Crc32,
        DigestType::Mac => StoredDigestType::Hmac,
        DigestType::Crc32c => StoredDigestType::Crc32c,
        DigestType::Dummy => StoredDigestType::Dummy,
    };
    LedgerMetadataFormat {
        quorum_size: quorum.write.cast_signed(),
        ensemble_size: quorum.ensemble.cast_signed(),
        length: 0,
        last_entry_id: Some(-1),
        state: State::Open as i32,
        segment: vec![Segment {
            ensemble_member: ensemble,
            first_entry_id: 0,
        }],
        digest_type: Some(digest_type as i32),
        password: Some(password.to_vec()),
        ack_quorum_size: Some(quorum.ack.cast_signed()),
        ctime: None,
        custom_metadata: custom.into_iter().map(entry).collect(),
        c_token: None,
    }
}

/// The replication of a ledger. It is not validated.
pub fn quorum(metadata: &LedgerMetadataFormat) -> Quorum {
    let ack = metadata.ack_quorum_size.unwrap_or(metadata.quorum_size);
    Quorum {
        ensemble: metadata.ensemble_size.cast_unsigned(),
        write: metadata.quorum_size.cast_unsigned(),
        ack: ack.cast_unsigned(),
    }
}

/// The digest type of a ledger, or `None` if it is missing or unknown.
pub fn digest_type(metadata: &LedgerMetadataFormat) -> Option<DigestType> {
    Some(
        match StoredDigestType::try_from(metadata.digest_type?).ok()? {
            StoredDigestType::Crc32 => DigestType::Crc32,
            StoredDigestType::Hmac => DigestType::Mac,
            StoredDigestType::Crc32c => DigestType::Crc32c,
            StoredDigestType::Dummy => DigestType::Dummy,
        },
    )
}

/// Marks the ledger as sealed (BookKeeper's `CLOSED` state).
pub fn closed(
    mut metadata: LedgerMetadataFormat,
    last_entry: i64,
    length: u64,
) -> LedgerMetadataFormat {
    metadata.state = State::Closed as i32;
    metadata.last_entry_id = Some(last_entry);
    metadata.length = i64::try_from(length).unwrap_or(i64::MAX);
    metadata
}

/// The last entry id and length of a sealed ledger, or `None` if it is not sealed.
pub fn sealed_end(metadata: &LedgerMetadataFormat) -> Option<(i64, u64)> {
    if metadata.state != State::Closed as i32 {
        return None;
    }
    let length = u64::try_from(metadata.length).unwrap_or(0);
    Some((metadata.last_entry_id.unwrap_or(-1), length))
}

/// Whether an ensemble of the encoded metadata has this bookie. Metadata that cannot be decoded is
/// searched for the id, which every format has as text.
#[must_use]
pub fn names(bytes: &[u8], bookie: &str) -> bool {
    let has_it = |segment: &Segment| segment.ensemble_member.iter().any(|id| id == bookie);
    match decode(bytes) {
        Ok(metadata) => metadata.segment.iter().any(has_it),
        Err(_) => String::from_utf8_lossy(bytes).contains(bookie),
    }
}

/// Encodes ledger metadata.
pub fn encode(metadata: &LedgerMetadataFormat) -> Bytes {
    let mut bytes = VERSION_LINE.to_vec();
    bytes.extend_from_slice(&metadata.encode_length_delimited_to_vec());
    Bytes::from(bytes)
}

/// Decodes ledger metadata.
///
/// # Errors
/// The version is unsupported or the bytes are malformed.
pub fn decode(bytes: &[u8]) -> Result<LedgerMetadataFormat, String> {
    let Some(message) = bytes.strip_prefix(VERSION_LINE) else {
        let line = bytes
            .split(|byte| *byte == b'\n')
            .next()
            .unwrap_or_default();
        let line = String::from_utf8_lossy(&line[..line.len().min(64)]);
        return Err(format!(
            "ledger metadata begins with {line:?}; only version 3 is supported"
        ));
    };
    LedgerMetadataFormat::decode_length_delimited(message)
        .map_err(|error| format!("ledger metadata cannot be read: {error}"))
}

#[cfg(test)]
mod tests;
