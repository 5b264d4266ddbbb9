//! CLOSE_CONSUMER in both directions. The client's gets SUCCESS, even for an unknown consumer.

use crate::authorization::{Action, Resource};
use crate::error_responses::{self, NO_REQUEST};
use crate::handles::HandleState;
use crate::interface::CloseReason;
use crate::listeners::ServiceAddress;
use crate::pending::{CloseNotification, PendingRequest};
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode, TopicCommand};
use hulse_model::ConsumerId;
use hulse_pulsar_wire::proto::CommandCloseConsumer;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::sync::Arc;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: CommandCloseConsumer) {
    let (id, request_id) = (command.consumer_id(), command.request_id());
    let found = session.consumers.get(id);
    let resource = found.map_or(Resource::Broker, |found| {
        Resource::Subscription(&found.topic, &found.subscription)
    });
    let allowed = session.authorize(Action::CloseConsumer, resource);
    let state = found.map(|consumer| consumer.state);
    if let Err(error) = allowed {
        let response = error_responses::for_command(&Cmd::CloseConsumer(command), error);
        return session.reject(ctx, response);
    }
    match state {
        None => session.send_success(ctx, request_id),
        Some(HandleState::Ready | HandleState::Closing(_)) => {
            request_close(session, ctx, id, CloseNotification::Success(request_id))
        }
        Some(HandleState::Pending(op_id)) => {
            let text = "The consumer was closed before it was subscribed";
            cancel(
                session,
                ctx,
                op_id,
                BrokerError::new(ErrorCode::ServiceNotReady, text),
            );
            close_silently(session, ctx, id);
            session.send_success(ctx, request_id);
        }
    }
}

/// Fails the pending SUBSCRIBE.
fn cancel(session: &mut Session, ctx: &mut Context<'_>, op_id: u64, error: BrokerError) {
    if let Some(PendingRequest::Consumer { request_id, .. }) = session.take_pending(op_id) {
        session.send_error(ctx, request_id, error);
    }
}

/// Removes the consumer from its topic, and tells the client nothing.
pub(super) fn close_silently(session: &mut Session, ctx: &mut Context<'_>, id: ConsumerId) {
    request_close(session, ctx, id, CloseNotification::Nothing);
}

fn request_close(
    session: &mut Session,
    ctx: &mut Context<'_>,
    consumer_id: ConsumerId,
    notification: CloseNotification,
) {
    let is_by_broker = matches!(notification, CloseNotification::Close);
    let op_id = session.add_pending(PendingRequest::CloseConsumer {
        consumer_id,
        notification,
    });
    let Some(consumer) = session.consumers.get_mut(consumer_id) else {
        return;
    };
    if !matches!(consumer.state, HandleState::Closing(_)) {
        consumer.state = HandleState::Closing(op_id);
    }
    let topic = consumer.topic.clone();
    session.send_to_topic(
        ctx,
        &topic,
        TopicCommand::CloseConsumer {
            request_id: op_id,
            consumer_id,
            is_by_broker,
        },
    );
}

/// The topic confirmed the close.
pub(crate) fn on_closed(session: &mut Session, ctx: &mut Context<'_>, op_id: u64) {
    let Some(PendingRequest::CloseConsumer {
        consumer_id,
        notification,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    if matches!(notification, CloseNotification::Close) {
        note_if_early(session, consumer_id);
    }
    if session
        .consumers
        .get(consumer_id)
        .is_some_and(|consumer| consumer.state == HandleState::Closing(op_id))
    {
        session.consumers.remove(consumer_id);
    }
    match notification {
        CloseNotification::Success(request_id) => session.send_success(ctx, request_id),
        CloseNotification::Nothing => {}
        CloseNotification::Close if session.peer.supports_close_consumer() => {
            send_close(session, ctx, consumer_id, None)
        }
        CloseNotification::Close => {}
    }
}

/// `assigned` is the address at which the client can reconnect without a lookup.
pub(crate) fn on_closed_by_topic(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ConsumerId,
    assigned: Option<Arc<ServiceAddress>>,
) {
    match session.consumers.get(id).map(|consumer| consumer.state) {
        Some(HandleState::Ready) => {
            let seek = session.consumers.get(id).and_then(|it| it.seek);
            let seek = seek.filter(|_| !session.peer.may_resubscribe_during_seek());
            // A consumer that has asked for a seek is registered, and its close may have to wait.
            if seek.is_none() {
                note_if_early(session, id);
            }
            session.consumers.remove(id);
            if session.peer.supports_close_consumer() {
                match seek.and_then(|it| session.pending.get_mut(it)) {
                    Some(PendingRequest::Seek { closed, .. }) => *closed = Some(id),
                    _ => send_close(session, ctx, id, assigned),
                }
            } else {
                session.close(ctx, CloseReason::CloseUnsupported("a consumer"));
            }
        }
        // The event raced with the client's own CLOSE_CONSUMER, or refers to an earlier consumer
        // with this id.
        Some(HandleState::Closing(_) | HandleState::Pending(_)) | None => {
            session.counters.events_dropped += 1
        }
    }
}

/// Closes the consumer and notifies the client once the topic has removed it.
/// A pending request fails with `error`.
pub(crate) fn disconnect(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ConsumerId,
    error: BrokerError,
) {
    match session.consumers.get(id).map(|consumer| consumer.state) {
        Some(HandleState::Ready) => request_close(session, ctx, id, CloseNotification::Close),
        Some(HandleState::Pending(op_id)) => {
            if let Some(PendingRequest::Consumer { request_id, .. }) = session.take_pending(op_id) {
                super::subscribe::refuse(session, ctx, id, request_id, error);
            }
            close_silently(session, ctx, id);
        }
        Some(HandleState::Closing(_)) | None => {}
    }
}

/// Call before a consumer is removed whose client will be told so.
fn note_if_early(session: &mut Session, id: ConsumerId) {
    let consumer = session.consumers.get(id);
    if session.peer.drops_early_commands() && consumer.is_some_and(|it| !it.has_sent_flow) {
        session.consumers.note_early_close(id);
    }
}

/// Handles a FLOW without a consumer, which shows that the client may have missed its close.
pub(crate) fn repeat_if_early(session: &mut Session, ctx: &mut Context<'_>, id: ConsumerId) {
    if session.consumers.take_early_close(id) {
        send_close(session, ctx, id, None);
    }
}

/// Sends the CLOSE_CONSUMER that waited for a seek, unless the client has used the id again.
pub(crate) fn send_deferred(session: &mut Session, ctx: &mut Context<'_>, id: Option<ConsumerId>) {
    if let Some(id) = id.filter(|id| session.consumers.get(*id).is_none()) {
        send_close(session, ctx, id, None);
    }
}

pub(super) fn send_close(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ConsumerId,
    assigned: Option<Arc<ServiceAddress>>,
) {
    let close = CommandCloseConsumer {
        consumer_id: Some(id),
        request_id: Some(NO_REQUEST),
        assigned_broker_service_url: assigned.as_ref().and_then(|found| found.url.clone()),
        assigned_broker_service_url_tls: assigned.and_then(|found| found.url_tls.clone()),
    };
    session.send(ctx, Cmd::CloseConsumer(close));
}
