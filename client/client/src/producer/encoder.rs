//! Turns a payload into entries: compress, split into chunks, encrypt, and add the checksum.

use super::options::Options;
use crate::encryption::Encryptor;
use crate::{Compression, Error, ErrorKind, Result};
use bytes::Bytes;
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::client::{ENTRY_PADDING, EncodedEntry};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata};
use std::io::{self, Write};

/// The most that a chunk's fields and an entry's headers add to its metadata, besides the uuid.
const CHUNK_OVERHEAD: usize = 64;

/// The largest payload before compression. Consumers refuse to decompress more.
pub(super) const PAYLOAD_BYTES_MAX: usize = 256 * 1024 * 1024;

const NO_ZSTD: &str = "Compression::Zstd needs the Cargo feature `zstd`";

pub(super) struct Encoder {
    compression: Compression,
    /// Kept because it is expensive to create.
    #[cfg(feature = "zstd")]
    zstd: Option<zstd::bulk::Compressor<'static>>,
    encryptor: Option<Encryptor>,
    /// Set if chunking is enabled.
    max_chunk_bytes: Option<usize>,
    /// How far an entry that cannot be split may exceed the broker's limit. A dead letter has more properties
    /// than its original, which may have had just that size.
    padding: usize,
}

impl Encoder {
    pub fn new(options: &Options) -> Result<Encoder> {
        if options.compression == Compression::Zstd && !cfg!(feature = "zstd") {
            return Err(Error::invalid(NO_ZSTD));
        }
        let encryption = options.encryption.clone();
        let encryptor = encryption.map(|(keys, names)| Encryptor::new(keys, names));
        let max_chunk_bytes = options.max_chunk_bytes.unwrap_or(usize::MAX);
        Ok(Encoder {
            compression: options.compression,
            #[cfg(feature = "zstd")]
            zstd: None,
            encryptor: encryptor.transpose().map_err(encryption_error)?,
            max_chunk_bytes: options.chunking.then_some(max_chunk_bytes),
            padding: if options.is_internal {
                ENTRY_PADDING
            } else {
                0
            },
        })
    }

    /// The size up to which messages are batched. The margin is for the metadata, and for data that
    /// compression expands.
    pub fn max_batch_bytes(&self, max_message_size: usize) -> usize {
        (max_message_size / 2).min(self.max_chunk_bytes.unwrap_or(usize::MAX))
    }

    /// Appends one entry, or the chunks of a message. After an error, they must not be sent.
    pub fn encode(
        &mut self,
        mut metadata: MessageMetadata,
        payload: Bytes,
        max_message_size: usize,
        entries: &mut Vec<EncodedEntry>,
    ) -> Result<()> {
        (metadata.uncompressed_size).get_or_insert(payload.len() as u32);
        let payload = (self.compress(&mut metadata, payload))
            .map_err(|error| Error::invalid(format!("cannot compress the message: {error}")))?;
        // Consumers decrypt each chunk by itself.
        let is_whole = metadata.num_messages_in_batch.is_some()
            || !metadata.encryption_keys.is_empty()
            || metadata.chunk_id.is_some();
        let Some(max_chunk_bytes) = self.max_chunk_bytes.filter(|_| !is_whole) else {
            entries.push(self.entry(metadata, &payload, max_message_size + self.padding)?);
            return Ok(());
        };
        let uuid = format!("{}-{}", metadata.producer_name(), metadata.sequence_id());
        let encryption = self.encryptor.as_ref().map_or(0, Encryptor::overhead);
        let overhead = metadata.encoded_len() + uuid.len() + encryption + CHUNK_OVERHEAD;
        let chunk_bytes = max_chunk_bytes.min(max_message_size.saturating_sub(overhead));
        if payload.len() <= chunk_bytes || chunk_bytes == 0 {
            entries.push(self.entry(metadata, &payload, max_message_size)?);
            return Ok(());
        }
        metadata.uuid = Some(uuid);
        metadata.num_chunks_from_msg = Some(payload.len().div_ceil(chunk_bytes) as i32);
        metadata.total_chunk_msg_size = Some(payload.len() as i32);
        for (index, chunk) in (0..).zip(payload.chunks(chunk_bytes)) {
            metadata.chunk_id = Some(index);
            entries.push(EncodedEntry {
                has_more_chunks: index + 1 < metadata.num_chunks_from_msg(),
                ..self.entry(metadata.clone(), chunk, max_message_size)?
            });
        }
        Ok(())
    }

    fn entry(
        &mut self,
        mut metadata: MessageMetadata,
        payload: &[u8],
        max: usize,
    ) -> Result<EncodedEntry> {
        let encryptor = self.encryptor.as_mut();
        let encrypted = encryptor.map(|it| it.encrypt(&mut metadata, payload));
        let encrypted = encrypted.transpose().map_err(encryption_error)?;
        let bytes = encode_entry(&metadata, encrypted.as_deref().unwrap_or(payload));
        let size = bytes.len();
        if size > max {
            let text =
                format!("The message size of {size} bytes exceeds the broker's limit of {max}");
            return Err(Error::new(ErrorKind::MessageTooLarge, text));
        }
        Ok(EncodedEntry {
            sequence_id: metadata.sequence_id(),
            highest_sequence_id: metadata.highest_sequence_id,
            messages: metadata.num_messages_in_batch().unsigned_abs(),
            is_chunk: metadata.chunk_id.is_some(),
            transaction: metadata.txnid_most_bits.zip(metadata.txnid_least_bits),
            bytes,
            ..EncodedEntry::default()
        })
    }

    fn compress(&mut self, metadata: &mut MessageMetadata, payload: Bytes) -> io::Result<Bytes> {
        let (codec, compressed) = match self.compression {
            // Compaction recognizes a tombstone by its empty payload.
            _ if payload.is_empty() => return Ok(payload),
            Compression::None => return Ok(payload),
            Compression::Lz4 => (CompressionType::Lz4, lz4_flex::block::compress(&payload)),
            Compression::Zlib => {
                let level = flate2::Compression::default();
                let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), level);
                encoder.write_all(&payload)?;
                (CompressionType::Zlib, encoder.finish()?)
            }
            #[cfg(not(feature = "zstd"))]
            Compression::Zstd => return Err(io::Error::other(NO_ZSTD)),
            #[cfg(feature = "zstd")]
            Compression::Zstd => {
                let compressor = match &mut self.zstd {
                    Some(compressor) => compressor,
                    none => none.insert(zstd::bulk::Compressor::new(0)?),
                };
                (CompressionType::Zstd, compressor.compress(&payload)?)
            }
            Compression::Snappy => {
                let compressed = snap::raw::Encoder::new().compress_vec(&payload)?;
                (CompressionType::Snappy, compressed)
            }
        };
        metadata.compression = Some(codec as i32);
        Ok(compressed.into())
    }
}

fn encryption_error(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Encryption, error)
}
