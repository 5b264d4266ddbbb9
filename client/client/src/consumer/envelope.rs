//! A received message without its schema, and what it shares with the others of its entry.

use super::Partition;
use super::permits::Lease;
use crate::schema::SchemaInfo;
use crate::{MessageId, Result};
use bytes::Bytes;
use hulse_client_core::MessageId as AckId;
use hulse_model::Position;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// An opened entry, or a message assembled from chunks.
pub(crate) struct Delivery {
    pub partition: Arc<Partition>,
    pub generation: u64,
    pub(super) position: Position,
    /// The other entries of a chunked message, starting with its first chunk.
    pub(super) chunks: Vec<Position>,
    pub metadata: Arc<MessageMetadata>,
    pub redelivery_count: u32,
    /// Set if the consumer's schema needs it and the entry has one.
    pub writer_schema: Option<Result<Arc<SchemaInfo>>>,
    /// A dead letter keeps its permits until it has been moved, which bounds how many wait.
    pub(super) _lease: Option<Lease>,
}

impl Delivery {
    pub(super) fn share(self) -> Arc<Delivery> {
        self.partition.deliveries.fetch_add(1, Relaxed);
        Arc::new(self)
    }

    pub(super) fn id(&self, batch_index: Option<u32>) -> MessageId {
        MessageId {
            position: self.position,
            batch_index,
            partition: self.partition.name.partition(),
            first_chunk: self.chunks.first().copied(),
        }
    }

    /// Acknowledges the message with this index and batch size, or else all.
    pub(super) fn ack(&self, batch: Option<(u32, u32)>) -> Result<()> {
        let id = |position, batch| AckId { position, batch };
        let chunks = self.chunks.iter().map(|position| id(*position, None));
        let ids = chunks.chain([id(self.position, batch)]);
        self.partition.ack(self.generation, ids)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.generation != self.partition.generation()
    }

    pub fn nack(&self) {
        // A non-persistent topic has nothing to redeliver.
        if !self.partition.is_persistent {
            return;
        }
        let positions = self.chunks.iter().copied().chain([self.position]);
        let delay = self.partition.options.nack_delay(self.redelivery_count);
        (self.partition).nack(self.generation, positions.collect(), delay);
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.partition.deliveries.fetch_sub(1, Relaxed);
    }
}

pub(crate) struct Envelope {
    pub delivery: Arc<Delivery>,
    /// The index in the batch, and the batch's size.
    pub batch: Option<(u32, u32)>,
    /// For a message that was not batched, it is taken from the entry's metadata.
    pub metadata: SingleMessageMetadata,
    pub payload: Bytes,
}

impl Envelope {
    pub fn id(&self) -> MessageId {
        self.delivery.id(self.batch.map(|(index, _)| index))
    }

    pub fn property(&self, key: &str) -> Option<&str> {
        let mut properties = self.metadata.properties.iter();
        Some(properties.rfind(|pair| pair.key() == key)?.value())
    }

    pub fn ack(&self) -> Result<()> {
        self.delivery.ack(self.batch)
    }

    pub fn ack_cumulative(&self) -> Result<()> {
        let Delivery { position, .. } = *self.delivery;
        let id = AckId {
            position,
            batch: self.batch,
        };
        (self.delivery.partition).ack_cumulative(self.delivery.generation, id)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.delivery.is_stale()
    }
}
