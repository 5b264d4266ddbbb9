//! What an entry's metadata says about the message that it is a part of.

use hulse_events::dead_letter::COPY_UUID_PREFIX;
use hulse_events::replication::EDGE_REMOTE;
use hulse_model::hash::murmur3_32;
use hulse_pulsar_wire::checksum::{crc32c, crc32c_parts};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::lenient::message_metadata;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::replication::{is_edge_link, origin};

/// The property in which the edge link keeps the [`relay_source`] of an entry that it passes on.
pub const SOURCE_PROPERTY: &str = "hulse.source";

/// One part of a chunked message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Equal for all chunks of a message. A restarted producer may use it again.
    pub(crate) name: u64,
    pub(crate) id: u32,
    pub(crate) is_last: bool,
    pub(crate) published_ms: u64,
    /// Tells a resent first chunk from that of another message with the same name and time.
    pub(crate) content: u32,
    pub(crate) sender: Sender,
}

/// Who sends a message's chunks, which determines how long the topic waits for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The application that waits for the receipt.
    Client,
    /// A replicator or the edge link of this source. It may be away for days, and its source has
    /// confirmed the message.
    Relay(u64),
    /// A broker that copies a dead letter. It never resumes a copy.
    Broker,
}

impl Chunk {
    /// `None` if the entry is not a chunk.
    #[must_use]
    pub fn of(entry: &[u8]) -> Option<Chunk> {
        let headers = EntryHeaders::parse(entry).ok()?;
        let metadata = peek(headers.metadata).ok().filter(MetadataPeek::is_chunk)?;
        let (uuid, id) = (metadata.uuid?, metadata.chunk_id?.max(0).unsigned_abs());
        let cluster = origin(headers.metadata).cluster;
        // Older versions copied each chunk of a dead letter with a producer of its own.
        let producer = Some(metadata.producer_name).filter(|name| !name.ends_with("-DLQ"));
        let sizes = [metadata.num_chunks_from_msg, metadata.total_chunk_msg_size];
        let [count, bytes] = sizes.map(Option::unwrap_or_default);
        let [producer, from] = [producer, cluster].map(Option::unwrap_or_default);
        let transaction = [metadata.txnid_most_bits, metadata.txnid_least_bits];
        let transaction = transaction.map(|half| half.unwrap_or(0).to_be_bytes());
        Some(Chunk {
            name: hash(&format!("{uuid}\0{producer}\0{from}\0{count}\0{bytes}")),
            id,
            is_last: !metadata.is_non_final_chunk(),
            published_ms: metadata.publish_time_ms,
            content: match id {
                0 => crc32c_parts(&[transaction.as_flattened(), headers.payload]),
                _ => 0,
            },
            sender: if let Some(source) = relay_source(headers.metadata, metadata.producer_name) {
                Sender::Relay(source)
            } else if uuid.starts_with(COPY_UUID_PREFIX) {
                Sender::Broker
            } else {
                Sender::Client
            },
        })
    }

    /// Its number within its message, from 0.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Whether it begins its message.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.id == 0
    }

    /// Whether it ends its message.
    #[must_use]
    pub fn is_last(&self) -> bool {
        self.is_last
    }

    /// Who sends it.
    #[must_use]
    pub fn sender(&self) -> Sender {
        self.sender
    }
}

/// The sender that an entry has if it was relayed, and its publish time.
pub(crate) fn as_relayed(entry: &[u8]) -> Option<(Sender, u64)> {
    let encoded = EntryHeaders::parse(entry).ok()?.metadata;
    let metadata = peek(encoded).ok()?;
    let source = relay_source(encoded, metadata.producer_name)?;
    Some((Sender::Relay(source), metadata.publish_time_ms))
}

/// Identifies the whole route of a relayed entry, along which entries keep their order. The last link
/// alone does not, because it goes on sending while an earlier one is cut.
#[must_use]
pub fn relay_source(metadata: &[u8], producer_name: &str) -> Option<u64> {
    let cluster = origin(metadata).cluster;
    let link = if cluster == Some(EDGE_REMOTE) {
        producer_name.to_owned()
    } else if is_edge_link(producer_name) {
        // The number between these changes when the edge broker's topic is created again.
        let (edge, rest) = producer_name.rsplit_once('@')?;
        let (_, topic) = rest.split_once('-')?;
        format!("{edge}@{topic}")
    } else {
        return cluster.map(hash);
    };
    let properties = message_metadata(metadata).unwrap_or_default().properties;
    let earlier = properties.iter().find(|it| it.key() == SOURCE_PROPERTY);
    let earlier = earlier.map_or("", |it| it.value());
    Some(hash(&format!("{link}\0{earlier}")))
}

/// Stored, so it must never change.
fn hash(text: &str) -> u64 {
    u64::from(murmur3_32(text.as_bytes())) << 32 | u64::from(crc32c(text.as_bytes()))
}
