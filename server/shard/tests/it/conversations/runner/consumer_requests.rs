//! Consumer requests: seek, get last message id and unsubscribe.

use super::clients::Role;
use super::lines::{number, topic_name};
use super::{Request, RunResult, TranscriptRunner};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandGetLastMessageId, CommandGetLastMessageIdResponse, CommandSeek, CommandUnsubscribe,
    MessageIdData,
};

impl TranscriptRunner {
    /// Resolves `earliest`, `latest` or a known message label. In a batch, selects that message and
    /// those after it.
    pub(super) fn resolve_message_id(
        &mut self,
        name: &str,
        label: &str,
    ) -> RunResult<MessageIdData> {
        let position = match label {
            "earliest" => Position::EARLIEST,
            "latest" => Position::LATEST,
            _ => {
                let handle = self.handle(name)?;
                if let Role::Consumer(consumer) = &handle.role
                    && let Some(received) = consumer.received.get(label)
                {
                    let mut id = received.id.clone();
                    if let Some((index, size)) = received.batch {
                        let mut set = AckSet::full(size);
                        (0..index).for_each(|before| set.clear(before));
                        id.ack_set = set.to_wire();
                    }
                    return Ok(id);
                }
                let topic = handle.topic_name();
                let known = self.labels.iter();
                let mut found = known.filter(|((entry_topic, _), entry_label)| {
                    *entry_topic == topic && *entry_label == label
                });
                let ((_, position), _) = found.next().ok_or(format!("unknown message {label}"))?;
                *position
            }
        };
        let (ledger_id, entry_id) = position.to_wire();
        Ok(MessageIdData {
            ledger_id: Some(ledger_id),
            entry_id: Some(entry_id),
            ..Default::default()
        })
    }

    pub(super) fn seek(&mut self, name: &str, label: &str) -> RunResult<()> {
        let message_id = Some(self.resolve_message_id(name, label)?);
        self.send_seek(name, message_id, None)
    }

    pub(super) fn seek_time(&mut self, name: &str, time: &str) -> RunResult<()> {
        let time = number(time)?;
        self.send_seek(name, None, Some(time))
    }

    fn send_seek(
        &mut self,
        name: &str,
        message_id: Option<MessageIdData>,
        message_publish_time: Option<u64>,
    ) -> RunResult<()> {
        let request_id = Some(self.new_request(name, Request::Seek));
        self.send_command(name, |handle| {
            Cmd::Seek(CommandSeek {
                consumer_id: Some(handle.id),
                request_id,
                message_id: message_id.clone(),
                message_publish_time,
            })
        })
    }

    pub(super) fn unsubscribe(&mut self, name: &str, force: bool) -> RunResult<()> {
        let request_id = Some(self.new_request(name, Request::Unsubscribe));
        self.send_command(name, |handle| {
            Cmd::Unsubscribe(CommandUnsubscribe {
                consumer_id: Some(handle.id),
                request_id,
                force: Some(force),
            })
        })
    }

    pub(super) fn get_last_message_id(&mut self, name: &str) -> RunResult<()> {
        let request_id = Some(self.new_request(name, Request::LastMessage));
        self.send_command(name, |handle| {
            Cmd::GetLastMessageId(CommandGetLastMessageId {
                consumer_id: Some(handle.id),
                request_id,
            })
        })
    }

    pub(super) fn on_last_message_id(
        &mut self,
        response: &CommandGetLastMessageIdResponse,
    ) -> RunResult<()> {
        let (name, request) = self.request(response.request_id())?;
        if request != Request::LastMessage {
            return Err("unexpected GET_LAST_MESSAGE_ID_RESPONSE".to_owned());
        }
        let topic = topic_name(&self.handle(&name)?.topic)?;
        let id = response.last_message_id.clone().unwrap_or_default();
        let position = Position::from_wire(id.ledger_id(), id.entry_id());
        let mut text = match position {
            Position::EARLIEST => "nothing".to_owned(),
            _ => self.name_of(&topic, position),
        };
        if id.batch_index() >= 0 {
            text = format!("number {} of {text}", id.batch_index());
        }
        let mark_delete = response.consumer_mark_delete_position.as_ref();
        let mark_delete = mark_delete.map_or("not said".to_owned(), |mark_delete| {
            self.name_of(
                &topic,
                Position::from_wire(mark_delete.ledger_id(), mark_delete.entry_id()),
            )
        });
        self.add_output(
            &name,
            format!("is told the last message: {text}; its mark: {mark_delete}"),
        )
    }

    /// Handles SUCCESS for requests other than SUBSCRIBE.
    pub(super) fn on_success(&mut self, name: &str, request: &Request) -> RunResult<()> {
        let text = match request {
            Request::Seek => "is where it sought",
            Request::Unsubscribe => {
                let handle = self.handle(name)?;
                handle.is_open = false;
                handle.reconnects = false;
                "has unsubscribed"
            }
            _ => "is closed",
        };
        self.add_output(name, text.to_owned())
    }
}
