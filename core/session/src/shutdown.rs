//! Taking leave: of the topics when the connection ends, of the client when the broker does.

use crate::commands::{close_consumer, close_producer};
use crate::error_responses;
use crate::interface::{CloseReason, SessionEffect};
use crate::session::{Context, Phase, Session};
use hulse_events::{BrokerError, ErrorCode, TopicCommand};
use std::collections::BTreeSet;

/// Tells every topic that this session is in, and every one that asked for it, that it is gone. Ends the session.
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
        .chain(session.probes.topics())
        .cloned()
        .collect();
    for topic in topics {
        session.send_to_topic(ctx, &topic, TopicCommand::SessionClosed);
    }
}

/// Asks the topics to let everything go; the client is told to look elsewhere as they do (see the commands).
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
        close_producer::on_shutdown(session, ctx, id);
    }
    let consumers: Vec<_> = session.consumers.iter().map(|(id, _)| id).collect();
    for id in consumers {
        close_consumer::on_shutdown(session, ctx, id);
    }
}

/// Closes the connection when nobody waits for anything any more.
pub(crate) fn close_if_drained(session: &mut Session, ctx: &mut Context<'_>) {
    if session.producers.is_empty() && session.consumers.is_empty() && session.pending.is_empty() {
        session.close(ctx, CloseReason::Shutdown);
    }
}

/// What newcomers are told while the broker goes down: try again, elsewhere or later.
pub(crate) fn shutting_down_error() -> BrokerError {
    BrokerError::new(
        ErrorCode::ServiceNotReady,
        "The broker is shutting down, try again",
    )
}
