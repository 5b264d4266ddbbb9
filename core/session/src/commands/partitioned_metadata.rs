//! PARTITIONED_METADATA. Response: PARTITIONED_METADATA_RESPONSE, which also carries errors.

use super::parse_topic;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode, TopicCommand};
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_partitioned_topic_metadata_response::LookupType;
use hulse_pulsar_wire::proto::{
    CommandPartitionedTopicMetadata, CommandPartitionedTopicMetadataResponse,
};

pub(crate) fn handle(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: CommandPartitionedTopicMetadata,
) {
    let allowed = parse_topic(command.topic()).and_then(|topic| {
        session.authorize(Action::FindPartitions, Resource::Topic(&topic))?;
        Ok(topic)
    });
    let topic = match allowed {
        Ok(topic) => topic,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::PartitionMetadata(command), error);
            return session.reject(ctx, response);
        }
    };
    let pending = PendingRequest::Partitions {
        request_id: command.request_id(),
        topic: topic.clone(),
    };
    let request_id = session.add_pending(pending);
    let may_create = command.metadata_auto_creation_enabled();
    session.send_to_topic(
        ctx,
        &topic,
        TopicCommand::FindTopic {
            request_id,
            may_create,
        },
    );
}

pub(crate) fn respond(
    session: &mut Session,
    ctx: &mut Context<'_>,
    request_id: u64,
    topic: &TopicName,
    result: Result<u32, BrokerError>,
) {
    let mut response = CommandPartitionedTopicMetadataResponse {
        request_id: Some(request_id),
        ..Default::default()
    };
    match result {
        Ok(partitions) => {
            response.response = Some(LookupType::Success as i32);
            // A partition itself always reports 0 partitions.
            response.partitions = Some(if topic.partition().is_some() {
                0
            } else {
                partitions
            });
        }
        Err(error) => {
            let error = to_lookup_error(error);
            response.response = Some(LookupType::Failed as i32);
            response.error = Some(error.code as i32);
            response.message = Some(error.message);
        }
    }
    session.send(ctx, Cmd::PartitionMetadataResponse(response));
}

/// `Expectation:` the Java, Go and C++ clients close the whole connection on ServiceNotReady in a
/// lookup response, but retry on MetadataError.
pub(crate) fn to_lookup_error(error: BrokerError) -> BrokerError {
    match error.code {
        ErrorCode::ServiceNotReady => BrokerError {
            code: ErrorCode::MetadataError,
            ..error
        },
        _ => error,
    }
}
