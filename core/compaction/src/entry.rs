//! Finds the messages of an entry, and rewrites a batch without some of them.
//!
//! Metadata is scanned and copied, never decoded and encoded again: keys need not be UTF-8, and
//! unknown fields must survive.

use bytes::{BufMut, Bytes};
use hulse_model::{AckSet, varint};
use hulse_pulsar_wire::checksum::crc32c;
use hulse_pulsar_wire::compression::{compress, decompress};
use hulse_pulsar_wire::entry::{EntryHeaders, with_broker_entry_metadata};
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::proto::CompressionType;
use std::borrow::Cow;
use std::ops::Range;

/// A larger batch is not opened, which bounds the time and memory for one entry.
const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;
const BATCH_MESSAGES_MAX: u32 = 128 * 1024;

/// A removed message keeps its index: its metadata has `payload_size` 0 and `compacted_out`.
const PLACEHOLDER: [u8; 8] = [0, 0, 0, 4, 3 << 3, 0, 4 << 3, 1];

const CHECKSUM_MAGIC: u16 = 0x0e01;

/// Fields of `MessageMetadata` that a rewrite outdates.
const UNCOMPRESSED_SIZE: u64 = 9;
const COMPACTED_BATCH_INDEXES: u64 = 31;

/// Fields of `SingleMessageMetadata`.
const PARTITION_KEY: u64 = 2;
const PAYLOAD_SIZE: u64 = 3;
const COMPACTED_OUT: u64 = 4;

/// An entry as compaction sees it.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    pub content: Content<'a>,
    /// The size of the batch, if it is one.
    pub batch_size: Option<u32>,
    pub publish_time_ms: u64,
    /// The most that reading it may have decompressed.
    pub stated_bytes: usize,
}

#[derive(Debug)]
pub(crate) enum Content<'a> {
    /// Consumers never receive it.
    Marker,
    /// Its keys are unknown: an encrypted batch, or one that cannot be read.
    Opaque,
    Single(Message<'a>),
    Chunk {
        key: Option<&'a [u8]>,
        uuid: &'a [u8],
        is_last: bool,
    },
    Batch(Batch<'a>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Message<'a> {
    pub key: Option<&'a [u8]>,
    /// Its value is null or empty.
    pub is_tombstone: bool,
}

impl Message<'_> {
    pub(crate) fn deletes_key(self) -> bool {
        self.is_tombstone && self.key.is_some()
    }
}

/// A decompressed batch.
#[derive(Debug)]
pub(crate) struct Batch<'a> {
    broker_metadata: Option<&'a [u8]>,
    metadata: &'a [u8],
    codec: CompressionType,
    payload: Cow<'a, [u8]>,
    members: Vec<Member>,
}

/// The place of a message in its batch.
#[derive(Debug)]
struct Member {
    bytes: Range<usize>,
    key: Option<Range<usize>>,
    is_tombstone: bool,
    is_compacted_out: bool,
}

impl<'a> Entry<'a> {
    pub(crate) fn read(body: &'a [u8]) -> Entry<'a> {
        let headers = EntryHeaders::parse(body).ok();
        match headers.and_then(|headers| Some((headers, peek(headers.metadata).ok()?))) {
            Some((headers, metadata)) => Entry {
                content: content(&headers, &metadata),
                batch_size: (metadata.num_messages_in_batch).map(|_| metadata.message_count()),
                publish_time_ms: metadata.publish_time_ms,
                stated_bytes: (metadata.uncompressed_size as usize).min(BATCH_BYTES_MAX),
            },
            None => Entry {
                content: Content::Opaque,
                batch_size: None,
                publish_time_ms: 0,
                stated_bytes: 0,
            },
        }
    }
}

fn content<'a>(headers: &EntryHeaders<'a>, metadata: &MetadataPeek<'a>) -> Content<'a> {
    let key = metadata.partition_key;
    // A dead letter that has returned must not replace a newer value of its key.
    if metadata.marker_type.is_some() || metadata.only_for.is_some() {
        return Content::Marker;
    }
    if let (Some(uuid), Some(count @ 2..), Some(id)) = (
        metadata.uuid,
        metadata.num_chunks_from_msg,
        metadata.chunk_id,
    ) {
        let (uuid, is_last) = (uuid.as_bytes(), id >= count - 1);
        return Content::Chunk { key, uuid, is_last };
    }
    match metadata.num_messages_in_batch {
        None => Content::Single(Message {
            key,
            is_tombstone: metadata.null_value || is_empty(headers, metadata),
        }),
        // Clients copy the key of a batch's first message to the entry.
        Some(1) if metadata.encrypted && key.is_some() => Content::Single(Message {
            key,
            is_tombstone: false,
        }),
        Some(_) if metadata.encrypted => Content::Opaque,
        Some(_) => Batch::read(headers, metadata).map_or(Content::Opaque, Content::Batch),
    }
}

/// Whether the value is empty before compression and encryption.
fn is_empty(headers: &EntryHeaders<'_>, metadata: &MetadataPeek<'_>) -> bool {
    let is_encoded = metadata.encrypted || metadata.compression != CompressionType::None as i32;
    let states_size = || fields(headers.metadata).any(|field| field.number == UNCOMPRESSED_SIZE);
    headers.payload.is_empty() || is_encoded && metadata.uncompressed_size == 0 && states_size()
}

impl<'a> Batch<'a> {
    fn read(headers: &EntryHeaders<'a>, metadata: &MetadataPeek<'a>) -> Option<Batch<'a>> {
        let codec = metadata.known_compression()?;
        let size = match codec {
            CompressionType::None => headers.payload.len(),
            _ => metadata.uncompressed_size as usize,
        };
        if size > BATCH_BYTES_MAX || metadata.message_count() > BATCH_MESSAGES_MAX {
            return None;
        }
        let payload = match codec {
            CompressionType::None => Cow::Borrowed(headers.payload),
            _ => Cow::Owned(decompress(codec, headers.payload, size).ok()?),
        };
        let mut members: Vec<Member> = Vec::new();
        for _ in 0..metadata.message_count() {
            let start = members.last().map_or(0, |member| member.bytes.end);
            members.push(Member::read(&payload, start)?);
        }
        Some(Batch {
            broker_metadata: headers.broker_entry_metadata,
            metadata: headers.metadata,
            codec,
            payload,
            members,
        })
    }

    /// The uncompressed size.
    pub(crate) fn bytes(&self) -> usize {
        self.payload.len()
    }

    /// The messages by index; `None` for one that was removed.
    pub(crate) fn messages(&self) -> impl Iterator<Item = Option<Message<'_>>> {
        self.members.iter().map(|member| {
            (!member.is_compacted_out).then(|| Message {
                key: member.key.clone().map(|key| &self.payload[key]),
                is_tombstone: member.is_tombstone,
            })
        })
    }

    /// The entry with only the `kept` messages, in the same codec.
    pub(crate) fn rewrite(&self, kept: &AckSet) -> Option<Bytes> {
        let mut plain = Vec::with_capacity(self.payload.len());
        for (index, member) in (0..).zip(&self.members) {
            plain.extend_from_slice(match kept.contains(index) {
                true => &self.payload[member.bytes.clone()],
                false => &PLACEHOLDER,
            });
        }
        let mut metadata = Vec::with_capacity(self.metadata.len() + 8);
        for field in fields(self.metadata)
            .filter(|field| ![UNCOMPRESSED_SIZE, COMPACTED_BATCH_INDEXES].contains(&field.number))
        {
            metadata.extend_from_slice(&self.metadata[field.bytes]);
        }
        metadata.extend(varint::encode(UNCOMPRESSED_SIZE << 3));
        metadata.extend(varint::encode(plain.len() as u64));
        let payload = match self.codec {
            CompressionType::None => plain,
            codec => compress(codec, &plain).ok()?,
        };
        let mut entry = Vec::with_capacity(10 + metadata.len() + payload.len());
        entry.put_u16(CHECKSUM_MAGIC);
        entry.put_u32(0);
        entry.put_u32(metadata.len() as u32);
        entry.put_slice(&metadata);
        entry.put_slice(&payload);
        let checksum = crc32c(&entry[6..]);
        entry[2..6].copy_from_slice(&checksum.to_be_bytes());
        Some(match self.broker_metadata {
            Some(encoded) => with_broker_entry_metadata(encoded, &entry),
            None => entry.into(),
        })
    }
}

impl Member {
    fn read(batch: &[u8], start: usize) -> Option<Member> {
        let (length, rest) = batch.get(start..)?.split_first_chunk()?;
        let metadata = rest.get(..u32::from_be_bytes(*length) as usize)?;
        let offset = start + length.len();
        let (mut key, mut size, mut is_compacted_out, mut scanned) = (None, None, false, 0);
        for field in fields(metadata) {
            scanned = field.bytes.end;
            match (field.number, field.value) {
                (PARTITION_KEY, Value::Bytes(length)) => {
                    key = Some(offset + scanned - length..offset + scanned)
                }
                (PAYLOAD_SIZE, Value::Number(number)) => size = usize::try_from(number).ok(),
                (COMPACTED_OUT, Value::Number(number)) => is_compacted_out = number != 0,
                _ => {}
            }
        }
        let end = (offset + metadata.len()).checked_add(size?)?;
        (scanned == metadata.len() && end <= batch.len()).then_some(Member {
            bytes: start..end,
            key,
            is_tombstone: size == Some(0),
            is_compacted_out,
        })
    }
}

/// A protobuf field.
struct Field {
    number: u64,
    value: Value,
    /// Where it is in the message, including its key.
    bytes: Range<usize>,
}

#[derive(Clone, Copy)]
enum Value {
    Number(u64),
    /// This many bytes at the end of the field.
    Bytes(usize),
}

/// The fields of a protobuf message, up to the first malformed one.
fn fields(message: &[u8]) -> impl Iterator<Item = Field> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let mut rest = message.get(start..)?.iter();
        let key = varint::decode(|| rest.next().copied())?;
        let value = match key & 7 {
            0 => Value::Number(varint::decode(|| rest.next().copied())?),
            1 => Value::Bytes(8),
            2 => Value::Bytes(varint::decode(|| rest.next().copied())?.try_into().ok()?),
            5 => Value::Bytes(4),
            _ => return None,
        };
        let left = match value {
            Value::Number(_) => rest.len(),
            Value::Bytes(length) => rest.len().checked_sub(length)?,
        };
        let bytes = start..message.len() - left;
        start = bytes.end;
        Some(Field {
            number: key >> 3,
            value,
            bytes,
        })
    })
}
