//! Commands pushed to consumers: MESSAGE, ACTIVE_CONSUMER_CHANGE and REACHED_END_OF_TOPIC.

use super::send::message_id;
use crate::handles::HandleState;
use crate::interface::{OutFrame, SessionEffect, WriteToken};
use crate::session::{Context, Session};
use bytes::Bytes;
use hulse_events::Delivery;
use hulse_model::ConsumerId;
use hulse_pulsar_wire::entry::{
    EntryHeaders, add_checksum, set_uncompressed_size, strip_broker_entry_metadata,
};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    BaseCommand, CommandActiveConsumerChange, CommandMessage, CommandReachedEndOfTopic,
    CompressionType,
};

/// What AES-GCM adds to an encrypted payload.
const AUTHENTICATION_TAG_BYTES: usize = 16;

/// Drops deliveries to a closing consumer. The topic redelivers them after the close.
pub(crate) fn deliver(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ConsumerId,
    deliveries: Vec<Delivery>,
) {
    let Some(consumer) = session.consumers.ready(id) else {
        return session.counters.events_dropped += 1;
    };
    let partition = consumer.topic.partition();
    let incarnation = consumer.incarnation;
    for delivery in deliveries {
        let bytes = delivery.entry.len() as u64;
        let message = CommandMessage {
            consumer_id: Some(id),
            message_id: Some(message_id(delivery.position, partition)),
            redelivery_count: (delivery.redelivery_count > 0).then_some(delivery.redelivery_count),
            ack_set: delivery
                .ack_set
                .map(|set| set.to_wire())
                .unwrap_or_default(),
            consumer_epoch: delivery.epoch,
            // `Expectation:` PIP-491: on every MESSAGE, 1 included; its absence means an older broker.
            message_permits: session
                .settings
                .message_permits_enabled
                .then_some(delivery.permits),
        };
        let position = delivery.position;
        ctx.effects.push(SessionEffect::SendFrame(OutFrame {
            command: BaseCommand::new(Cmd::Message(message)),
            payload: Some(session.entry_for_delivery(delivery.entry)),
            token: WriteToken {
                bytes,
                delivered_to: Some((id, incarnation)),
                position,
            },
        }));
    }
}

impl Session {
    /// Prepares an entry for MESSAGE. Entries published here already have a checksum; others get one
    /// now (see `add_checksum`). An unparsable entry is sent unchanged, and the consumer acks it with a
    /// validation error.
    #[must_use]
    pub fn entry_for_delivery(&self, mut entry: Bytes) -> Bytes {
        let Ok(headers) = EntryHeaders::parse(&entry) else {
            return entry;
        };
        let lacks_checksum = headers.checksum.is_none();
        let is_exposed = self.settings.exposes_entry_metadata && self.peer.supports_entry_metadata;
        let has_hidden_metadata = headers.broker_entry_metadata.is_some() && !is_exposed;
        if self.peer.needs_uncompressed_size()
            && let Some(size) = missing_uncompressed_size(&headers)
        {
            entry = set_uncompressed_size(&entry, size).unwrap_or(entry);
        }
        if has_hidden_metadata {
            entry = strip_broker_entry_metadata(&entry).unwrap_or(entry);
        }
        match lacks_checksum {
            true => add_checksum(&entry).unwrap_or(entry),
            false => entry,
        }
    }
}

/// The size of the message that a last chunk or an encrypted entry yields, unless the entry states it.
///
/// `Expectation:` the C++ client, which Python and Node.js wrap, states the size only if it compresses.
fn missing_uncompressed_size(headers: &EntryHeaders<'_>) -> Option<u32> {
    let metadata = peek(headers.metadata).ok()?;
    let is_compressed = metadata.compression != CompressionType::None as i32;
    if metadata.uncompressed_size > 0 || is_compressed || metadata.is_non_final_chunk() {
        return None;
    }
    if metadata.is_chunk() {
        u32::try_from(metadata.total_chunk_msg_size?).ok()
    } else if metadata.encrypted {
        u32::try_from(
            headers
                .payload
                .len()
                .checked_sub(AUTHENTICATION_TAG_BYTES)?,
        )
        .ok()
    } else {
        None
    }
}

/// Can precede the SUCCESS for SUBSCRIBE, because the topic emits it while adding the consumer.
pub(crate) fn active_consumer_changed(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ConsumerId,
    is_active: bool,
) {
    let state = session.consumers.get(id).map(|consumer| consumer.state);
    let is_open = matches!(state, Some(HandleState::Ready | HandleState::Pending(_)));
    if is_open && session.peer.supports_active_consumer_change() {
        let change = CommandActiveConsumerChange {
            consumer_id: Some(id),
            is_active: Some(is_active),
        };
        session.send(ctx, Cmd::ActiveConsumerChange(change));
    }
}

/// The topic is terminated and the subscription has no backlog.
pub(crate) fn reached_end_of_topic(session: &mut Session, ctx: &mut Context<'_>, id: ConsumerId) {
    if session.consumers.ready(id).is_some() && session.peer.supports_end_of_topic() {
        let end = CommandReachedEndOfTopic {
            consumer_id: Some(id),
        };
        session.send(ctx, Cmd::ReachedEndOfTopic(end));
    }
}
