//! Agrees to every request that `pulsar-perf` makes before and after its messages.

use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::command_partitioned_topic_metadata_response::LookupType as PartitionsResult;
use hulse_pulsar_wire::proto::{
    CommandConnected, CommandLookupTopicResponse, CommandPartitionedTopicMetadataResponse,
    CommandPong, CommandProducerSuccess, CommandSuccess,
};

/// The response to a command, if it has one. `url` is the relay's.
pub fn respond(command: &Cmd, url: &str) -> Option<Cmd> {
    let success = |request_id| {
        Cmd::Success(CommandSuccess {
            request_id,
            schema: None,
        })
    };
    Some(match command {
        Cmd::Connect(connect) => Cmd::Connected(CommandConnected {
            server_version: Some("bare relay".to_owned()),
            protocol_version: connect.protocol_version,
            ..CommandConnected::default()
        }),
        Cmd::Ping(_) => Cmd::Pong(CommandPong {}),
        Cmd::PartitionMetadata(request) => {
            Cmd::PartitionMetadataResponse(CommandPartitionedTopicMetadataResponse {
                request_id: request.request_id,
                partitions: Some(0),
                response: Some(PartitionsResult::Success as i32),
                ..CommandPartitionedTopicMetadataResponse::default()
            })
        }
        Cmd::LookupTopic(request) => Cmd::LookupTopicResponse(CommandLookupTopicResponse {
            request_id: request.request_id,
            response: Some(LookupType::Connect as i32),
            broker_service_url: Some(url.to_owned()),
            authoritative: Some(true),
            ..CommandLookupTopicResponse::default()
        }),
        Cmd::Producer(request) => Cmd::ProducerSuccess(CommandProducerSuccess {
            request_id: request.request_id,
            producer_name: Some(format!("standalone-0-{}", request.producer_id())),
            schema_version: Some(Default::default()),
            ..CommandProducerSuccess::default()
        }),
        Cmd::Subscribe(request) => success(request.request_id),
        Cmd::CloseProducer(request) => success(request.request_id),
        Cmd::CloseConsumer(request) => success(request.request_id),
        _ => return None,
    })
}
