//! CONSUMER_STATS. Response: CONSUMER_STATS_RESPONSE, which also carries errors.

use super::authorized_consumer;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ConsumerReport, ErrorCode, SubscriptionType, TopicCommand};
use hulse_model::{TopicName, WallTime};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandConsumerStats, CommandConsumerStatsResponse};
use jiff::Timestamp;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: &CommandConsumerStats) {
    let (consumer_id, request_id) = (command.consumer_id(), command.request_id());
    let topic = match validate(session, consumer_id) {
        Ok(topic) => topic,
        Err(error) => return on_rejected(session, ctx, request_id, error),
    };
    let op_id = session.add_pending(PendingRequest::ConsumerStats { request_id });
    let topic_command = TopicCommand::ReadConsumerStats {
        request_id: op_id,
        consumer_id,
    };
    session.send_to_topic(ctx, &topic, topic_command);
}

/// Pulsar unintentionally closes the connection for an unknown id. Hulse sends the error that
/// Pulsar intends.
fn validate(session: &Session, consumer_id: u64) -> Result<TopicName, BrokerError> {
    if session.consumers.ready(consumer_id).is_none() {
        session.authorize(Action::ReadConsumerStats, Resource::Broker)?;
        let text = format!("Consumer {consumer_id} not found");
        return Err(BrokerError::new(ErrorCode::ConsumerNotFound, text));
    }
    let consumer = authorized_consumer(session, Action::ReadConsumerStats, consumer_id)?;
    Ok(consumer.topic.clone())
}

pub(crate) fn on_rejected(
    session: &mut Session,
    ctx: &mut Context<'_>,
    request_id: u64,
    error: BrokerError,
) {
    let command = CommandConsumerStats {
        request_id: Some(request_id),
        ..Default::default()
    };
    let response = error_responses::for_command(&Cmd::ConsumerStats(command), error);
    session.reject(ctx, response);
}

/// Omits the error code, because clients treat its presence as a failure.
pub(crate) fn on_stats(session: &mut Session, ctx: &mut Context<'_>, report: ConsumerReport) {
    let Some(PendingRequest::ConsumerStats { request_id }) =
        session.take_pending(report.request_id)
    else {
        return;
    };
    let kind = match report.subscription_type {
        SubscriptionType::Exclusive => "Exclusive",
        SubscriptionType::Shared => "Shared",
        SubscriptionType::Failover => "Failover",
        SubscriptionType::KeyShared => "Key_Shared",
    };
    let response = CommandConsumerStatsResponse {
        request_id: Some(request_id),
        msg_rate_out: Some(report.messages_out_rate),
        msg_throughput_out: Some(report.bytes_out_rate),
        msg_rate_redeliver: Some(report.redelivered_rate),
        consumer_name: Some(report.name),
        // The wire field is unsigned; Java decodes it back to a negative number.
        available_permits: Some(report.permits as u64),
        unacked_messages: Some(report.unacked_messages),
        blocked_consumer_on_unacked_msgs: Some(report.blocked_on_unacked),
        address: Some(report.address),
        connected_since: Some(format_utc(report.connected_since)),
        r#type: Some(kind.to_owned()),
        msg_rate_expired: Some(0.0),
        msg_backlog: Some(report.backlog_entries),
        message_ack_rate: Some(report.acks_rate),
        ..Default::default()
    };
    session.send(ctx, Cmd::ConsumerStatsResponse(response));
}

/// Formats a time as Pulsar does, without trailing zeros in the fraction: `2024-02-29T23:59:59.5Z`.
fn format_utc(time: WallTime) -> String {
    let millis = i64::try_from(time.0).unwrap_or(i64::MAX);
    Timestamp::from_millisecond(millis)
        .unwrap_or(Timestamp::MAX)
        .to_string()
}

#[cfg(test)]
mod tests;
