//! CLOSE_PRODUCER in both directions. The client's gets SUCCESS, even for an unknown producer.

use crate::authorization::{Action, Resource};
use crate::error_responses::{self, NO_REQUEST};
use crate::handles::HandleState;
use crate::interface::CloseReason;
use crate::listeners::ServiceAddress;
use crate::pending::{CloseNotification, PendingRequest};
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode, TopicCommand};
use hulse_model::ProducerId;
use hulse_pulsar_wire::proto::CommandCloseProducer;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::sync::Arc;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: CommandCloseProducer) {
    let (id, request_id) = (command.producer_id(), command.request_id());
    let found = session
        .producers
        .get(id)
        .map(|producer| (producer.topic.clone(), producer.state));
    let resource = found
        .as_ref()
        .map_or(Resource::Broker, |(topic, _)| Resource::Topic(topic));
    if let Err(error) = session.authorize(Action::CloseProducer, resource) {
        let response = error_responses::for_command(&Cmd::CloseProducer(command), error);
        return session.reject(ctx, response);
    }
    match found.map(|(_, state)| state) {
        None => session.send_success(ctx, request_id),
        Some(HandleState::Ready | HandleState::Closing(_)) => {
            request_close(session, ctx, id, CloseNotification::Success(request_id))
        }
        Some(HandleState::Pending(op_id)) => {
            let text = "The producer was closed before it was ready";
            cancel(
                session,
                ctx,
                op_id,
                BrokerError::new(ErrorCode::ServiceNotReady, text),
            );
            request_close(session, ctx, id, CloseNotification::Nothing);
            session.send_success(ctx, request_id);
        }
    }
}

/// Fails the pending PRODUCER, unless the client was already told that it is queued.
fn cancel(session: &mut Session, ctx: &mut Context<'_>, op_id: u64, error: BrokerError) {
    if let Some(PendingRequest::Producer {
        request_id,
        is_queued: false,
        ..
    }) = session.take_pending(op_id)
    {
        session.send_error(ctx, request_id, error);
    }
}

fn request_close(
    session: &mut Session,
    ctx: &mut Context<'_>,
    producer_id: ProducerId,
    notification: CloseNotification,
) {
    let op_id = session.add_pending(PendingRequest::CloseProducer {
        producer_id,
        notification,
    });
    let Some(producer) = session.producers.get_mut(producer_id) else {
        return;
    };
    if !matches!(producer.state, HandleState::Closing(_)) {
        producer.state = HandleState::Closing(op_id);
    }
    let topic = producer.topic.clone();
    session.send_to_topic(
        ctx,
        &topic,
        TopicCommand::CloseProducer {
            request_id: op_id,
            producer_id,
        },
    );
}

/// The topic confirmed the close. All the producer's SENDs have completed.
pub(crate) fn on_closed(session: &mut Session, ctx: &mut Context<'_>, op_id: u64) {
    let Some(PendingRequest::CloseProducer {
        producer_id,
        notification,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    if session
        .producers
        .get(producer_id)
        .is_some_and(|producer| producer.state == HandleState::Closing(op_id))
    {
        session.remove_producer(producer_id);
    }
    match notification {
        CloseNotification::Success(request_id) => session.send_success(ctx, request_id),
        CloseNotification::Nothing => {}
        CloseNotification::Close => send_close(session, ctx, producer_id, None),
    }
}

/// `assigned` is the address at which the client can reconnect without a lookup.
pub(crate) fn on_closed_by_topic(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    assigned: Option<Arc<ServiceAddress>>,
) {
    match session.producers.get(id).map(|producer| producer.state) {
        Some(HandleState::Ready) => {
            session.remove_producer(id);
            if session.peer.supports_close_producer() {
                send_close(session, ctx, id, assigned);
            } else {
                session.close(ctx, CloseReason::CloseUnsupported("a producer"));
            }
        }
        // The event raced with the client's own CLOSE_PRODUCER, or refers to an earlier producer
        // with this id.
        Some(HandleState::Closing(_) | HandleState::Pending(_)) | None => {
            session.counters.events_dropped += 1
        }
    }
}

/// Closes the producer and notifies the client once its SENDs have completed.
/// A pending request fails with `error`.
pub(crate) fn disconnect(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    error: BrokerError,
) {
    match session.producers.get(id).map(|producer| producer.state) {
        Some(HandleState::Ready) => request_close(session, ctx, id, CloseNotification::Close),
        Some(HandleState::Pending(op_id)) => {
            cancel(session, ctx, op_id, error);
            request_close(session, ctx, id, CloseNotification::Nothing);
        }
        Some(HandleState::Closing(_)) | None => {}
    }
}

/// The client resends a SEND that was corrupted in transit. If later SENDs were stored first, the
/// resend would be treated as a duplicate. So the producer is closed, and restarts from its first
/// message without a receipt.
pub(crate) fn on_checksum_error(session: &mut Session, ctx: &mut Context<'_>, id: ProducerId) {
    if session.peer.supports_close_producer() {
        request_close(session, ctx, id, CloseNotification::Close);
    } else {
        session.close(ctx, CloseReason::CloseUnsupported("a producer"));
    }
}

fn send_close(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: ProducerId,
    assigned: Option<Arc<ServiceAddress>>,
) {
    let grace_until = ctx.now.instant.after(session.settings.keepalive_interval);
    session.producers.closed_by_topic(id, grace_until);
    if session.peer.supports_close_producer() {
        let close = CommandCloseProducer {
            producer_id: Some(id),
            request_id: Some(NO_REQUEST),
            assigned_broker_service_url: assigned.as_ref().and_then(|found| found.url.clone()),
            assigned_broker_service_url_tls: assigned.and_then(|found| found.url_tls.clone()),
        };
        session.send(ctx, Cmd::CloseProducer(close));
    }
}
