//! One consumer: subscription, message delivery, flow control and acks.

use crate::acks::{AckTracker, to_wire_id};
use crate::connection::{CloseReason, Connection};
use crate::context::Context;
use crate::interface::{Ack, ClientError, ClientEvent, Subscribe};
use crate::lifecycle::{Lifecycle, LifecycleInput, Stage, Transition};
use crate::outgoing::properties;
use crate::received::{InvalidPermits, decode_entry};
use crate::requests::{Handle, Request};
use crate::settings::ClientSettings;
use bytes::Bytes;
use hulse_model::{ConsumerId, Position, RequestId};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::{AckType, ValidationError};
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandFlow, CommandMessage, CommandRedeliverUnacknowledgedMessages,
    CommandSubscribe, MessageIdData,
};
use std::sync::Arc;

/// A consumer of one topic or partition. Each reopen may use a different connection.
#[derive(Debug)]
pub struct Consumer {
    settings: Arc<ClientSettings>,
    lifecycle: Lifecycle,
    options: Subscribe,
    /// Incremented on every successful SUBSCRIBE. Permits are valid for one incarnation only.
    incarnation: u64,
    /// Permits to return with the next FLOW.
    returned_permits: u32,
    /// Consumer epoch (Exclusive and Failover), incremented by each request to redeliver
    /// everything. Messages with an older epoch are stale.
    epoch: u64,
    acks: AckTracker,
}

impl Consumer {
    /// Creates a consumer whose lookup is due.
    pub fn new(settings: Arc<ClientSettings>, mut options: Subscribe) -> Consumer {
        options.queue_size = options.queue_size.max(1);
        Consumer {
            lifecycle: Lifecycle::new(settings.clone(), Handle::Consumer(options.consumer_id)),
            settings,
            options,
            incarnation: 0,
            returned_permits: 0,
            epoch: 0,
            acks: AckTracker::default(),
        }
    }

    /// The current stage.
    pub fn stage(&self) -> Stage {
        self.lifecycle.stage()
    }

    /// Opens, reopens or closes the consumer. `connection` is used only to open it and while it is
    /// attached.
    pub fn handle(
        &mut self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        input: LifecycleInput,
    ) {
        let consumer_id = self.options.consumer_id;
        match self.lifecycle.handle(ctx, connection, input) {
            Some(Transition::Opening(request_id)) => self.send_subscribe(ctx, request_id),
            Some(Transition::Accepted) => self.handle_subscribed(ctx),
            Some(Transition::Failed(error)) => {
                ctx.emit(ClientEvent::SubscribeFailed { consumer_id, error })
            }
            Some(Transition::Closed) => ctx.emit(ClientEvent::ConsumerClosed { consumer_id }),
            None => {}
        }
    }

    fn send_subscribe(&self, ctx: &mut Context<'_>, request_id: RequestId) {
        let options = &self.options;
        ctx.send(Cmd::Subscribe(CommandSubscribe {
            topic: Some(options.topic.clone()),
            subscription: Some(options.subscription.clone()),
            sub_type: Some(options.subscription_type as i32),
            consumer_id: Some(options.consumer_id),
            request_id: Some(request_id),
            consumer_name: Some(options.name.clone()),
            initial_position: Some(options.initial_position as i32),
            priority_level: Some(options.priority_level),
            key_shared_meta: options.key_shared_meta.clone(),
            metadata: properties(options.properties.clone()),
            subscription_properties: properties(options.subscription_properties.clone()),
            consumer_epoch: self.has_epochs().then_some(self.epoch),
            ..Default::default()
        }));
    }

    fn handle_subscribed(&mut self, ctx: &mut Context<'_>) {
        self.lifecycle.set_open();
        self.incarnation += 1;
        self.returned_permits = 0;
        self.acks = AckTracker::default();
        let (consumer_id, incarnation) = (self.options.consumer_id, self.incarnation);
        ctx.emit(ClientEvent::Subscribed {
            consumer_id,
            incarnation,
        });
        send_flow(ctx, consumer_id, self.options.queue_size);
    }

    /// Emits the messages of an entry.
    pub fn handle_message(
        &mut self,
        ctx: &mut Context<'_>,
        command: &CommandMessage,
        entry: &Bytes,
    ) -> Result<(), CloseReason> {
        if !self.lifecycle.is_open() {
            return Ok(());
        }
        let consumer_id = self.options.consumer_id;
        let invalid = |InvalidPermits(permits)| {
            CloseReason(format!(
                "the broker sent a MESSAGE with an invalid permit count: {permits}"
            ))
        };
        let decoded = decode_entry(command, entry, self.incarnation).map_err(invalid)?;
        let mut remaining = decoded.permits;
        let outdated = self.has_epochs()
            && command
                .consumer_epoch
                .is_some_and(|epoch| epoch < self.epoch);
        if outdated {
            self.return_permits(ctx, remaining);
            return Ok(());
        }
        for message in decoded.messages {
            if self.options.manual_permits {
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
            self.return_permits(ctx, remaining);
        }
        Ok(())
    }

    /// See [`ClientRequest::ReleasePermits`](crate::ClientRequest::ReleasePermits).
    pub fn release_permits(&mut self, ctx: &mut Context<'_>, incarnation: u64, permits: u32) {
        if self.lifecycle.is_open() && self.incarnation == incarnation {
            self.return_permits(ctx, permits);
        }
    }

    /// See [`ClientRequest::Ack`](crate::ClientRequest::Ack). A receipt is registered as
    /// [`Request::Ack`].
    pub fn ack(
        &mut self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        ack: Ack,
        receipt: Option<u64>,
    ) {
        let consumer_id = self.options.consumer_id;
        if !self.lifecycle.is_open() {
            return reject_ack(ctx, consumer_id, receipt);
        }
        let (kind, ids) = self.acks.record(ack, self.settings.batch_index_acks);
        if ids.is_empty() && receipt.is_none() {
            return;
        }
        let request_id =
            receipt.map(|token| connection.add_request(ctx, Request::Ack { consumer_id, token }));
        ctx.send(Cmd::Ack(CommandAck {
            consumer_id: Some(consumer_id),
            ack_type: Some(kind as i32),
            message_id: ids,
            request_id,
            ..Default::default()
        }));
    }

    /// See [`ClientRequest::Redeliver`](crate::ClientRequest::Redeliver).
    pub fn redeliver(&mut self, ctx: &mut Context<'_>, positions: &[Position]) {
        if !self.lifecycle.is_open() {
            // The broker redelivers all unacked messages after a reconnect anyway.
            return;
        }
        let starts_new_epoch = positions.is_empty() && self.has_epochs();
        if starts_new_epoch {
            self.epoch += 1;
        }
        ctx.send(Cmd::RedeliverUnacknowledgedMessages(
            CommandRedeliverUnacknowledgedMessages {
                consumer_id: Some(self.options.consumer_id),
                message_ids: positions
                    .iter()
                    .map(|position| to_wire_id(*position))
                    .collect(),
                consumer_epoch: starts_new_epoch.then_some(self.epoch),
            },
        ));
    }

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

pub(crate) fn reject_ack(ctx: &mut Context<'_>, consumer_id: ConsumerId, receipt: Option<u64>) {
    if let Some(token) = receipt {
        let error = ClientError::local(format!("Consumer {consumer_id} is not open"));
        ctx.finish_ack(consumer_id, token, Some(error));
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
