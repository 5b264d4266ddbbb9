//! Compression, in the form that all clients read.

use crate::proto::CompressionType;
use std::io::{self, Write};

/// The level that Pulsar's clients use.
#[cfg(feature = "zstd")]
const ZSTD_LEVEL: i32 = 3;

/// Compresses a payload.
///
/// # Errors
/// The codec does not take a payload of this size.
pub fn compress(codec: CompressionType, payload: &[u8]) -> io::Result<Vec<u8>> {
    match codec {
        CompressionType::None => Ok(payload.to_vec()),
        CompressionType::Lz4 => Ok(lz4_flex::block::compress(payload)),
        CompressionType::Zlib => {
            let level = flate2::Compression::default();
            let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), level);
            encoder.write_all(payload)?;
            encoder.finish()
        }
        #[cfg(not(feature = "zstd"))]
        CompressionType::Zstd => Err(io::Error::other(crate::compression::NO_ZSTD)),
        #[cfg(feature = "zstd")]
        CompressionType::Zstd => zstd::bulk::compress(payload, ZSTD_LEVEL),
        CompressionType::Snappy => Ok(snap::raw::Encoder::new().compress_vec(payload)?),
    }
}
