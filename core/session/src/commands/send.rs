//! SEND. Response: SEND_RECEIPT or SEND_ERROR, in each producer's SEND order.

use super::{close_producer, markers};
use crate::authorization::{Action, Resource};
use crate::handles::{HandleState, PendingSend, Producer};
use crate::interface::{CloseReason, SessionEffect};
use crate::session::{Context, Session};
use bytes::Bytes;
use hulse_events::transactions::{TxnId, TxnUse};
use hulse_events::{BrokerError, ErrorCode, Publish, ToTopic, TopicCommand};
use hulse_model::{Domain, Position, ProducerId};
use hulse_pulsar_wire::broker_command::{BrokerCommand, EntryId, Receipt};
use hulse_pulsar_wire::client_frame::SendCommand;
use hulse_pulsar_wire::dead_letter::Origin;
use hulse_pulsar_wire::entry::{EntryHeaders, add_checksum};
use hulse_pulsar_wire::frame::max_entry_size;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::proto::CommandSendError;
use hulse_pulsar_wire::proto::base_command::Cmd;

/// Minimum size of a batched message: the metadata length and the one required metadata field.
const BATCHED_MESSAGE_BYTES_MIN: u32 = 6;

pub(crate) fn handle(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: &SendCommand,
    entry: Bytes,
) {
    let id = command.producer_id;
    let producer = match session.producers.get(id) {
        Some(producer) if producer.state == HandleState::Ready => producer,
        Some(Producer {
            state: HandleState::Closing(_),
            ..
        }) => return session.counters.sends_dropped += 1,
        // Sent before the client saw CLOSE_PRODUCER. The producer may already be reconnecting.
        _ if session.producers.is_recently_closed(id, ctx.now.instant) => {
            return session.counters.sends_dropped += 1;
        }
        _ => return session.close(ctx, CloseReason::UnknownProducer(id)),
    };
    match validate(session, producer, command).and_then(|()| publish(session, command, entry)) {
        Ok(publish) => forward(session, ctx, publish),
        Err(error) => {
            let sequence_id = command
                .sequence_id
                .max(command.highest_sequence_id.unwrap_or(0));
            let is_corrupt = error.code == ErrorCode::ChecksumError;
            reject(session, ctx, id, sequence_id, error);
            if is_corrupt {
                close_producer::on_checksum_error(session, ctx, id);
            }
        }
    }
}

fn validate(
    session: &Session,
    producer: &Producer,
    command: &SendCommand,
) -> Result<(), BrokerError> {
    session.authorize(Action::Send, Resource::Topic(&producer.topic))?;

    if command.has_message_id {
        return Err(not_allowed(format!(
            "{} is not a shadow topic: SEND must not carry a message id",
            producer.topic
        )));
    }
    Ok(())
}

/// Validates the entry's size and metadata, and verifies or adds its checksum.
fn publish(session: &Session, command: &SendCommand, entry: Bytes) -> Result<Publish, BrokerError> {
    let max = session.settings.max_message_size;
    let limit = max_entry_size(max, 1);
    let too_large = |limit: usize| {
        let bytes = entry.len();
        not_allowed(format!(
            "Message of {bytes} bytes, headers included, exceeds the limit of {limit} bytes"
        ))
    };
    if entry.len() > limit {
        return Err(too_large(limit));
    }
    let unreadable =
        |error: &dyn std::fmt::Display| not_allowed(format!("Message cannot be read: {error}"));
    let headers = EntryHeaders::parse(&entry).map_err(|error| unreadable(&error))?;
    if headers.broker_entry_metadata.is_some() {
        return Err(not_allowed(
            "Message carries metadata that only brokers add",
        ));
    }
    headers.verify_checksum().map_err(|error| {
        BrokerError::new(
            ErrorCode::ChecksumError,
            format!("Message is damaged: {error}"),
        )
    })?;
    let metadata = peek(headers.metadata).map_err(|error| unreadable(&error))?;
    // Otherwise a producer could hide messages from the other subscriptions.
    if metadata.only_for.is_some() && !is_broker(session, command.producer_id) {
        return Err(not_allowed(
            "Only brokers may address a message to one subscription",
        ));
    }
    let transaction = transaction(session, command, &metadata)?;
    let messages = metadata.message_count();
    if messages > max / BATCHED_MESSAGE_BYTES_MIN {
        let limit = max / BATCHED_MESSAGE_BYTES_MIN;
        return Err(not_allowed(format!(
            "Batch declares {messages} messages, more than the {limit} that fit"
        )));
    }
    let limit = max_entry_size(max, messages);
    if entry.len() > limit {
        return Err(too_large(limit));
    }
    let mut replacement =
        markers::replace_if_forbidden(session, command.producer_id, &metadata, headers.metadata);
    // Refusing it would stop a link that relays a dead-letter topic under an ordinary role.
    if metadata.has_origin && replacement.is_none() && !is_broker(session, command.producer_id) {
        replacement = Some(Origin::remove(&entry).map_err(|error| unreadable(&error))?);
    }
    if replacement.is_some() || headers.checksum.is_none() {
        let stored = add_checksum(replacement.as_ref().unwrap_or(&entry));
        replacement = Some(stored.map_err(|error| unreadable(&error))?);
    }
    Ok(Publish {
        is_chunk: metadata.is_chunk(),
        producer_id: command.producer_id,
        sequence_id: command.sequence_id,
        highest_sequence_id: command
            .highest_sequence_id
            .filter(|highest| highest.cast_signed() >= command.sequence_id.cast_signed()),
        messages,
        deliver_at_ms: metadata
            .deliver_at_time_ms
            .and_then(|due_ms| u64::try_from(due_ms).ok()),
        entry: replacement.unwrap_or(entry),
        transaction,
    })
}

/// Whether the producer's role is one that brokers use among themselves.
fn is_broker(session: &Session, id: ProducerId) -> bool {
    session.producers.get(id).is_some_and(|producer| {
        session
            .authorize(Action::ForwardDeadLetters, Resource::Topic(&producer.topic))
            .is_ok()
    })
}

fn transaction(
    session: &Session,
    command: &SendCommand,
    metadata: &MetadataPeek<'_>,
) -> Result<Option<Box<TxnUse>>, BrokerError> {
    let named = TxnId::from_wire(command.txnid_most_bits, command.txnid_least_bits);
    let tagged = TxnId::from_wire(metadata.txnid_most_bits, metadata.txnid_least_bits);
    let Some(id) = named.or(tagged) else {
        return Ok(None);
    };
    let producer = session.producers.get(command.producer_id);
    let using = producer
        .map(|it| super::transactions::use_on(session, &it.topic, id, tagged.is_none()))
        .transpose()?;
    if tagged.is_some() && tagged != named {
        return Err(not_allowed(
            "SEND and its message name different transactions",
        ));
    }
    if metadata.marker_type.is_some() {
        return Err(not_allowed("A marker cannot be part of a transaction"));
    }
    Ok(using.map(Box::new))
}

fn forward(session: &mut Session, ctx: &mut Context<'_>, publish: Publish) {
    let bytes = publish.entry.len() as u64;
    let id = publish.producer_id;
    let is_non_persistent_full =
        session.producers.non_persistent_sends > session.settings.non_persistent_publishes_max;
    let Some(producer) = session.producers.get_mut(id) else {
        return;
    };
    let is_non_persistent = producer.topic.domain() == Domain::NonPersistent;
    if is_non_persistent && is_non_persistent_full {
        producer.unreported_drops += u64::from(publish.messages);
        // As in Pulsar, message id -1:-1 signals the drop.
        let receipt = Receipt {
            producer_id: id,
            sequence_id: publish.sequence_id,
            message_id: entry_id(Position::EARLIEST, producer.topic.partition()),
            highest_sequence_id: publish.highest_sequence_id,
        };
        return respond_in_order(session, ctx, id, BrokerCommand::Receipt(receipt));
    }
    let dropped = std::mem::take(&mut producer.unreported_drops);
    producer.sends.push_back(PendingSend::InFlight {
        bytes,
        is_chunk: publish.is_chunk,
    });
    let topic = producer.topic.clone();
    session.producers.non_persistent_sends += usize::from(is_non_persistent);
    session.backpressure.publishes.increase(1);
    session.backpressure.publish_bytes.increase(bytes);
    if dropped > 0 {
        let command = TopicCommand::PublishesDropped {
            producer_id: id,
            messages: dropped,
        };
        session.send_to_topic(ctx, &topic, command);
    }
    ctx.effects.push(SessionEffect::Command(ToTopic {
        topic,
        session: session.id,
        command: TopicCommand::Publish(publish),
    }));
}

fn reject(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    sequence_id: u64,
    error: BrokerError,
) {
    respond_in_order(session, ctx, id, error_response(id, sequence_id, error));
}

/// Queues a locally produced response after those of earlier SENDs. The Java client closes the
/// connection on an out-of-order response.
fn respond_in_order(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    response: BrokerCommand,
) {
    let Some(producer) = session.producers.get_mut(id) else {
        return;
    };
    if producer.is_detached {
        return session.counters.sends_dropped += 1;
    }
    if producer.sends.is_empty() {
        return session.send_command(ctx, response);
    }
    let response = Box::new(response);
    producer
        .sends
        .push_back(PendingSend::LocalResponse { response });
    session.backpressure.publishes.increase(1);
}

/// The topic has stored a producer's oldest SEND.
pub(crate) fn on_stored(
    session: &mut Session,
    ctx: &mut Context<'_>,
    producer_id: ProducerId,
    sequence_id: u64,
    highest_sequence_id: Option<u64>,
    position: Position,
) {
    on_completed(session, ctx, producer_id, |producer| {
        BrokerCommand::Receipt(Receipt {
            producer_id,
            sequence_id,
            message_id: entry_id(position, producer.topic.partition()),
            highest_sequence_id,
        })
    });
}

/// Sends the response for a producer's oldest SEND, then the local responses queued after it.
fn on_completed(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    response: impl FnOnce(&Producer) -> BrokerCommand,
) {
    let Some(producer) = take_oldest(session, id) else {
        return on_orphan_completed(session, id);
    };
    let response = response(producer);
    let mut due = Vec::new();
    while let Some(PendingSend::LocalResponse { .. }) = producer.sends.front() {
        if let Some(PendingSend::LocalResponse { response }) = producer.sends.pop_front() {
            due.push(*response);
        }
    }
    session.backpressure.publishes.decrease(due.len() as u64);
    session.send_command(ctx, response);
    for command in due {
        session.send_command(ctx, command);
    }
}

/// The topic has refused a producer's oldest SEND.
pub(crate) fn on_not_stored(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    sequence_id: u64,
    mut error: BrokerError,
) {
    let oldest = session
        .producers
        .get(id)
        .and_then(|producer| producer.sends.front());
    let is_chunk = matches!(oldest, Some(PendingSend::InFlight { is_chunk: true, .. }));
    // The rest of an abandoned message would be refused however often it came.
    if is_chunk && error.code == ErrorCode::NotAllowedError && session.peer.repeats_refused_sends()
    {
        error.code = ErrorCode::ChecksumError;
    }
    on_completed(session, ctx, id, |_| error_response(id, sequence_id, error));
}

/// The topic dropped a SEND because its producer was removed. Queued local responses are discarded
/// because they would be out of order; the client resends everything after CLOSE_PRODUCER.
pub(crate) fn on_dropped(session: &mut Session, id: ProducerId) {
    if session.producers.has_orphans(id) {
        return on_orphan_completed(session, id);
    }
    let Some(producer) = take_oldest(session, id) else {
        return on_orphan_completed(session, id);
    };
    producer.is_detached = true;
    let before = producer.sends.len();
    producer
        .sends
        .retain(|send| matches!(send, PendingSend::InFlight { .. }));
    let discarded = before - producer.sends.len();
    session.backpressure.publishes.decrease(discarded as u64);
}

/// Removes the producer's oldest in-flight SEND, and releases its backpressure.
fn take_oldest(session: &mut Session, id: ProducerId) -> Option<&mut Producer> {
    let (producer, bytes) = session.producers.complete_oldest(id)?;
    session.backpressure.publishes.decrease(1);
    session.backpressure.publish_bytes.decrease(bytes);
    Some(producer)
}

fn on_orphan_completed(session: &mut Session, id: ProducerId) {
    session.counters.events_dropped += 1;
    if let Some(bytes) = session.producers.complete_orphan(id) {
        session.backpressure.publishes.decrease(1);
        session.backpressure.publish_bytes.decrease(bytes);
    }
}

fn error_response(producer_id: ProducerId, sequence_id: u64, error: BrokerError) -> BrokerCommand {
    BrokerCommand::from(Cmd::SendError(CommandSendError {
        producer_id: Some(producer_id),
        sequence_id: Some(sequence_id),
        error: Some(error.code as i32),
        message: Some(error.message),
    }))
}

/// Converts a position to a wire message id. The partition is -1 for a non-partitioned topic.
pub(crate) fn entry_id(position: Position, partition: Option<u32>) -> EntryId {
    let (ledger_id, entry_id) = position.to_wire();
    let partition = partition.and_then(|index| i32::try_from(index).ok());
    EntryId {
        ledger_id,
        entry_id,
        partition: partition.unwrap_or(-1),
    }
}

fn not_allowed(text: impl Into<String>) -> BrokerError {
    BrokerError::new(ErrorCode::NotAllowedError, text)
}
