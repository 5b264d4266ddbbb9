//! Commands pushed to consumers: MESSAGE, ACTIVE_CONSUMER_CHANGE and REACHED_END_OF_TOPIC.

use super::send::entry_id;
use crate::delivered_entry::{ChunkedDeliveryId, chunk_id};
use crate::handles::HandleState;
use crate::interface::{OutFrame, SessionEffect, WriteToken};
use crate::session::{Context, Session};
use hulse_events::Delivery;
use hulse_model::{ConsumerId, Domain, WallTime};
use hulse_pulsar_wire::broker_command::{BrokerCommand, MessageHeader};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandActiveConsumerChange, CommandMessage, CommandReachedEndOfTopic,
};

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
    let replaces_uuids =
        session.peer.keeps_half_messages() && consumer.topic.domain() == Domain::Persistent;
    for delivery in deliveries {
        let bytes = delivery.entry.len() as u64;
        let header = MessageHeader {
            consumer_id: id,
            message_id: entry_id(delivery.position, partition),
            redelivery_count: (delivery.redelivery_count > 0).then_some(delivery.redelivery_count),
            consumer_epoch: delivery.epoch,
            // `Expectation:` PIP-491: on every MESSAGE, 1 included; its absence means an older broker.
            message_permits: session
                .settings
                .message_permits_enabled
                .then_some(delivery.permits),
        };
        let command = match delivery.ack_set {
            None => BrokerCommand::Message(header),
            Some(set) => BrokerCommand::from(Cmd::Message(CommandMessage {
                ack_set: set.to_wire(),
                ..header.into()
            })),
        };
        let chunked_delivery = if replaces_uuids {
            chunked_delivery_of(session, id, &delivery.entry, ctx.now.wall)
        } else {
            None
        };
        let position = delivery.position;
        ctx.effects.push(SessionEffect::SendFrame(OutFrame {
            command,
            payload: Some(session.entry_for_delivery(delivery.entry, chunked_delivery)),
            token: WriteToken {
                bytes,
                delivered_to: Some((id, incarnation)),
                position,
                chunked_delivery,
            },
        }));
    }
}

/// The delivery that a chunk belongs to. A persistent topic sends a consumer one chunked message at a time.
fn chunked_delivery_of(
    session: &mut Session,
    id: ConsumerId,
    entry: &[u8],
    now: WallTime,
) -> Option<ChunkedDeliveryId> {
    let is_first = chunk_id(entry)? == 0;
    let consumer = session.consumers.get_mut(id)?;
    if is_first {
        consumer.chunked_delivery =
            Some(ChunkedDeliveryId::after(session.last_chunked_delivery, now));
        session.last_chunked_delivery = consumer.chunked_delivery;
    }
    consumer.chunked_delivery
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
