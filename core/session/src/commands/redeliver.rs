//! REDELIVER_UNACKNOWLEDGED_MESSAGES: redelivers the listed messages, or all. No response.

use crate::authorization::{Action, Resource};
use crate::session::{Context, Session};
use hulse_events::TopicCommand;
use hulse_model::Position;
use hulse_pulsar_wire::proto::CommandRedeliverUnacknowledgedMessages;

pub(crate) fn handle(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: &CommandRedeliverUnacknowledgedMessages,
) {
    let consumer_id = command.consumer_id();
    let Some(consumer) = session.consumers.ready(consumer_id) else {
        return session.counters.requests_ignored += 1;
    };
    let resource = Resource::Subscription(&consumer.topic, &consumer.subscription);
    if session.authorize(Action::Redeliver, resource).is_err() {
        return session.counters.requests_ignored += 1;
    }
    let positions = command
        .message_ids
        .iter()
        .map(|id| Position::from_wire(id.ledger_id(), id.entry_id()));
    let topic_command = TopicCommand::Redeliver {
        consumer_id,
        positions: positions.collect(),
        epoch: command.consumer_epoch.and_then(super::non_negative),
    };
    session.send_to_topic(ctx, &consumer.topic, topic_command);
}
