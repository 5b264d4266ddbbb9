//! SEND: an entry to publish. Answer: SEND_RECEIPT or SEND_ERROR, in the order of a producer's SENDs.

use super::close_producer;
use crate::authorization::{Action, Resource};
use crate::handles::{HandleState, PendingSend, Producer};
use crate::interface::CloseReason;
use crate::session::{Context, Session};
use bytes::Bytes;
use hulse_events::{BrokerError, ErrorCode, Publish, TopicCommand};
use hulse_model::{Domain, Position, ProducerId};
use hulse_pulsar_wire::entry::{EntryHeaders, add_checksum};
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, CommandSendError, CommandSendReceipt, MessageIdData};

/// What the command of a MESSAGE takes at most, but for the ack set of a batch. Frames of either direction have the same
/// limit, and this command is longer than SEND: without a reserve there would be entries that can be sent and never
/// delivered.
///
/// `Expectation:` the limit is the frame's, not `max_message_size`. C++ (so Python and Node) cuts chunks such that the
/// checksum and the metadata's length exceed the latter by a few bytes; Java holds only the payload against it. Pulsar
/// checks entries against nothing but the frame, too, unless a topic has a smaller limit of its own.
const MESSAGE_HEADER_BYTES_MAX: u32 = 1024;

/// What 64 messages of a batch that is delivered in part take in the ack set of MESSAGE: a word, and what says how long it is.
const ACK_WORD_BYTES_MAX: usize = 11;

/// What a message in a batch takes at least: the length of its metadata, and that metadata's one required field.
const BATCHED_MESSAGE_BYTES_MIN: u32 = 6;

pub(crate) fn handle(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: CommandSend,
    entry: Bytes,
) {
    let id = command.producer_id();
    match session.producers.get(id).map(|producer| producer.state) {
        Some(HandleState::Ready) => {}
        Some(HandleState::Closing(_)) => return session.counters.sends_dropped += 1,
        // On its way before the client knew; it may be on its way back already.
        None | Some(HandleState::Pending(_))
            if session.producers.is_recently_closed(id, ctx.now.instant) =>
        {
            return session.counters.sends_dropped += 1;
        }
        None | Some(HandleState::Pending(_)) => {
            return session.close(ctx, CloseReason::UnknownProducer(id));
        }
    }
    match validate(session, &command).and_then(|()| publish(session, &command, &entry)) {
        Ok(publish) => forward(session, ctx, publish),
        Err(error) => {
            let sequence_id = command.sequence_id().max(command.highest_sequence_id());
            let is_corrupt = error.code == ErrorCode::ChecksumError;
            reject(session, ctx, id, sequence_id, error);
            if is_corrupt {
                close_producer::on_checksum_error(session, ctx, id);
            }
        }
    }
}

fn validate(session: &Session, command: &CommandSend) -> Result<(), BrokerError> {
    let Some(producer) = session.producers.get(command.producer_id()) else {
        return Ok(());
    };
    session.authorize(Action::Send, Resource::Topic(&producer.topic))?;
    if command.txnid_least_bits.is_some() || command.txnid_most_bits.is_some() {
        return Err(not_allowed(
            "Transactions are not served by this broker yet",
        ));
    }
    if command.message_id.is_some() {
        return Err(not_allowed(format!(
            "{} is no shadow topic: SEND must not carry a message id",
            producer.topic
        )));
    }
    Ok(())
}

/// The entry as it is stored: with its checksum, verified or added, and metadata that every consumer can read.
fn publish(
    session: &Session,
    command: &CommandSend,
    entry: &Bytes,
) -> Result<Publish, BrokerError> {
    let max = session.settings.max_message_size;
    let limit = max_frame_size(max).saturating_sub(MESSAGE_HEADER_BYTES_MAX) as usize;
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
    let headers = EntryHeaders::parse(entry).map_err(|error| unreadable(&error))?;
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
    if metadata.txnid_least_bits.is_some() || metadata.txnid_most_bits.is_some() {
        return Err(not_allowed(
            "Transactions are not served by this broker yet",
        ));
    }
    let messages = metadata.message_count();
    if messages > max / BATCHED_MESSAGE_BYTES_MIN {
        let limit = max / BATCHED_MESSAGE_BYTES_MIN;
        return Err(not_allowed(format!(
            "Batch says it has {messages} messages, more than the {limit} that fit"
        )));
    }
    let words = (messages > 1).then(|| messages.div_ceil(64) as usize);
    let limit = limit.saturating_sub(words.unwrap_or(0) * ACK_WORD_BYTES_MAX);
    if entry.len() > limit {
        return Err(too_large(limit));
    }
    Ok(Publish {
        producer_id: command.producer_id(),
        sequence_id: command.sequence_id(),
        highest_sequence_id: command
            .highest_sequence_id
            .filter(|highest| *highest >= command.sequence_id()),
        messages,
        deliver_at_ms: metadata
            .deliver_at_time_ms
            .and_then(|due_ms| u64::try_from(due_ms).ok()),
        entry: add_checksum(entry).map_err(|error| unreadable(&error))?,
    })
}

fn forward(session: &mut Session, ctx: &mut Context<'_>, publish: Publish) {
    let bytes = publish.entry.len() as u64;
    let id = publish.producer_id;
    if let Some(response) = non_persistent_drop_receipt(session, &publish) {
        if let Some(producer) = session.producers.get_mut(id) {
            producer.unreported_drops += u64::from(publish.messages);
        }
        return respond_in_order(session, ctx, id, response);
    }
    let Some(producer) = session.producers.get_mut(id) else {
        return;
    };
    let dropped = std::mem::take(&mut producer.unreported_drops);
    producer.sends.push_back(PendingSend::InFlight { bytes });
    let topic = producer.topic.clone();
    session.producers.non_persistent_sends += usize::from(topic.domain() == Domain::NonPersistent);
    session.backpressure.publishes.increase(1);
    session.backpressure.publish_bytes.increase(bytes);
    if dropped > 0 {
        let command = TopicCommand::PublishesDropped {
            producer_id: id,
            messages: dropped,
        };
        session.send_to_topic(ctx, &topic, command);
    }
    session.send_to_topic(ctx, &topic, TopicCommand::Publish(publish));
}

/// The receipt of a message that is dropped because too many of non-persistent topics are under way already; it names
/// no place (-1:-1), as Pulsar's does, which is how a client can tell.
fn non_persistent_drop_receipt(session: &Session, publish: &Publish) -> Option<Cmd> {
    let id = publish.producer_id;
    let producer = session.producers.get(id)?;
    let drops = producer.topic.domain() == Domain::NonPersistent
        && session.producers.non_persistent_sends > session.settings.non_persistent_publishes_max;
    drops.then(|| {
        let (sequence_id, highest) = (publish.sequence_id, publish.highest_sequence_id);
        receipt(session, id, sequence_id, highest, Position::EARLIEST)
    })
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

/// Java closes the connection over an answer that overtook another, so one that is given here waits for those before.
fn respond_in_order(session: &mut Session, ctx: &mut Context<'_>, id: ProducerId, response: Cmd) {
    let Some(producer) = session.producers.get_mut(id) else {
        return;
    };
    if producer.is_detached {
        return session.counters.sends_dropped += 1;
    }
    if producer.sends.is_empty() {
        return session.send(ctx, response);
    }
    let response = Box::new(response);
    producer
        .sends
        .push_back(PendingSend::LocalResponse { response });
    session.backpressure.publishes.increase(1);
}

/// A topic answered the oldest SEND it had of a producer; the refusals behind it are due.
pub(crate) fn on_completed(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    response: Cmd,
) {
    let Some(producer) = take_oldest(session, id) else {
        return on_orphan_completed(session, id);
    };
    let mut due = vec![response];
    while let Some(PendingSend::LocalResponse { .. }) = producer.sends.front() {
        if let Some(PendingSend::LocalResponse { response }) = producer.sends.pop_front() {
            due.push(*response);
        }
    }
    session
        .backpressure
        .publishes
        .decrease(due.len() as u64 - 1);
    for command in due {
        session.send(ctx, command);
    }
}

/// A topic will neither store nor refuse a SEND, because its producer is gone from there. Nor is the client told of
/// refusals any more: they would overtake, and it sends all of it again when it hears that the producer is closed.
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

/// Takes the oldest SEND off a producer's list, if its topic had it. No refusal is ever the oldest.
fn take_oldest(session: &mut Session, id: ProducerId) -> Option<&mut Producer> {
    let producer = session.producers.get_mut(id)?;
    let Some(&PendingSend::InFlight { bytes }) = producer.sends.front() else {
        return None;
    };
    producer.sends.pop_front();
    let is_non_persistent = producer.topic.domain() == Domain::NonPersistent;
    session.producers.non_persistent_sends -= usize::from(is_non_persistent);
    session.backpressure.publishes.decrease(1);
    session.backpressure.publish_bytes.decrease(bytes);
    session.producers.get_mut(id)
}

fn on_orphan_completed(session: &mut Session, id: ProducerId) {
    session.counters.events_dropped += 1;
    if let Some(bytes) = session.producers.complete_orphan(id) {
        session.backpressure.publishes.decrease(1);
        session.backpressure.publish_bytes.decrease(bytes);
    }
}

pub(crate) fn receipt(
    session: &Session,
    producer_id: ProducerId,
    sequence_id: u64,
    highest_sequence_id: Option<u64>,
    position: Position,
) -> Cmd {
    let partition = session
        .producers
        .get(producer_id)
        .and_then(|producer| producer.topic.partition());
    Cmd::SendReceipt(CommandSendReceipt {
        producer_id: Some(producer_id),
        sequence_id: Some(sequence_id),
        message_id: Some(message_id(position, partition)),
        highest_sequence_id,
    })
}

pub(crate) fn error_response(producer_id: ProducerId, sequence_id: u64, error: BrokerError) -> Cmd {
    Cmd::SendError(CommandSendError {
        producer_id: Some(producer_id),
        sequence_id: Some(sequence_id),
        error: Some(error.code as i32),
        message: Some(error.message),
    })
}

/// An entry's place as the wire has it; partition -1 where there is none.
pub(crate) fn message_id(position: Position, partition: Option<u32>) -> MessageIdData {
    let (ledger, entry) = position.to_wire();
    MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
        partition: Some(
            partition
                .and_then(|index| i32::try_from(index).ok())
                .unwrap_or(-1),
        ),
        ..Default::default()
    }
}

fn not_allowed(text: impl Into<String>) -> BrokerError {
    BrokerError::new(ErrorCode::NotAllowedError, text)
}
