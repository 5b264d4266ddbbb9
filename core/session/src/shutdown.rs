//! Cleanup on disconnect, and graceful disconnect on broker shutdown.

use crate::commands::{close_consumer, close_producer};
use crate::error_responses;
use crate::interface::{CloseReason, SessionEffect};
use crate::session::{Context, Phase, Session};
use hulse_events::{BrokerError, ErrorCode, TopicCommand};
use std::collections::BTreeSet;

/// Ends the session and notifies each topic where it has a producer, consumer or pending liveness
/// probe.
pub(crate) fn detach_from_topics(session: &mut Session, ctx: &mut Context<'_>) {
    session.phase = Phase::Closed;
    let producers = session
        .producers
        .iter()
        .map(|(_, producer)| &producer.topic);
    let consumers = session
        .consumers
        .iter()
        .map(|(_, consumer)| &consumer.topic);
    let topics: BTreeSet<_> = producers
        .chain(consumers)
        .chain(&session.coordinators)
        .chain(session.probes.topics())
        .cloned()
        .collect();
    for topic in topics {
        session.send_to_topic(ctx, &topic, TopicCommand::SessionClosed);
    }
}

/// Closes all producers and consumers. The client is notified as each topic confirms.
pub(crate) fn begin_shutdown(session: &mut Session, ctx: &mut Context<'_>) {
    if session.phase == Phase::AwaitingConnect {
        let error = shutting_down_error();
        ctx.effects
            .push(SessionEffect::SendFrame(error_responses::handshake_error(
                error.code,
                &error.message,
            )));
        return session.close(ctx, CloseReason::Shutdown);
    }
    session.phase = Phase::ShuttingDown;
    let producers: Vec<_> = session.producers.iter().map(|(id, _)| id).collect();
    for id in producers {
        close_producer::disconnect(session, ctx, id, shutting_down_error());
    }
    let consumers: Vec<_> = session.consumers.iter().map(|(id, _)| id).collect();
    for id in consumers {
        close_consumer::disconnect(session, ctx, id, shutting_down_error());
    }
}

/// Closes the connection once no producers, consumers or pending requests remain.
pub(crate) fn close_if_drained(session: &mut Session, ctx: &mut Context<'_>) {
    if session.producers.is_empty() && session.consumers.is_empty() && session.pending.is_empty() {
        session.close(ctx, CloseReason::Shutdown);
    }
}

/// The retryable error for new clients during shutdown.
pub(crate) fn shutting_down_error() -> BrokerError {
    BrokerError::new(
        ErrorCode::ServiceNotReady,
        "The broker is shutting down, try again",
    )
}
