//! Formats received messages as lines of text.

use crate::escape::escape;
use bytes::Bytes;
use hulse_client_core::Received;
use hulse_compression::{DecompressError, decompress};
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::proto::{CompressionType, KeyValue};
use thiserror::Error;

/// Why a message cannot be printed. Such a message is not acknowledged.
#[derive(Debug, Error)]
pub enum FormatError {
    /// The message is encrypted.
    #[error("the message is encrypted, and this command has no keys")]
    Encrypted,
    /// The message is a chunk.
    #[error(
        "the message is one of {0} chunks, and this command cannot reassemble chunked messages"
    )]
    Chunk(i32),
    /// The compression type is unknown.
    #[error("the message has an unknown compression type ({0})")]
    UnknownCompression(i32),
    /// Decompression failed.
    #[error("{0}")]
    Decompress(#[from] DecompressError),
    /// The batch is malformed.
    #[error("malformed batch: {0}")]
    Batch(String),
}

/// A message as text.
pub struct Line {
    /// The batch index and batch size.
    pub batch: Option<(u32, u32)>,
    /// The text, without a line terminator.
    pub text: Vec<u8>,
}

/// Formats one line per message. With `long`, the id, key and properties precede the payload,
/// with control characters escaped. The payload is never changed.
pub fn lines(message: &Received, long: bool) -> Result<Vec<Line>, FormatError> {
    let metadata = &message.metadata;
    if !metadata.encryption_keys.is_empty() {
        return Err(FormatError::Encrypted);
    }
    if metadata.num_chunks_from_msg() > 1 {
        return Err(FormatError::Chunk(metadata.num_chunks_from_msg()));
    }
    let code = metadata.compression.unwrap_or_default();
    let codec =
        CompressionType::try_from(code).map_err(|_| FormatError::UnknownCompression(code))?;
    if codec == CompressionType::None {
        return Ok(vec![line(
            message,
            message.id.batch,
            message.key(),
            message.properties(),
            &message.payload,
            long,
        )]);
    }
    let plain = Bytes::from(decompress(
        codec,
        &message.payload,
        metadata.uncompressed_size() as usize,
    )?);
    let Some(size) = metadata.num_messages_in_batch else {
        return Ok(vec![line(
            message,
            None,
            message.key(),
            message.properties(),
            &plain,
            long,
        )]);
    };
    let size = size.unsigned_abs();
    let mut lines = Vec::new();
    for (index, single) in (0_u32..).zip(BatchIter::new(plain, size)) {
        let single = single.map_err(|error| FormatError::Batch(error.to_string()))?;
        let is_wanted = message
            .ack_set
            .as_ref()
            .is_none_or(|set| set.contains(index));
        if is_wanted && !single.metadata.compacted_out() {
            let key = single.metadata.partition_key.as_deref();
            let properties = &single.metadata.properties;
            lines.push(line(
                message,
                Some((index, size)),
                key,
                properties,
                &single.payload,
                long,
            ));
        }
    }
    Ok(lines)
}

fn line(
    message: &Received,
    batch: Option<(u32, u32)>,
    key: Option<&str>,
    properties: &[KeyValue],
    payload: &[u8],
    long: bool,
) -> Line {
    let mut line = String::new();
    if long {
        line.push_str(&message.id.position.to_string());
        if let Some((index, _)) = batch {
            line.push_str(&format!(":{index}"));
        }
        if let Some(key) = key {
            line.push_str(&format!(" key={key}"));
        }
        for pair in properties {
            line.push_str(&format!(" {}={}", pair.key(), pair.value()));
        }
        line = escape(&line);
        line.push('\t');
    }
    let mut text = line.into_bytes();
    text.extend_from_slice(payload);
    Line { batch, text }
}
