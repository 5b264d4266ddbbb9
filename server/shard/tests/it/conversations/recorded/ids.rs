//! Maps a recording's message ids and producer names to those of the replay.

use bytes::Bytes;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, MessageIdData};
use hulse_transcript::{Endpoint, Line, LineEvent};
use std::collections::BTreeMap;

type EntryId = (u64, u64);

/// A producer on a connection.
type Producer = (u32, u64);

/// Matches recorded and replayed ids through the entry's bytes, which include producer name and
/// sequence id.
#[derive(Default)]
pub struct IdMap {
    /// Entries by recorded position.
    entries: BTreeMap<EntryId, Bytes>,
    /// Each entry's position in the replay.
    positions: BTreeMap<Bytes, EntryId>,
    /// Entries sent in the replay, by producer and sequence id. A resend replaces the original.
    sent: BTreeMap<(Producer, u64), Bytes>,
    names: BTreeMap<String, String>,
}

impl IdMap {
    /// Collects the recorded entry positions.
    pub fn from_recording(lines: &[Line]) -> IdMap {
        let mut ids = IdMap::default();
        let mut sent = BTreeMap::new();
        for line in lines {
            let LineEvent::Frame(speaker, frame) = &line.event else {
                continue;
            };
            let entry = frame.payload.clone().unwrap_or_default();
            match (&frame.command.cmd, speaker) {
                (Some(Cmd::Send(send)), Endpoint::Client) => {
                    let producer = (line.connection, send.producer_id.unwrap_or_default());
                    sent.insert((producer, send.sequence_id.unwrap_or_default()), entry);
                }
                (Some(Cmd::SendReceipt(receipt)), Endpoint::Broker) => {
                    let producer = (line.connection, receipt.producer_id.unwrap_or_default());
                    let key = (producer, receipt.sequence_id.unwrap_or_default());
                    if let (Some(id), Some(entry)) = (&receipt.message_id, sent.get(&key)) {
                        ids.entries.insert(entry_id_of(id), entry.clone());
                    }
                }
                (Some(Cmd::Message(message)), Endpoint::Broker) => {
                    if let Some(id) = &message.message_id {
                        ids.entries.insert(entry_id_of(id), entry);
                    }
                }
                _ => {}
            }
        }
        ids
    }

    pub fn sent(&mut self, producer: Producer, sequence_id: u64, entry: Bytes) {
        self.sent.insert((producer, sequence_id), entry);
    }

    /// Records the position from a receipt in the replay.
    pub fn receipt(&mut self, connection: u32, command: &BaseCommand) {
        let Some(Cmd::SendReceipt(receipt)) = &command.cmd else {
            return;
        };
        let producer = (connection, receipt.producer_id.unwrap_or_default());
        let key = (producer, receipt.sequence_id.unwrap_or_default());
        if let (Some(id), Some(entry)) = (&receipt.message_id, self.sent.get(&key)) {
            self.positions.insert(entry.clone(), entry_id_of(id));
        }
    }

    pub fn learn_producer_name(&mut self, recorded: &BaseCommand, actual: &BaseCommand) {
        if let (Some(Cmd::ProducerSuccess(recorded)), Some(Cmd::ProducerSuccess(actual))) =
            (&recorded.cmd, &actual.cmd)
            && let (Some(recorded), Some(actual)) = (&recorded.producer_name, &actual.producer_name)
        {
            self.names.insert(recorded.clone(), actual.clone());
        }
    }

    /// Replaces recorded ids and names with those of the replay.
    pub fn translate(&self, command: &mut BaseCommand) {
        match &mut command.cmd {
            Some(Cmd::Ack(ack)) => ack
                .message_id
                .iter_mut()
                .for_each(|id| self.translate_id(id)),
            Some(Cmd::RedeliverUnacknowledgedMessages(redeliver)) => {
                redeliver
                    .message_ids
                    .iter_mut()
                    .for_each(|id| self.translate_id(id));
            }
            Some(Cmd::Seek(seek)) => seek
                .message_id
                .iter_mut()
                .for_each(|id| self.translate_id(id)),
            Some(Cmd::Subscribe(subscribe)) => subscribe
                .start_message_id
                .iter_mut()
                .for_each(|id| self.translate_id(id)),
            Some(Cmd::SendReceipt(receipt)) => {
                receipt
                    .message_id
                    .iter_mut()
                    .for_each(|id| self.translate_id(id));
            }
            Some(Cmd::GetLastMessageIdResponse(last)) => {
                last.last_message_id
                    .iter_mut()
                    .for_each(|id| self.translate_id(id));
                let mark_delete = &mut last.consumer_mark_delete_position;
                mark_delete.iter_mut().for_each(|id| self.translate_id(id));
            }
            Some(Cmd::Producer(producer)) => self.translate_name(&mut producer.producer_name),
            Some(Cmd::ProducerSuccess(success)) => self.translate_name(&mut success.producer_name),
            Some(Cmd::Error(error)) => {
                // Some errors name the conflicting producer.
                let message = error.message.take();
                error.message = message.map(|message| {
                    let words = message.split(' ');
                    let words = words.map(|word| self.names.get(word).map_or(word, String::as_str));
                    words.collect::<Vec<_>>().join(" ")
                });
            }
            _ => {}
        }
    }

    /// Leaves unknown positions, such as the sentinels, unchanged.
    fn translate_id(&self, id: &mut MessageIdData) {
        let entry = self.entries.get(&entry_id_of(id));
        if let Some((ledger, number)) = entry.and_then(|entry| self.positions.get(entry)) {
            id.ledger_id = Some(*ledger);
            id.entry_id = Some(*number);
        }
    }

    fn translate_name(&self, name: &mut Option<String>) {
        if let Some(actual) = name.as_ref().and_then(|name| self.names.get(name)) {
            *name = Some(actual.clone());
        }
    }
}

fn entry_id_of(id: &MessageIdData) -> EntryId {
    (
        id.ledger_id.unwrap_or_default(),
        id.entry_id.unwrap_or_default(),
    )
}

/// Whether both have the same type and the same request, producer or consumer id.
pub fn is_same_response(one: &BaseCommand, other: &BaseCommand) -> bool {
    one.r#type == other.r#type && key_of(one) == key_of(other)
}

fn key_of(command: &BaseCommand) -> Option<u64> {
    match command.cmd.as_ref()? {
        Cmd::SendReceipt(receipt) => receipt.producer_id,
        Cmd::SendError(error) => error.producer_id,
        Cmd::ProducerSuccess(success) => success.request_id,
        Cmd::Success(success) => success.request_id,
        Cmd::Error(error) => error.request_id,
        Cmd::AckResponse(response) => response.request_id,
        Cmd::LookupTopicResponse(response) => response.request_id,
        Cmd::PartitionMetadataResponse(response) => response.request_id,
        Cmd::CloseProducer(close) => close.producer_id,
        Cmd::CloseConsumer(close) => close.consumer_id,
        Cmd::ActiveConsumerChange(change) => change.consumer_id,
        Cmd::GetLastMessageIdResponse(last) => last.request_id,
        Cmd::GetTopicsOfNamespaceResponse(topics) => topics.request_id,
        Cmd::GetSchemaResponse(schema) => schema.request_id,
        Cmd::GetOrCreateSchemaResponse(schema) => schema.request_id,
        _ => None,
    }
}

/// Clears the fields that may differ from the recording: version, URLs and feature flags.
pub fn clear_variable_fields(command: &mut BaseCommand) {
    match &mut command.cmd {
        Some(Cmd::Connected(connected)) => {
            connected.server_version = None;
            connected.feature_flags = None;
        }
        Some(Cmd::LookupTopicResponse(response)) => {
            response.broker_service_url = None;
            response.broker_service_url_tls = None;
            response.proxy_through_service_url = None;
        }
        _ => {}
    }
}
