//! Pairs requests with their replies.

use super::Seen;
use super::finding::{FindingKind, Findings, FrameRef};
use crate::describe::command_name;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::{
    command_lookup_topic_response as lookup,
    command_partitioned_topic_metadata_response as partitions,
};
use hulse_transcript::Endpoint;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Maximum number of requests that wait for a reply.
const PENDING_MAX: usize = 50_000;

/// Maximum number of frames that a finding shows.
const FRAMES_MAX: usize = 5;

/// A PING this close to the end of its connection is still in flight.
const PING_GRACE_MILLIS: u64 = 1000;

/// What a request and its reply have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Handshake,
    Ping,
    Challenge,
    Id(u64),
    /// A producer id and a sequence id. The chunks of a message share both.
    Send(u64, u64),
}

/// A command's part in an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Request(Key),
    Reply(Key),
}

/// Returns `None` for commands that are neither answered nor an answer.
pub(crate) fn role(sender: Endpoint, command: &BaseCommand) -> Option<Role> {
    let (request, reply) = (Role::Request, Role::Reply);
    macro_rules! by_id {
        ($cmd:expr, [$($request:ident)*], [$($reply:ident)*]) => {
            match $cmd {
                $(Cmd::$request(body) if sender == Endpoint::Client => {
                    request(Key::Id(body.request_id?))
                })*
                $(Cmd::$reply(body) => reply(Key::Id(body.request_id?)),)*
                _ => return None,
            }
        };
    }
    Some(match command.cmd.as_ref()? {
        Cmd::Connect(_) => request(Key::Handshake),
        Cmd::Connected(_) => reply(Key::Handshake),
        Cmd::Error(error) if error.request_id() == u64::MAX => reply(Key::Handshake),
        Cmd::Ping(_) => request(Key::Ping),
        Cmd::Pong(_) => reply(Key::Ping),
        Cmd::AuthChallenge(_) => request(Key::Challenge),
        Cmd::AuthResponse(_) => reply(Key::Challenge),
        Cmd::Send(send) => request(Key::Send(send.producer_id(), send.sequence_id())),
        Cmd::SendReceipt(sent) => reply(Key::Send(sent.producer_id(), sent.sequence_id())),
        Cmd::SendError(error) => reply(Key::Send(error.producer_id(), error.sequence_id())),
        other => by_id!(
            other,
            [Subscribe Producer Ack Unsubscribe CloseProducer CloseConsumer PartitionMetadata
             LookupTopic ConsumerStats Seek GetLastMessageId GetTopicsOfNamespace GetSchema
             GetOrCreateSchema NewTxn AddPartitionToTxn AddSubscriptionToTxn EndTxn
             EndTxnOnPartition EndTxnOnSubscription TcClientConnectRequest WatchTopicList
             WatchTopicListClose ScalableTopicSubscribe ScalableTopicUnsubscribe],
            [Success Error ProducerSuccess AckResponse PartitionMetadataResponse
             LookupTopicResponse ConsumerStatsResponse GetLastMessageIdResponse
             GetTopicsOfNamespaceResponse GetSchemaResponse GetOrCreateSchemaResponse
             NewTxnResponse AddPartitionToTxnResponse AddSubscriptionToTxnResponse EndTxnResponse
             EndTxnOnPartitionResponse EndTxnOnSubscriptionResponse TcClientConnectResponse
             WatchTopicListSuccess ScalableTopicSubscribeResponse]
        ),
    })
}

fn is_error(reply: &Cmd) -> bool {
    match reply {
        Cmd::Error(_) | Cmd::SendError(_) => true,
        Cmd::LookupTopicResponse(body) => body.response() == lookup::LookupType::Failed,
        Cmd::PartitionMetadataResponse(body) => body.response() == partitions::LookupType::Failed,
        Cmd::ConsumerStatsResponse(body) => body.error_code.is_some(),
        Cmd::GetSchemaResponse(body) => body.error_code.is_some(),
        Cmd::GetOrCreateSchemaResponse(body) => body.error_code.is_some(),
        Cmd::AckResponse(body) => body.error.is_some(),
        Cmd::NewTxnResponse(body) => body.error.is_some(),
        Cmd::AddPartitionToTxnResponse(body) => body.error.is_some(),
        Cmd::AddSubscriptionToTxnResponse(body) => body.error.is_some(),
        Cmd::EndTxnResponse(body) => body.error.is_some(),
        Cmd::EndTxnOnPartitionResponse(body) => body.error.is_some(),
        Cmd::EndTxnOnSubscriptionResponse(body) => body.error.is_some(),
        Cmd::TcClientConnectResponse(body) => body.error.is_some(),
        Cmd::ScalableTopicSubscribeResponse(body) => body.error.is_some(),
        _ => false,
    }
}

/// The request that a reply answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    /// The request's line.
    pub line: u64,
    /// The request's type.
    pub command: Type,
    /// The time from the request to the reply.
    pub millis: u64,
    /// Whether the reply reports an error.
    pub is_error: bool,
}

/// Counts of the requests of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestTotals {
    /// Requests.
    pub sent: u64,
    /// Requests with a reply, including errors.
    pub answered: u64,
    /// Requests with an error as their reply.
    pub failed: u64,
    /// The longest time to a reply.
    pub slowest_millis: u64,
}

struct Pending {
    frame: FrameRef,
    command: Type,
    /// A producer that waits for exclusive access gets a second reply later.
    is_answered: bool,
}

/// The connection, the key, whether the broker asks, and the line.
type Slot = (u32, Key, bool, u64);

#[derive(Default)]
pub(super) struct Requests {
    pending: BTreeMap<Slot, Pending>,
    totals: BTreeMap<&'static str, RequestTotals>,
    has_overflowed: bool,
}

impl Requests {
    pub fn observe(
        &mut self,
        seen: Seen<'_>,
        findings: &mut Findings,
    ) -> Option<(FrameRef, Answered)> {
        let body = seen.command.cmd.as_ref()?;
        let is_broker = seen.sender == Endpoint::Broker;
        if let (Cmd::CloseProducer(close), true) = (body, is_broker) {
            // The client sends these again, with the same sequence ids.
            let key = |sequence| Key::Send(close.producer_id(), sequence);
            let first = (seen.connection, key(0), false, 0);
            let last = (seen.connection, key(u64::MAX), false, u64::MAX);
            let cause = "the broker closed the producer";
            self.abandon(first..=last, seen.at_millis, cause, findings);
        }
        match role(seen.sender, seen.command)? {
            Role::Reply(key) => {
                self.reply(seen, (seen.connection, key, !is_broker, 0), body, findings)
            }
            Role::Request(key) => {
                self.totals
                    .entry(command_name(seen.command))
                    .or_default()
                    .sent += 1;
                if self.pending.len() == PENDING_MAX {
                    self.has_overflowed = true;
                    findings.limit(PENDING_MAX, "requests without a reply");
                    return None;
                }
                let pending = Pending {
                    frame: FrameRef::new(seen),
                    command: body.command_type(),
                    is_answered: false,
                };
                self.pending
                    .insert((seen.connection, key, is_broker, seen.line), pending);
                None
            }
        }
    }

    fn reply(
        &mut self,
        seen: Seen<'_>,
        first: Slot,
        body: &Cmd,
        findings: &mut Findings,
    ) -> Option<(FrameRef, Answered)> {
        let last = (first.0, first.1, first.2, u64::MAX);
        let Some((&slot, pending)) = self.pending.range_mut(first..=last).next() else {
            // Peers send these unasked: an ERROR before closing, a PONG, a refreshed token.
            let needs_request = matches!(first.1, Key::Id(_) | Key::Send(..));
            if needs_request && seen.is_from_start && !self.has_overflowed {
                let text = format!("{} answers no open request", command_name(seen.command));
                findings.about(FindingKind::UnexpectedReply, seen, text);
            }
            return None;
        };
        let answered = Answered {
            line: pending.frame.line,
            command: pending.command,
            millis: seen.at_millis.saturating_sub(pending.frame.at_millis),
            is_error: is_error(body),
        };
        let totals = self.totals.entry(pending.frame.name).or_default();
        totals.failed += u64::from(answered.is_error);
        if !std::mem::replace(&mut pending.is_answered, true) {
            totals.answered += 1;
            totals.slowest_millis = totals.slowest_millis.max(answered.millis);
        }
        let frame = match body {
            Cmd::ProducerSuccess(success) if !success.producer_ready() => pending.frame.clone(),
            _ => self.pending.remove(&slot)?.frame,
        };
        Some((frame, answered))
    }

    /// Reports the open requests of these connections.
    pub fn end(
        &mut self,
        connections: RangeInclusive<u32>,
        now_millis: u64,
        cause: &str,
        findings: &mut Findings,
    ) {
        let first = (*connections.start(), Key::Handshake, false, 0);
        let last = (
            *connections.end(),
            Key::Send(u64::MAX, u64::MAX),
            true,
            u64::MAX,
        );
        self.abandon(first..=last, now_millis, cause, findings);
    }

    /// Reports one finding per connection and command.
    fn abandon(
        &mut self,
        slots: RangeInclusive<Slot>,
        now_millis: u64,
        cause: &str,
        findings: &mut Findings,
    ) {
        let mut groups: BTreeMap<(u32, &str), Vec<FrameRef>> = BTreeMap::new();
        for ((connection, key, ..), pending) in self.pending.extract_if(slots, |_, _| true) {
            let waited = now_millis.saturating_sub(pending.frame.at_millis);
            if !pending.is_answered && (key != Key::Ping || waited >= PING_GRACE_MILLIS) {
                let group = groups.entry((connection, pending.frame.name));
                group.or_default().push(pending.frame);
            }
        }
        for ((connection, name), mut frames) in groups {
            frames.sort_by_key(|frame| frame.line);
            let since = frames.first().map_or(0, |frame| frame.at_millis);
            let waited = now_millis.saturating_sub(since);
            let text = match frames.len() {
                1 => format!("{name} had no reply when {cause}, {waited} ms later"),
                count => format!(
                    "{count} {name} requests had no reply when {cause}, {waited} ms after the first"
                ),
            };
            frames.truncate(FRAMES_MAX);
            findings.add(FindingKind::UnansweredRequest, connection, text, frames);
        }
    }

    pub fn totals(&self) -> &BTreeMap<&'static str, RequestTotals> {
        &self.totals
    }
}
