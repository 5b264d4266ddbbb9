//! Follows each consumer from its SUBSCRIBE to its end, and checks its acknowledgements.

use super::Seen;
use super::delivered::{Delivered, Name, Position};
use super::finding::{FindingKind, Findings, FrameRef};
use super::permits::{PermitBalance, PermitChange, Permits, continues_message, delivery_permits};
use super::requests::Answered;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::{CommandAck, CommandSubscribe, MessageIdData};
use hulse_transcript::Endpoint;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Maximum number of open consumers.
const CONSUMERS_MAX: usize = 10_000;

/// Maximum number of unacknowledged entries of all consumers.
const UNACKNOWLEDGED_MAX: usize = 300_000;

/// A longer topic or subscription name is cut.
const NAME_BYTES_MAX: usize = 256;

/// A connection and a consumer id.
type Id = (u32, u64);

struct Consumer {
    name: Name,
    subscribe_line: u64,
    /// `None` once either side has sent CLOSE_CONSUMER. Frames may still be in flight.
    permits: Option<Permits>,
}

#[derive(Default)]
pub(super) struct Consumers {
    consumers: BTreeMap<Id, Consumer>,
    delivered: Delivered,
    unacknowledged: usize,
    final_balances: Vec<PermitBalance>,
    has_overflowed: bool,
}

fn position(id: &MessageIdData) -> Position {
    (id.ledger_id().cast_signed(), id.entry_id().cast_signed())
}

fn clipped(name: &str) -> Arc<str> {
    let end = name.floor_char_boundary(NAME_BYTES_MAX);
    name.get(..end).unwrap_or_default().into()
}

impl Consumers {
    pub fn observe(
        &mut self,
        seen: Seen<'_>,
        entry: &[u8],
        findings: &mut Findings,
    ) -> Option<PermitChange> {
        let id = |consumer_id| (seen.connection, consumer_id);
        match (seen.sender, seen.command.cmd.as_ref()?) {
            (Endpoint::Client, Cmd::Subscribe(subscribe)) => {
                self.subscribe(seen, subscribe, findings)
            }
            (Endpoint::Client, Cmd::Flow(flow)) => {
                let consumer = self.consumers.get_mut(&id(flow.consumer_id()))?;
                return Some(
                    consumer
                        .permits
                        .as_mut()?
                        .flow(seen, flow.message_permits()),
                );
            }
            (Endpoint::Broker, Cmd::Message(message)) => {
                let consumer = self.consumers.get_mut(&id(message.consumer_id()))?;
                let position = position(message.message_id.as_ref()?);
                self.delivered.insert(&consumer.name, position, findings);
                let permits = consumer.permits.as_mut()?;
                let position = (self.unacknowledged < UNACKNOWLEDGED_MAX).then_some(position);
                if position.is_none() {
                    findings.limit(UNACKNOWLEDGED_MAX, "unacknowledged entries");
                }
                self.unacknowledged -= permits.unacknowledged_entries();
                let change = permits.deliver(
                    seen,
                    position,
                    delivery_permits(message, entry),
                    continues_message(entry),
                );
                self.unacknowledged += permits.unacknowledged_entries();
                return Some(change);
            }
            (Endpoint::Client, Cmd::Ack(ack)) => self.ack(seen, ack, findings),
            (_, Cmd::CloseConsumer(close)) => {
                let permits = self
                    .consumers
                    .get_mut(&id(close.consumer_id()))?
                    .permits
                    .take();
                self.settle(permits, findings);
            }
            _ => {}
        }
        None
    }

    fn subscribe(&mut self, seen: Seen<'_>, subscribe: &CommandSubscribe, findings: &mut Findings) {
        let id = (seen.connection, subscribe.consumer_id());
        self.remove(id, findings);
        if self.consumers.len() == CONSUMERS_MAX {
            self.has_overflowed = true;
            return findings.limit(CONSUMERS_MAX, "open consumers");
        }
        let name = (
            clipped(subscribe.topic()),
            clipped(subscribe.subscription()),
        );
        self.delivered.subscribe(&name, findings);
        let consumer = Consumer {
            permits: Some(Permits::new(id.0, id.1, name.clone())),
            subscribe_line: seen.line,
            name,
        };
        self.consumers.insert(id, consumer);
    }

    fn ack(&mut self, seen: Seen<'_>, ack: &CommandAck, findings: &mut Findings) {
        let consumer_id = ack.consumer_id();
        let Some(consumer) = self.consumers.get_mut(&(seen.connection, consumer_id)) else {
            if seen.is_from_start && !self.has_overflowed {
                let text = format!("consumer {consumer_id} is not subscribed on this connection");
                findings.about(FindingKind::UnknownAck, seen, text);
            }
            return;
        };
        let is_cumulative = ack.ack_type() == AckType::Cumulative;
        let positions = ack.message_id.iter().map(position);
        let mut unknown =
            positions.filter(|at| self.delivered.excludes(&consumer.name, *at, is_cumulative));
        if let Some((ledger, entry)) = unknown.next().filter(|_| !self.has_overflowed) {
            let (topic, subscription) = &consumer.name;
            let others = match unknown.count() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            let text = format!(
                "consumer {consumer_id} acknowledged {ledger}:{entry}{others}, which the recording \
                 does not deliver to {subscription} on {topic}"
            );
            findings.about(FindingKind::UnknownAck, seen, text);
        }
        let Some(permits) = &mut consumer.permits else {
            return;
        };
        self.unacknowledged -= permits.unacknowledged_entries();
        for id in &ack.message_id {
            if is_cumulative {
                permits.acknowledge_before(position(id));
            }
            if id.ack_set.iter().all(|word| *word == 0) {
                permits.acknowledge(seen, position(id), ack.validation_error.is_some());
            }
        }
        self.unacknowledged += permits.unacknowledged_entries();
    }

    /// Removes a consumer that the broker has refused, closed or unsubscribed.
    pub fn answered(&mut self, request: &FrameRef, answered: &Answered, findings: &mut Findings) {
        let connection = request.connection;
        match (answered.command, answered.is_error) {
            (Type::Subscribe, true) => {
                let ids = (connection, 0)..=(connection, u64::MAX);
                let is_refused =
                    |_: &Id, consumer: &mut Consumer| consumer.subscribe_line == request.line;
                let refused = self.consumers.extract_if(ids, is_refused).next();
                let permits = refused.and_then(|(_, consumer)| consumer.permits);
                self.unacknowledged -=
                    permits.map_or(0, |permits| permits.unacknowledged_entries());
            }
            (Type::CloseConsumer | Type::Unsubscribe, false) => {
                let id = match request.command().and_then(|command| command.cmd) {
                    Some(Cmd::CloseConsumer(close)) => (connection, close.consumer_id()),
                    Some(Cmd::Unsubscribe(unsubscribe)) => (connection, unsubscribe.consumer_id()),
                    _ => return,
                };
                // The client may have subscribed again without waiting for the reply.
                let consumer = self.consumers.get(&id);
                if consumer.is_some_and(|consumer| consumer.subscribe_line < request.line) {
                    self.remove(id, findings);
                }
            }
            _ => {}
        }
    }

    /// Ends the consumers of these connections.
    pub fn end(&mut self, connections: RangeInclusive<u32>, findings: &mut Findings) {
        let ids = (*connections.start(), 0)..=(*connections.end(), u64::MAX);
        while let Some((&id, _)) = self.consumers.range(ids.clone()).next() {
            self.remove(id, findings);
        }
    }

    fn remove(&mut self, id: Id, findings: &mut Findings) {
        let permits = self
            .consumers
            .remove(&id)
            .and_then(|consumer| consumer.permits);
        self.settle(permits, findings);
    }

    fn settle(&mut self, permits: Option<Permits>, findings: &mut Findings) {
        if let Some(permits) = permits {
            self.unacknowledged -= permits.unacknowledged_entries();
            self.final_balances.push(permits.end(findings));
        }
    }

    pub fn balances(&self) -> impl Iterator<Item = &PermitBalance> {
        let permits = self
            .consumers
            .values()
            .filter_map(|consumer| consumer.permits.as_ref());
        permits.map(Permits::totals)
    }

    pub fn take_final_balances(&mut self) -> Vec<PermitBalance> {
        std::mem::take(&mut self.final_balances)
    }
}
