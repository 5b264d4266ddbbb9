//! Consumer state: message delivery and flow control.

use crate::client::{Client, Context};
use crate::interface::{ClientError, ClientEvent, Subscribe};
use crate::lifecycle::{Lifecycle, Stage};
use crate::producer::properties;
use crate::received::{InvalidPermits, decode_entry};
use bytes::Bytes;
use hulse_model::{AckSet, ConsumerId, Position, RequestId};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::{AckType, ValidationError};
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandFlow, CommandMessage, CommandRedeliverUnacknowledgedMessages,
    CommandSubscribe, MessageIdData,
};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct Consumer {
    pub lifecycle: Lifecycle,
    options: Subscribe,
    /// Incremented on every successful SUBSCRIBE. Permits are valid for one incarnation only.
    incarnation: u64,
    /// Permits to return with the next FLOW.
    returned_permits: u32,
    /// Consumer epoch (Exclusive and Failover), incremented by each request to redeliver
    /// everything. Messages with an older epoch are stale.
    epoch: u64,
    /// The unacked indexes of partially acked batches.
    pub partly_acked: BTreeMap<Position, AckSet>,
}

impl Consumer {
    fn has_epochs(&self) -> bool {
        matches!(
            self.options.subscription_type,
            SubType::Exclusive | SubType::Failover
        )
    }

    /// Sends FLOW once half of the receiver queue is free.
    fn return_permits(&mut self, ctx: &mut Context<'_>, permits: u32) {
        self.returned_permits = self.returned_permits.saturating_add(permits);
        if self.returned_permits >= (self.options.queue_size / 2).max(1) {
            send_flow(
                ctx,
                self.options.consumer_id,
                std::mem::take(&mut self.returned_permits),
            );
        }
    }
}

fn send_flow(ctx: &mut Context<'_>, consumer_id: ConsumerId, permits: u32) {
    ctx.send(Cmd::Flow(CommandFlow {
        consumer_id: Some(consumer_id),
        message_permits: Some(permits),
    }));
}

impl Client {
    pub(crate) fn subscribe(&mut self, ctx: &mut Context<'_>, options: Subscribe) {
        let consumer_id = options.consumer_id;
        if self.consumers.contains_key(&consumer_id) {
            let error = ClientError::local(format!(
                "Consumer {consumer_id} already exists in this client"
            ));
            return ctx.emit(ClientEvent::SubscribeFailed { consumer_id, error });
        }
        let consumer = Consumer {
            lifecycle: Lifecycle::new(options.topic.clone()),
            options: Subscribe {
                queue_size: options.queue_size.max(1),
                ..options
            },
            incarnation: 0,
            returned_permits: 0,
            epoch: 0,
            partly_acked: BTreeMap::new(),
        };
        self.consumers.insert(consumer_id, consumer);
        self.open_due_handles(ctx);
    }

    pub(crate) fn send_subscribe(
        &mut self,
        ctx: &mut Context<'_>,
        consumer_id: ConsumerId,
        request_id: RequestId,
    ) {
        let Some(consumer) = self.consumers.get(&consumer_id) else {
            return;
        };
        let options = &consumer.options;
        ctx.send(Cmd::Subscribe(CommandSubscribe {
            topic: Some(options.topic.clone()),
            subscription: Some(options.subscription.clone()),
            sub_type: Some(options.subscription_type as i32),
            consumer_id: Some(consumer_id),
            request_id: Some(request_id),
            consumer_name: Some(options.name.clone()),
            initial_position: Some(options.initial_position as i32),
            priority_level: Some(options.priority_level),
            key_shared_meta: options.key_shared_meta.clone(),
            metadata: properties(options.properties.clone()),
            subscription_properties: properties(options.subscription_properties.clone()),
            consumer_epoch: consumer.has_epochs().then_some(consumer.epoch),
            ..Default::default()
        }));
    }

    pub(crate) fn handle_subscribed(&mut self, ctx: &mut Context<'_>, consumer_id: ConsumerId) {
        let Some(consumer) = self.consumers.get_mut(&consumer_id) else {
            return;
        };
        consumer.lifecycle.stage = Stage::Open;
        consumer.lifecycle.backoff.reset();
        consumer.lifecycle.was_open = true;
        consumer.incarnation += 1;
        consumer.returned_permits = 0;
        consumer.partly_acked.clear();
        let incarnation = consumer.incarnation;
        ctx.emit(ClientEvent::Subscribed {
            consumer_id,
            incarnation,
        });
        send_flow(ctx, consumer_id, consumer.options.queue_size);
    }

    pub(crate) fn handle_message(
        &mut self,
        ctx: &mut Context<'_>,
        command: &CommandMessage,
        entry: &Bytes,
    ) {
        let consumer_id = command.consumer_id();
        let Some(consumer) = self
            .consumers
            .get_mut(&consumer_id)
            .filter(|consumer| consumer.lifecycle.is_open())
        else {
            return;
        };
        let decoded = match decode_entry(command, entry, consumer.incarnation) {
            Ok(decoded) => decoded,
            Err(InvalidPermits(permits)) => {
                return self.disconnect(
                    ctx,
                    format!("the broker sent a MESSAGE with an invalid permit count: {permits}"),
                );
            }
        };
        let mut remaining = decoded.permits;
        let outdated = consumer.has_epochs()
            && command
                .consumer_epoch
                .is_some_and(|epoch| epoch < consumer.epoch);
        if outdated {
            return consumer.return_permits(ctx, remaining);
        }
        for message in decoded.messages {
            if consumer.options.manual_permits {
                remaining = remaining.saturating_sub(message.permits);
            }
            ctx.emit(ClientEvent::Message(Box::new(message)));
        }
        if let Some(problem) = decoded.problem {
            let id = command.message_id.clone().unwrap_or_default();
            if let Some(error) = problem.validation_error {
                ack_unreadable(ctx, consumer_id, id.clone(), error);
            }
            let position = Position::from_wire(id.ledger_id(), id.entry_id());
            ctx.emit(ClientEvent::Unreadable {
                consumer_id,
                position,
                problem: problem.text,
            });
        }
        if remaining > 0 {
            consumer.return_permits(ctx, remaining);
        }
    }

    pub(crate) fn release_permits(
        &mut self,
        ctx: &mut Context<'_>,
        consumer_id: ConsumerId,
        incarnation: u64,
        permits: u32,
    ) {
        let Some(consumer) = self.consumers.get_mut(&consumer_id) else {
            return;
        };
        if consumer.lifecycle.is_open() && consumer.incarnation == incarnation {
            consumer.return_permits(ctx, permits);
        }
    }

    pub(crate) fn redeliver(
        &mut self,
        ctx: &mut Context<'_>,
        consumer_id: ConsumerId,
        positions: &[Position],
    ) {
        let Some(consumer) = self
            .consumers
            .get_mut(&consumer_id)
            .filter(|consumer| consumer.lifecycle.is_open())
        else {
            // The broker redelivers all unacked messages after a reconnect anyway.
            return;
        };
        let starts_new_epoch = positions.is_empty() && consumer.has_epochs();
        if starts_new_epoch {
            consumer.epoch += 1;
        }
        ctx.send(Cmd::RedeliverUnacknowledgedMessages(
            CommandRedeliverUnacknowledgedMessages {
                consumer_id: Some(consumer_id),
                message_ids: positions
                    .iter()
                    .map(|position| to_wire_id(*position))
                    .collect(),
                consumer_epoch: starts_new_epoch.then_some(consumer.epoch),
            },
        ));
    }
}

pub(crate) fn to_wire_id(position: Position) -> MessageIdData {
    let (ledger, entry) = position.to_wire();
    MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
        ..Default::default()
    }
}

fn ack_unreadable(
    ctx: &mut Context<'_>,
    consumer_id: ConsumerId,
    id: MessageIdData,
    error: ValidationError,
) {
    ctx.send(Cmd::Ack(CommandAck {
        consumer_id: Some(consumer_id),
        ack_type: Some(AckType::Individual as i32),
        message_id: vec![id],
        validation_error: Some(error as i32),
        ..Default::default()
    }));
}
