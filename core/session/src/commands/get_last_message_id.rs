//! GET_LAST_MESSAGE_ID. Response: GET_LAST_MESSAGE_ID_RESPONSE with the last deliverable message,
//! or ERROR.

use super::authorized_consumer;
use super::send::entry_id;
use crate::authorization::Action;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::TopicCommand;
use hulse_model::Position;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandGetLastMessageId, CommandGetLastMessageIdResponse, MessageIdData,
};

/// The topic's response.
pub(crate) struct LastMessage {
    pub position: Position,
    pub batch_index: Option<u32>,
    pub mark_delete: Position,
}

pub(crate) fn handle(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: &CommandGetLastMessageId,
) {
    let (consumer_id, request_id) = (command.consumer_id(), command.request_id());
    let topic = match authorized_consumer(session, Action::ReadLastMessageId, consumer_id) {
        Ok(consumer) => consumer.topic.clone(),
        Err(error) => return session.send_error(ctx, request_id, error),
    };
    let op_id = session.add_pending(PendingRequest::LastMessageId {
        request_id,
        partition: topic.partition(),
    });
    let topic_command = TopicCommand::GetLastMessageId {
        request_id: op_id,
        consumer_id,
    };
    session.send_to_topic(ctx, &topic, topic_command);
}

pub(crate) fn on_found(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    last: LastMessage,
) {
    let Some(PendingRequest::LastMessageId {
        request_id,
        partition,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    let batch_index = last
        .batch_index
        .and_then(|index| i32::try_from(index).ok())
        .unwrap_or(-1);
    // `Expectation:` a reader at "latest" compares the mark-delete position with the last message
    // id to see whether messages are available. Without it, the reader reads nothing.
    let mark_delete = (last.mark_delete.ledger >= 0).then(|| {
        let (ledger, entry) = last.mark_delete.to_wire();
        MessageIdData {
            ledger_id: Some(ledger),
            entry_id: Some(entry),
            ..Default::default()
        }
    });
    let response = CommandGetLastMessageIdResponse {
        last_message_id: Some(MessageIdData {
            batch_index: Some(batch_index),
            ..entry_id(last.position, partition).into()
        }),
        request_id: Some(request_id),
        consumer_mark_delete_position: mark_delete,
    };
    session.send(ctx, Cmd::GetLastMessageIdResponse(response));
}
