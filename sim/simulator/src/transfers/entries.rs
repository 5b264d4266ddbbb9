//! The entries of the workload. A message holds only its number, and a batch has consecutive ones.

use super::Context;
use crate::checks::transactions::Received;
use hulse_events::transactions::{Actor, TxnId, TxnUse};
use hulse_events::{Delivery, Publish};
use hulse_pulsar_wire::batch::{BatchBuilder, BatchIter};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};

const KEYS: u64 = 8;

pub(super) fn encode(
    producer: &str,
    numbers: &[u64],
    id: Option<TxnId>,
    ctx: &mut Context<'_>,
) -> Publish {
    let mut batch = BatchBuilder::new();
    for number in numbers {
        batch.push(SingleMessageMetadata::default(), &number.to_be_bytes());
    }
    // The Go client leaves the id out of the metadata.
    let tag = id.filter(|_| ctx.below(4) > 0);
    let deliver_at_ms = ctx.misbehaves(8).then(|| ctx.now.wall.0 + ctx.below(80));
    let metadata = MessageMetadata {
        producer_name: Some(producer.to_owned()),
        sequence_id: Some(numbers[0]),
        publish_time: Some(ctx.now.wall.0),
        partition_key: Some(ctx.below(KEYS).to_string()),
        num_messages_in_batch: Some(numbers.len() as i32),
        deliver_at_time: deliver_at_ms.map(u64::cast_signed),
        txnid_most_bits: tag.map(|id| id.coordinator),
        txnid_least_bits: tag.map(|id| id.sequence),
        ..MessageMetadata::default()
    };
    Publish {
        producer_id: super::handle::ID,
        sequence_id: numbers[0],
        highest_sequence_id: numbers.last().copied(),
        messages: numbers.len() as u32,
        deliver_at_ms,
        transaction: id.map(|id| {
            Box::new(TxnUse {
                id,
                actor: Actor::Unrestricted,
                is_untagged: tag.is_none(),
            })
        }),
        entry: encode_entry(&metadata, &batch.finish()),
    }
}

/// The messages that the ack set leaves; `None` if the entry is invalid.
pub(super) fn decode(delivery: &Delivery) -> Option<Vec<Received>> {
    let headers = EntryHeaders::parse(&delivery.entry).ok()?;
    headers.verify_checksum().ok()?;
    let batch_size = peek(headers.metadata).ok()?.num_messages_in_batch? as u32;
    (0..)
        .zip(BatchIter::new(
            delivery.entry.slice_ref(headers.payload),
            batch_size,
        ))
        .filter(|(index, _)| {
            delivery
                .ack_set
                .as_ref()
                .is_none_or(|set| set.contains(*index))
        })
        .map(|(index, message)| {
            let number = u64::from_be_bytes(message.ok()?.payload[..].try_into().ok()?);
            Some(Received {
                position: delivery.position,
                index,
                batch_size,
                number,
            })
        })
        .collect()
}
