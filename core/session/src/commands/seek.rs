//! SEEK. Response: CLOSE_CONSUMER to each disconnected consumer and then SUCCESS, or ERROR.

use super::subscribe::ack_set;
use super::{authorized_consumer, non_negative};
use crate::authorization::Action;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode, SeekTarget, TopicCommand};
use hulse_model::Position;
use hulse_pulsar_wire::proto::CommandSeek;

/// The message id takes precedence over the publish time, as in Pulsar.
pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: &CommandSeek) {
    let (consumer_id, request_id) = (command.consumer_id(), command.request_id());
    let by_id = command.message_id.as_ref().map(|id| {
        let position = Position::from_wire(id.ledger_id(), id.entry_id());
        SeekTarget::Id(position, ack_set(id))
    });
    let by_time = |time| SeekTarget::Time(non_negative(time).unwrap_or(0));
    let Some(target) = by_id.or(command.message_publish_time.map(by_time)) else {
        let text = "Message id and message publish time were not present";
        let error = BrokerError::new(ErrorCode::MetadataError, text);
        return session.send_error(ctx, request_id, error);
    };
    let topic = match authorized_consumer(session, Action::Seek, consumer_id) {
        Ok(consumer) => consumer.topic.clone(),
        Err(error) => return session.send_error(ctx, request_id, error),
    };
    let op_id = session.add_pending(PendingRequest::Seek {
        request_id,
        closed: None,
    });
    if let Some(consumer) = session.consumers.get_mut(consumer_id) {
        consumer.seek = Some(op_id);
    }
    let topic_command = TopicCommand::Seek {
        request_id: op_id,
        consumer_id,
        target,
    };
    session.send_to_topic(ctx, &topic, topic_command);
}

pub(crate) fn on_done(session: &mut Session, ctx: &mut Context<'_>, op_id: u64) {
    if let Some(PendingRequest::Seek { request_id, closed }) = session.take_pending(op_id) {
        super::close_consumer::send_deferred(session, ctx, closed);
        session.send_success(ctx, request_id);
    }
}
