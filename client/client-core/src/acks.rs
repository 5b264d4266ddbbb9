//! Acknowledgement of whole entries and of batch indexes.

use crate::client::{Client, Context};
use crate::consumer::{Consumer, to_wire_id};
use crate::interface::{Ack, ClientError, ClientEvent, MessageId};
use crate::requests::Request;
use hulse_model::{AckSet, ConsumerId};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::{CommandAck, CommandAckResponse, MessageIdData};

impl Client {
    pub(crate) fn ack(
        &mut self,
        ctx: &mut Context<'_>,
        consumer_id: ConsumerId,
        ack: Ack,
        receipt: Option<u64>,
    ) {
        let batch_index_acks = self.settings.batch_index_acks;
        let Some(consumer) = self
            .consumers
            .get_mut(&consumer_id)
            .filter(|consumer| consumer.lifecycle.is_open())
        else {
            if let Some(token) = receipt {
                let error = Some(ClientError::local(format!(
                    "Consumer {consumer_id} is not open"
                )));
                ctx.emit(ClientEvent::AckConfirmed {
                    consumer_id,
                    token,
                    error,
                });
            }
            return;
        };
        let (kind, ids) = match ack {
            Ack::Individual(ids) => {
                // Consecutive messages of one batch share a single id on the wire.
                let entries = ids.chunk_by(|one, next| one.position == next.position);
                let ids =
                    entries.filter_map(|ids| individual_ack_id(consumer, ids, batch_index_acks));
                (AckType::Individual, ids.collect())
            }
            Ack::Cumulative(id) => (
                AckType::Cumulative,
                vec![cumulative_ack_id(consumer, id, batch_index_acks)],
            ),
        };
        if ids.is_empty() && receipt.is_none() {
            return;
        }
        let request_id =
            receipt.map(|token| self.register_request(ctx, Request::Ack { consumer_id, token }));
        ctx.send(Cmd::Ack(CommandAck {
            consumer_id: Some(consumer_id),
            ack_type: Some(kind as i32),
            message_id: ids,
            request_id,
            ..Default::default()
        }));
    }

    pub(crate) fn handle_ack_response(
        &mut self,
        ctx: &mut Context<'_>,
        response: &CommandAckResponse,
    ) {
        let Some(Request::Ack { consumer_id, token }) = self.requests.take(response.request_id())
        else {
            return;
        };
        let error = response
            .error
            .map(|code| ClientError::from_broker(code, response.message()));
        ctx.emit(ClientEvent::AckConfirmed {
            consumer_id,
            token,
            error,
        });
    }
}

/// Returns the id that acks these messages of one entry, if any. Without batch index acks, a batch
/// is acked only with its last outstanding message.
fn individual_ack_id(
    consumer: &mut Consumer,
    ids: &[MessageId],
    batch_index_acks: bool,
) -> Option<MessageIdData> {
    let position = ids.first()?.position;
    // The application may list a message twice; a fully acked batch must stay fully acked.
    let mut is_done = false;
    for id in ids {
        let Some((index, size)) = id.batch else {
            is_done = true;
            continue;
        };
        let remaining = consumer.partly_acked.entry(position);
        let remaining = remaining.or_insert_with(|| AckSet::full(size));
        remaining.clear(index);
        if remaining.is_empty() {
            consumer.partly_acked.remove(&position);
            is_done = true;
        }
    }
    if is_done {
        return Some(to_wire_id(position));
    }
    let remaining = consumer.partly_acked.get(&position);
    let remaining = remaining.filter(|_| batch_index_acks)?;
    Some(MessageIdData {
        ack_set: remaining.to_wire(),
        ..to_wire_id(position)
    })
}

/// Without batch index acks, a cumulative ack inside a batch covers only up to the previous entry.
fn cumulative_ack_id(
    consumer: &mut Consumer,
    id: MessageId,
    batch_index_acks: bool,
) -> MessageIdData {
    consumer
        .partly_acked
        .retain(|position, _| *position >= id.position);
    let Some((index, size)) = id.batch.filter(|(index, size)| index + 1 < *size) else {
        consumer.partly_acked.remove(&id.position);
        return to_wire_id(id.position);
    };
    if !batch_index_acks {
        return to_wire_id(id.position.before());
    }
    let mut remaining = AckSet::full(size);
    (0..=index).for_each(|acked| remaining.clear(acked));
    let known = consumer
        .partly_acked
        .entry(id.position)
        .or_insert_with(|| AckSet::full(size));
    known.intersect(&remaining);
    MessageIdData {
        ack_set: known.to_wire(),
        ..to_wire_id(id.position)
    }
}
