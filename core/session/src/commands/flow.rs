//! FLOW: grants permits to a consumer. No response, except a CLOSE_CONSUMER that the client has missed.

use super::close_consumer;
use crate::authorization::{Action, Resource};
use crate::session::{Context, Session};
use hulse_events::TopicCommand;
use hulse_pulsar_wire::proto::CommandFlow;

/// Ignored for unknown consumers, as in Pulsar, since the consumer may just have been closed. Zero
/// permits (on which Pulsar closes the whole connection) and values that Java reads as negative are
/// also ignored: they grant nothing and are harmless.
pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: &CommandFlow) {
    let (consumer_id, permits) = (command.consumer_id(), command.message_permits());
    session.consumers.note_flow(consumer_id);
    let Some(consumer) = session.consumers.ready(consumer_id) else {
        close_consumer::repeat_if_early(session, ctx, consumer_id);
        return session.counters.requests_ignored += 1;
    };
    let resource = Resource::Subscription(&consumer.topic, &consumer.subscription);
    let is_valid = permits > 0 && i32::try_from(permits).is_ok();
    if !is_valid || session.authorize(Action::Flow, resource).is_err() {
        return session.counters.requests_ignored += 1;
    }
    session.send_to_topic(
        ctx,
        &consumer.topic,
        TopicCommand::Flow {
            consumer_id,
            permits,
        },
    );
}
