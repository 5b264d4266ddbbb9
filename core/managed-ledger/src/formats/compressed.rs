//! The compressed form of metadata values, as Pulsar writes it above a threshold when
//! `managedLedgerInfoCompressionType` or `managedCursorInfoCompressionType` is not NONE:
//!
//! ```text
//! u16 0x4778 | u32 length of header | header {compressionType, uncompressedSize} | body
//! ```
//!
//! No plain value starts with 0x47: it would be field 8 with a wire type that does not exist.

use super::FormatError;
use super::proto::ManagedLedgerInfoMetadata;
use bytes::{Buf, Bytes};
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::proto::CompressionType;
use prost::Message;

const MAGIC: [u8; 2] = [0x47, 0x78];

/// Limits the memory for a damaged or hostile value.
const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Returns the protobuf bytes of a stored value.
pub fn body(value: &Bytes) -> Result<Bytes, FormatError> {
    if !value.starts_with(&MAGIC) {
        return Ok(value.clone());
    }
    let unreadable =
        |reason: &str| FormatError::Unreadable("compression header", reason.to_owned());
    let mut rest = value.slice(MAGIC.len()..);
    let header_bytes = rest.try_get_u32().map_err(|_| unreadable("truncated"))? as usize;
    if header_bytes > rest.len() {
        return Err(unreadable("longer than the value"));
    }
    let header = ManagedLedgerInfoMetadata::decode(rest.split_to(header_bytes))
        .map_err(|error| unreadable(&error.to_string()))?;
    let number = header
        .compression_type
        .ok_or_else(|| unreadable("missing codec"))?;
    let size = header
        .uncompressed_size
        .ok_or_else(|| unreadable("missing size"))?;
    // The two enumerations have the same numbers.
    let codec = CompressionType::try_from(number)
        .map_err(|_| unreadable(&format!("unknown codec {number}")))?;
    match (codec, usize::try_from(size)) {
        (CompressionType::None, Ok(size)) if size == rest.len() => Ok(rest),
        (CompressionType::None, _) => Err(unreadable(&format!(
            "declares {size} bytes, but {} follow",
            rest.len()
        ))),
        (_, Ok(size @ ..=BODY_BYTES_MAX)) => decompress(codec, &rest, size)
            .map(Bytes::from)
            .map_err(|error| FormatError::Unreadable("compressed value", error.to_string())),
        _ => Err(unreadable(&format!("declares {size} bytes"))),
    }
}
