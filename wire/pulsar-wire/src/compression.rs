//! The codecs of message payloads; see [`decompress`] and [`compress()`]. The size declared by a
//! message is checked before use.

mod compress;

pub use compress::compress;

use crate::proto::CompressionType;
use std::io::{ErrorKind, Read};
use thiserror::Error;

/// Maximum uncompressed payload size, in bytes. No broker accepts larger entries.
const PAYLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The start of Snappy's framing format, which pulsar-rs writes; all other clients write a raw
/// block. No valid raw block starts this way, since it would copy from nonexistent data.
const SNAPPY_FRAME_MAGIC: &[u8] = b"\xff\x06\x00\x00sNaPpY";

#[cfg(not(feature = "zstd"))]
const NO_ZSTD: &str = "Zstandard needs the Cargo feature `zstd`";

/// The reason a payload cannot be decompressed.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum DecompressError {
    /// The declared uncompressed size exceeds the limit.
    #[error("declared uncompressed size of {0} bytes exceeds the limit of {PAYLOAD_BYTES_MAX}")]
    TooLarge(usize),
    /// The payload needs the `zstd` feature.
    #[cfg(not(feature = "zstd"))]
    #[error("{NO_ZSTD}")]
    NoZstd,
    /// The payload is not valid for the codec.
    #[error("the payload is not valid {codec}: {reason}")]
    Corrupt {
        /// The codec's name in the protocol.
        codec: &'static str,
        /// The codec's error message.
        reason: String,
    },
    /// The uncompressed size differs from the declared size.
    #[error("the uncompressed payload has {found} bytes, but the metadata declares {expected}")]
    WrongSize {
        /// The size declared in the metadata.
        expected: usize,
        /// The actual size.
        found: usize,
    },
}

/// Decompresses a payload. `size` is the uncompressed size declared in the metadata.
pub fn decompress(
    codec: CompressionType,
    payload: &[u8],
    size: usize,
) -> Result<Vec<u8>, DecompressError> {
    if codec == CompressionType::None {
        return Ok(payload.to_vec());
    }
    if size > PAYLOAD_BYTES_MAX {
        return Err(DecompressError::TooLarge(size));
    }
    let corrupt = |reason: String| DecompressError::Corrupt {
        codec: codec.as_str_name(),
        reason,
    };
    let plain = match codec {
        CompressionType::None => payload.to_vec(),
        CompressionType::Lz4 => lz4_flex::block::decompress(payload, size)
            .map_err(|error| corrupt(error.to_string()))?,
        CompressionType::Zlib => {
            inflate(payload, size).map_err(|error| corrupt(error.to_string()))?
        }
        #[cfg(not(feature = "zstd"))]
        CompressionType::Zstd => return Err(DecompressError::NoZstd),
        #[cfg(feature = "zstd")]
        CompressionType::Zstd => zstd::stream::read::Decoder::new(payload)
            .and_then(|decoder| read_limited(decoder, size))
            .map_err(|error| corrupt(error.to_string()))?,
        CompressionType::Snappy if payload.starts_with(SNAPPY_FRAME_MAGIC) => {
            read_limited(snap::read::FrameDecoder::new(payload), size)
                .map_err(|error| corrupt(error.to_string()))?
        }
        CompressionType::Snappy => {
            let declared =
                snap::raw::decompress_len(payload).map_err(|error| corrupt(error.to_string()))?;
            if declared != size {
                return Err(DecompressError::WrongSize {
                    expected: size,
                    found: declared,
                });
            }
            snap::raw::Decoder::new()
                .decompress_vec(payload)
                .map_err(|error| corrupt(error.to_string()))?
        }
    };
    if plain.len() == size {
        Ok(plain)
    } else {
        Err(DecompressError::WrongSize {
            expected: size,
            found: plain.len(),
        })
    }
}

/// Reads at most `size + 1` bytes, which detects oversized output cheaply.
fn read_limited(reader: impl Read, size: usize) -> std::io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    reader.take(size as u64 + 1).read_to_end(&mut plain)?;
    Ok(plain)
}

/// The Java client flushes its zlib stream without finishing it, so a missing trailer is accepted.
fn inflate(payload: &[u8], size: usize) -> std::io::Result<Vec<u8>> {
    let mut decoder = flate2::read::ZlibDecoder::new(payload);
    let mut plain = Vec::new();
    let all = size as u64;
    decoder.by_ref().take(all).read_to_end(&mut plain)?;
    match decoder.take(1).read_to_end(&mut plain) {
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(plain),
    }
}

#[cfg(test)]
mod tests;
