//! Compares a broker's command with the recorded one, apart from what each broker chooses freely.

use super::ids::{Ids, is_entry};
use crate::describe::{command_json, command_name};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{BaseCommand, CommandConsumerStatsResponse, MessageIdData};
use std::collections::BTreeSet;

/// Says how the commands differ, if they do.
pub fn difference(recorded: &BaseCommand, replayed: &BaseCommand, ids: &Ids) -> Option<String> {
    let name = command_name(recorded);
    if recorded.r#type != replayed.r#type {
        return Some(format!(
            "{} arrived instead of {name}",
            command_name(replayed)
        ));
    }
    let (mut recorded, mut replayed) = (recorded.clone(), replayed.clone());
    // Only a broker with PIP-491 states the permits.
    if let (Some(Cmd::Message(one)), Some(Cmd::Message(other))) =
        (&mut recorded.cmd, &mut replayed.cmd)
        && (one.message_permits.is_none() || other.message_permits.is_none())
    {
        (one.message_permits, other.message_permits) = (None, None);
    }
    if let (Some(Cmd::GetLastMessageIdResponse(one)), Some(Cmd::GetLastMessageIdResponse(other))) =
        (&mut recorded.cmd, &mut replayed.cmd)
        && !one
            .last_message_id
            .as_mut()
            .is_some_and(|id| ids.translate(id))
    {
        one.last_message_id.iter_mut().for_each(hide_position);
        other.last_message_id.iter_mut().for_each(hide_position);
    }
    recorded
        .cmd
        .iter_mut()
        .chain(&mut replayed.cmd)
        .for_each(normalize);
    if recorded == replayed {
        return None;
    }
    let (one, other) = (command_json(&recorded), command_json(&replayed));
    let fields = [&one, &other]
        .into_iter()
        .filter_map(|it| it.as_object())
        .flat_map(|it| it.keys());
    let fields: BTreeSet<&str> = fields
        .filter(|key| one.get(key) != other.get(key))
        .map(String::as_str)
        .collect();
    Some(format!(
        "{name} differs in {}",
        Vec::from_iter(fields).join(", ")
    ))
}

/// Keeps only whether the id names an entry.
fn hide_position(id: &mut MessageIdData) {
    (id.ledger_id, id.entry_id) = (None, Some(u64::from(is_entry(id))));
}

/// Removes names, addresses, texts and positions, and spells out defaults.
fn normalize(command: &mut Cmd) {
    match command {
        Cmd::Connected(body) => (body.server_version, body.feature_flags) = (None, None),
        Cmd::LookupTopicResponse(body) => {
            (
                body.broker_service_url,
                body.broker_service_url_tls,
                body.message,
            ) = (None, None, None);
            (body.authoritative, body.proxy_through_service_url) = (None, None);
            if body.response() == LookupType::Redirect {
                body.set_response(LookupType::Connect);
            }
        }
        Cmd::PartitionMetadataResponse(body) => body.message = None,
        Cmd::ProducerSuccess(body) => {
            (body.producer_name, body.producer_ready) = (None, Some(body.producer_ready()));
        }
        Cmd::SendReceipt(body) => {
            // For a single message, brokers send -1, 0, its sequence id or nothing.
            let highest = body.highest_sequence_id().cast_signed();
            let last = highest.max(body.sequence_id().cast_signed());
            body.highest_sequence_id = Some(last.cast_unsigned());
            if let Some(id) = &mut body.message_id {
                hide_position(id);
                id.partition = None;
            }
        }
        Cmd::Message(body) => {
            (body.consumer_id, body.message_id) = (None, None);
            body.redelivery_count = Some(body.redelivery_count());
        }
        Cmd::GetLastMessageIdResponse(body) => {
            body.consumer_mark_delete_position = None;
            if let Some(id) = &mut body.last_message_id {
                (id.partition, id.batch_index) = (Some(id.partition()), Some(id.batch_index()));
            }
        }
        Cmd::ConsumerStatsResponse(body) => {
            *body = CommandConsumerStatsResponse {
                error_code: body.error_code,
                ..CommandConsumerStatsResponse::default()
            };
        }
        Cmd::GetTopicsOfNamespaceResponse(body) => body.topics.sort(),
        Cmd::WatchTopicListSuccess(body) => body.topic.sort(),
        Cmd::CloseProducer(body) => {
            (
                body.assigned_broker_service_url,
                body.assigned_broker_service_url_tls,
            ) = (None, None);
        }
        Cmd::CloseConsumer(body) => {
            (
                body.assigned_broker_service_url,
                body.assigned_broker_service_url_tls,
            ) = (None, None);
        }
        Cmd::Error(body) => body.message = None,
        Cmd::SendError(body) => body.message = None,
        Cmd::AckResponse(body) => body.message = None,
        Cmd::GetSchemaResponse(body) => body.error_message = None,
        Cmd::GetOrCreateSchemaResponse(body) => body.error_message = None,
        _ => {}
    }
}
