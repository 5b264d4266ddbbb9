//! CLOSE_PRODUCER, from either side. Answer to the client's: SUCCESS, also for what is not there.

use crate::authorization::{Action, Resource};
use crate::error_responses::{self, NO_REQUEST};
use crate::handles::HandleState;
use crate::interface::CloseReason;
use crate::listeners::ServiceAddress;
use crate::pending::{CloseNotification, PendingRequest};
use crate::session::{Context, Session};
use crate::shutdown;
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

/// Tells the client that its PRODUCER came to nothing, unless it was told already that it has to wait.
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

/// The topic let it go; all its SENDs are answered.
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

/// The topic threw it out. `assigned`: where the client finds it without looking it up.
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
        // Crossed the client's own CLOSE, whose answer is on its way; or meant an earlier one of that id.
        Some(HandleState::Closing(_) | HandleState::Pending(_)) | None => {
            session.counters.events_dropped += 1
        }
    }
}

/// The broker goes down: the client is told when its SENDs are answered.
pub(crate) fn on_shutdown(session: &mut Session, ctx: &mut Context<'_>, id: ProducerId) {
    match session.producers.get(id).map(|producer| producer.state) {
        Some(HandleState::Ready) => request_close(session, ctx, id, CloseNotification::Close),
        Some(HandleState::Pending(op_id)) => {
            cancel(session, ctx, op_id, shutdown::shutting_down_error());
            request_close(session, ctx, id, CloseNotification::Nothing);
        }
        Some(HandleState::Closing(_)) | None => {}
    }
}

/// A SEND was damaged on its way, and the client sends it again. What came behind it must not be stored before: the
/// repetition would then be taken for one of an entry that is stored. So this producer takes nothing more, and begins anew with
/// the first message that has no receipt.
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
