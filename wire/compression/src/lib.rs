//! Owns: the codecs that producers compress payloads with, read only.
//! Never: compresses; believes a size that a message claims before checking it.
//! Told: a codec, bytes, the size that is to come out.
//! Says: the bytes as the producer had them, or why not.
//! Read first: [`decompress`].

use hulse_pulsar_wire::proto::CompressionType;
use std::io::{ErrorKind, Read};
use thiserror::Error;

/// No broker takes entries beyond this, and no payload is believed to be larger, bytes.
const PAYLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// How Snappy's framing format begins. The Rust client pulsar-rs writes that, all others a block without frames; as a block this
/// would be a copy of what does not exist.
const SNAPPY_FRAME_MAGIC: &[u8] = b"\xff\x06\x00\x00sNaPpY";

/// Why a payload cannot be shown.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum DecompressError {
    /// The metadata claims an impossible size.
    #[error(
        "the message says that it has {0} bytes without compression; at most {PAYLOAD_BYTES_MAX} are read"
    )]
    TooLarge(usize),
    /// The codec did not understand its input.
    #[error("the payload is not {codec}: {reason}")]
    Corrupt {
        /// The codec by its protocol name.
        codec: &'static str,
        /// What the codec said.
        reason: String,
    },
    /// Other bytes came out than were promised.
    #[error("the payload has {found} bytes without compression, its message says {expected}")]
    WrongSize {
        /// As the metadata says.
        expected: usize,
        /// What came out.
        found: usize,
    },
}

/// Undoes a producer's compression; `size` is what the metadata says comes out.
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

/// Reads one byte more than expected at most, so that too much is noticed and costs nothing.
fn read_limited(reader: impl Read, size: usize) -> std::io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    reader.take(size as u64 + 1).read_to_end(&mut plain)?;
    Ok(plain)
}

/// The Java client flushes its zlib stream and does not end it, so what follows the last byte may be its end or nothing.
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
mod compression_tests;
