//! The response with which a broker rejects each kind of request.

use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::{
    CommandError, CommandGetOrCreateSchemaResponse, CommandGetSchemaResponse,
    CommandLookupTopicResponse, CommandPartitionedTopicMetadataResponse, CommandSendError,
    ServerError, command_lookup_topic_response, command_partitioned_topic_metadata_response,
};

/// The commands that [`refusal`] answers.
pub const REQUESTS: &[Type] = &[
    Type::Connect,
    Type::PartitionedMetadata,
    Type::Lookup,
    Type::Producer,
    Type::Send,
    Type::Subscribe,
    Type::Unsubscribe,
    Type::Seek,
    Type::GetLastMessageId,
    Type::GetTopicsOfNamespace,
    Type::GetSchema,
    Type::GetOrCreateSchema,
];

/// The error response to a request, or `None` if the command cannot be refused.
pub fn refusal(request: &Cmd, error: ServerError, message: &str) -> Option<Cmd> {
    let error = Some(error.into());
    let text = || Some(message.to_owned());
    let plain = |request_id| {
        Cmd::Error(CommandError {
            request_id,
            error,
            message: text(),
        })
    };
    Some(match request {
        Cmd::Connect(_) => plain(Some(u64::MAX)),
        Cmd::Producer(request) => plain(request.request_id),
        Cmd::Subscribe(request) => plain(request.request_id),
        Cmd::Unsubscribe(request) => plain(request.request_id),
        Cmd::Seek(request) => plain(request.request_id),
        Cmd::GetLastMessageId(request) => plain(request.request_id),
        Cmd::GetTopicsOfNamespace(request) => plain(request.request_id),
        Cmd::PartitionMetadata(request) => {
            let failed = command_partitioned_topic_metadata_response::LookupType::Failed;
            Cmd::PartitionMetadataResponse(CommandPartitionedTopicMetadataResponse {
                request_id: request.request_id,
                response: Some(failed.into()),
                error,
                message: text(),
                ..Default::default()
            })
        }
        Cmd::LookupTopic(request) => Cmd::LookupTopicResponse(CommandLookupTopicResponse {
            request_id: request.request_id,
            response: Some(command_lookup_topic_response::LookupType::Failed.into()),
            error,
            message: text(),
            ..Default::default()
        }),
        Cmd::Send(request) => Cmd::SendError(CommandSendError {
            producer_id: request.producer_id,
            sequence_id: request.sequence_id,
            error,
            message: text(),
        }),
        Cmd::GetSchema(request) => Cmd::GetSchemaResponse(CommandGetSchemaResponse {
            request_id: request.request_id,
            error_code: error,
            error_message: text(),
            ..Default::default()
        }),
        Cmd::GetOrCreateSchema(request) => {
            Cmd::GetOrCreateSchemaResponse(CommandGetOrCreateSchemaResponse {
                request_id: request.request_id,
                error_code: error,
                error_message: text(),
                ..Default::default()
            })
        }
        _ => return None,
    })
}
