//! The error response for each command. Clients wait for a specific response type and accept no
//! other.

use crate::interface::{OutFrame, WriteToken};
use hulse_events::{BrokerError, ErrorCode};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    command_lookup_topic_response, command_partitioned_topic_metadata_response, *,
};

/// The request id (-1) of frames that do not respond to a request.
pub(crate) const NO_REQUEST: u64 = u64::MAX;

/// The ERROR frame for a connection rejected before any request (too many connections, or broker
/// not ready). The caller writes it and closes the connection.
pub fn handshake_error(code: ErrorCode, message: &str) -> OutFrame {
    let error = CommandError {
        request_id: Some(NO_REQUEST),
        error: Some(code as i32),
        message: Some(message.to_owned()),
    };
    let command = BrokerCommand::from(Cmd::Error(error));
    let bytes = command.approximate_len() as u64;
    OutFrame {
        command,
        payload: None,
        token: WriteToken::for_response(bytes),
    }
}

/// The error response to `command`, or `None` if the protocol has none or the client requested
/// none. SEND errors must be ordered and are handled in `commands/send`.
pub(crate) fn for_command(command: &Cmd, cause: BrokerError) -> Option<Cmd> {
    let code = Some(cause.code as i32);
    let text = Some(cause.message);
    let error = |request_id| {
        Some(Cmd::Error(CommandError {
            request_id: Some(request_id),
            error: code,
            message: text.clone(),
        }))
    };
    match command {
        Cmd::Subscribe(c) => error(c.request_id()),
        Cmd::Producer(c) => error(c.request_id()),
        Cmd::Unsubscribe(c) => error(c.request_id()),
        Cmd::CloseProducer(c) => error(c.request_id()),
        Cmd::CloseConsumer(c) => error(c.request_id()),
        Cmd::Seek(c) => error(c.request_id()),
        Cmd::GetLastMessageId(c) => error(c.request_id()),
        Cmd::GetTopicsOfNamespace(c) => error(c.request_id()),
        Cmd::WatchTopicList(c) => error(c.request_id()),
        Cmd::WatchTopicListClose(c) => error(c.request_id()),
        // `Expectation:` the Java client treats ERROR, not the typed response, as a final
        // coordinator failure. Without a coordinator, Pulsar rejects other client transaction
        // requests the same way, but not broker-to-broker ones.
        Cmd::TcClientConnectRequest(c) => error(c.request_id()),
        Cmd::NewTxn(c) => error(c.request_id()),
        Cmd::AddPartitionToTxn(c) => error(c.request_id()),
        Cmd::AddSubscriptionToTxn(c) => error(c.request_id()),
        Cmd::EndTxn(c) => error(c.request_id()),
        Cmd::Connect(_) | Cmd::AuthResponse(_) => error(NO_REQUEST),
        Cmd::Ack(c) => c.request_id.map(|request_id| {
            Cmd::AckResponse(CommandAckResponse {
                consumer_id: c.consumer_id,
                txnid_least_bits: c.txnid_least_bits,
                txnid_most_bits: c.txnid_most_bits,
                error: code,
                message: text,
                request_id: Some(request_id),
            })
        }),
        Cmd::PartitionMetadata(c) => Some(Cmd::PartitionMetadataResponse(
            CommandPartitionedTopicMetadataResponse {
                request_id: c.request_id,
                response: Some(
                    command_partitioned_topic_metadata_response::LookupType::Failed as i32,
                ),
                error: code,
                message: text,
                ..Default::default()
            },
        )),
        Cmd::LookupTopic(c) => Some(Cmd::LookupTopicResponse(CommandLookupTopicResponse {
            request_id: c.request_id,
            response: Some(command_lookup_topic_response::LookupType::Failed as i32),
            error: code,
            message: text,
            ..Default::default()
        })),
        Cmd::ConsumerStats(c) => Some(Cmd::ConsumerStatsResponse(CommandConsumerStatsResponse {
            request_id: c.request_id,
            error_code: code,
            error_message: text,
            ..Default::default()
        })),
        Cmd::GetSchema(c) => Some(Cmd::GetSchemaResponse(CommandGetSchemaResponse {
            request_id: c.request_id,
            error_code: code,
            error_message: text,
            ..Default::default()
        })),
        Cmd::GetOrCreateSchema(c) => Some(Cmd::GetOrCreateSchemaResponse(
            CommandGetOrCreateSchemaResponse {
                request_id: c.request_id,
                error_code: code,
                error_message: text,
                ..Default::default()
            },
        )),
        transactional_or_scalable => {
            for_txn_or_scalable_command(transactional_or_scalable, code, text)
        }
    }
}

/// Error responses for coordinator-to-broker and scalable-topic commands.
fn for_txn_or_scalable_command(
    command: &Cmd,
    error: Option<i32>,
    message: Option<String>,
) -> Option<Cmd> {
    Some(match command {
        Cmd::EndTxnOnPartition(c) => {
            Cmd::EndTxnOnPartitionResponse(CommandEndTxnOnPartitionResponse {
                request_id: c.request_id,
                txnid_least_bits: Some(c.txnid_least_bits()),
                txnid_most_bits: Some(c.txnid_most_bits()),
                error,
                message,
            })
        }
        Cmd::EndTxnOnSubscription(c) => {
            Cmd::EndTxnOnSubscriptionResponse(CommandEndTxnOnSubscriptionResponse {
                request_id: c.request_id,
                txnid_least_bits: Some(c.txnid_least_bits()),
                txnid_most_bits: Some(c.txnid_most_bits()),
                error,
                message,
            })
        }
        Cmd::ScalableTopicLookup(c) => Cmd::ScalableTopicUpdate(CommandScalableTopicUpdate {
            session_id: c.session_id,
            error,
            message,
            ..Default::default()
        }),
        Cmd::ScalableTopicSubscribe(c) => {
            Cmd::ScalableTopicSubscribeResponse(CommandScalableTopicSubscribeResponse {
                request_id: c.request_id,
                error,
                message,
                ..Default::default()
            })
        }
        Cmd::WatchScalableTopics(c) => {
            Cmd::WatchScalableTopicsUpdate(CommandWatchScalableTopicsUpdate {
                watch_id: c.watch_id,
                error,
                message,
                ..Default::default()
            })
        }
        Cmd::WatchTcAssignments(c) => {
            Cmd::WatchTcAssignmentsUpdate(CommandWatchTcAssignmentsUpdate {
                watch_id: c.watch_id,
                error,
                message,
                ..Default::default()
            })
        }
        _ => return None,
    })
}
