//! ACK. Response: ACK_RESPONSE, only if the client sent a request id.

use super::subscribe::ack_set;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::interface::SessionEffect;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::transactions::{BatchSize, TxnAck, TxnId, TxnUse};
use hulse_events::{AckId, AckKind, BrokerError, ErrorCode, TopicCommand};
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::IN_ORDER_ACK_PROPERTY;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandAck, CommandAckResponse, command_ack};
use hulse_warnings::Code;

/// `Expectation:` pulsar-flex requests an ACK_RESPONSE for every ACK and waits ten seconds for it.
/// Pulsar sends none for an unknown consumer; Hulse sends an error.
pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, mut command: CommandAck) {
    let (consumer_id, request_id) = (command.consumer_id(), command.request_id);
    let (topic, transaction) = match validate(session, &command) {
        Ok(valid) => valid,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::Ack(command), error);
            return session.reject(ctx, response);
        }
    };
    if command.validation_error.is_some() {
        session.counters.acks_with_validation_error += 1;
        warn_of_discard(session, ctx, &command);
    }
    if command.validation_error == Some(command_ack::ValidationError::ChecksumMismatch as i32) {
        // What is left of the command acknowledges nothing, and only gets its response.
        let dropped = command.message_id.drain(..);
        let positions = dropped
            .map(|id| Position::from_wire(id.ledger_id(), id.entry_id()))
            .collect();
        session.send_to_topic(
            ctx,
            &topic,
            TopicCommand::ChecksumMismatch {
                consumer_id,
                positions,
            },
        );
        if request_id.is_none() {
            return;
        }
    }
    let kind = match command.ack_type() {
        command_ack::AckType::Individual => AckKind::Individual,
        command_ack::AckType::Cumulative => AckKind::Cumulative,
    };
    let ids = command.message_id.iter().map(|id| AckId {
        position: Position::from_wire(id.ledger_id(), id.entry_id()),
        remaining: ack_set(id),
    });

    let request_id = request_id.map(|request_id| {
        session.add_pending(PendingRequest::Ack {
            request_id,
            consumer_id,
        })
    });
    let ack = match transaction.zip(request_id) {
        None => TopicCommand::Ack {
            consumer_id,
            request_id,
            kind,
            ids: ids.collect(),
        },
        Some((transaction, request_id)) => TopicCommand::TransactionalAck(Box::new(TxnAck {
            request_id,
            consumer_id,
            transaction,
            kind,
            is_in_order: (command.properties.iter()).any(|it| it.key() == IN_ORDER_ACK_PROPERTY),
            is_overtaken: false,
            ids: ids.zip(command.message_id.iter().map(batch_size)).collect(),
        })),
    };
    session.send_to_topic(ctx, &topic, ack);
}

fn warn_of_discard(session: &Session, ctx: &mut Context<'_>, command: &CommandAck) {
    let reason = command.validation_error();
    // The topic sends such an entry again.
    if reason == command_ack::ValidationError::ChecksumMismatch {
        return;
    }
    let consumer = session.consumers.ready(command.consumer_id());
    if let (Some(consumer), Some(id)) = (consumer, command.message_id.first()) {
        let position = Position::from_wire(id.ledger_id(), id.entry_id());
        let warning = (session.peer.warning(Code::DiscardedMessage))
            .subscription(&consumer.subscription)
            .detail(format!("{} in message {position}", reason.as_str_name()));
        let effect = SessionEffect::Warn(consumer.topic.clone(), Box::new(warning));
        ctx.effects.push(effect);
    }
}

fn batch_size(id: &hulse_pulsar_wire::proto::MessageIdData) -> BatchSize {
    match id.batch_size {
        Some(size @ 1..) => BatchSize::Exact(size.unsigned_abs()),
        _ => BatchSize::AtMost(u32::try_from(id.ack_set.len() * 64).unwrap_or(u32::MAX)),
    }
}

/// Runs the checks that need no topic state and returns the topic name.
fn validate(
    session: &Session,
    command: &CommandAck,
) -> Result<(TopicName, Option<TxnUse>), BrokerError> {
    let Some(consumer) = session.consumers.ready(command.consumer_id()) else {
        let text = format!(
            "Consumer {} is not open on this connection",
            command.consumer_id()
        );
        return Err(BrokerError::new(ErrorCode::ConsumerNotFound, text));
    };
    session.authorize(
        Action::Acknowledge,
        Resource::Subscription(&consumer.topic, &consumer.subscription),
    )?;
    // As in Pulsar, half an id is none.
    let id =
        command
            .txnid_most_bits
            .zip(command.txnid_least_bits)
            .map(|(coordinator, sequence)| TxnId {
                coordinator,
                sequence,
            });
    let transaction = id
        .map(|id| super::transactions::use_on(session, &consumer.topic, id, false))
        .transpose()?;
    if id.is_some() && command.request_id.is_none() {
        let text = "An ack in a transaction must have a request id";
        return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
    }
    if command.ack_type() == command_ack::AckType::Cumulative && command.message_id.len() != 1 {
        let text = format!(
            "A cumulative ack must have exactly one message id, got {}",
            command.message_id.len()
        );
        return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
    }
    Ok((consumer.topic.clone(), transaction))
}

pub(crate) fn on_done(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    failure: Option<BrokerError>,
) {
    let Some(PendingRequest::Ack {
        request_id,
        consumer_id,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    let (error, message) = failure
        .map(|failure| (failure.code as i32, failure.message))
        .unzip();
    let response = CommandAckResponse {
        consumer_id: Some(consumer_id),
        error,
        message,
        request_id: Some(request_id),
        ..Default::default()
    };
    session.send(ctx, Cmd::AckResponse(response));
}
