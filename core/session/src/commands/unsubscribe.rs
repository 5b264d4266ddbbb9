//! UNSUBSCRIBE. Response: SUCCESS once the deletion is durable, or ERROR. No CLOSE_CONSUMER is
//! sent.

use super::authorized_consumer;
use crate::authorization::Action;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::TopicCommand;
use hulse_pulsar_wire::proto::CommandUnsubscribe;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: &CommandUnsubscribe) {
    let (consumer_id, request_id) = (command.consumer_id(), command.request_id());
    let (topic, incarnation) = match authorized_consumer(session, Action::Unsubscribe, consumer_id)
    {
        Ok(consumer) => (consumer.topic.clone(), consumer.incarnation),
        Err(error) => return session.send_error(ctx, request_id, error),
    };
    let op_id = session.add_pending(PendingRequest::Unsubscribe {
        request_id,
        consumer_id,
        incarnation,
    });
    let topic_command = TopicCommand::Unsubscribe {
        request_id: op_id,
        consumer_id,
        force: command.force(),
    };
    session.send_to_topic(ctx, &topic, topic_command);
}

/// The subscription was deleted; removes its consumer.
pub(crate) fn on_done(session: &mut Session, ctx: &mut Context<'_>, op_id: u64) {
    let Some(PendingRequest::Unsubscribe {
        request_id,
        consumer_id,
        incarnation,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    // A closing consumer is removed when its CLOSE_CONSUMER completes.
    if session
        .consumers
        .ready(consumer_id)
        .is_some_and(|consumer| consumer.incarnation == incarnation)
    {
        session.consumers.remove(consumer_id);
    }
    session.send_success(ctx, request_id);
}
