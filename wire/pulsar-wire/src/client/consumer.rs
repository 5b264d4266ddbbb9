//! One consumer: subscription, message delivery, flow control and acks.

use crate::client::acks::{AckTracker, to_wire_id};
use crate::client::cluster_state::{ClusterState, Start};
use crate::client::connection::{CloseReason, Connection};
use crate::client::context::Context;
use crate::client::interface::{Ack, ClientError, ClientEvent, PendingAck, Subscribe};
use crate::client::lifecycle::{Lifecycle, LifecycleInput, Stage, Transition};
use crate::client::outgoing::properties;
use crate::client::received::{
    DecodeFailure, InvalidPermits, Received, decode_entry, decode_whole,
};
use crate::client::requests::{Handle, Request};
use crate::client::settings::ClientSettings;
use crate::proto::base_command::Cmd;
use crate::proto::command_ack::{AckType, ValidationError};
use crate::proto::command_subscribe::SubType;
use crate::proto::{
    CommandAck, CommandFlow, CommandMessage, CommandRedeliverUnacknowledgedMessages,
    CommandSubscribe, MessageIdData,
};
use bytes::Bytes;
use hulse_model::{AckSet, ConsumerId, Position, RequestId};
use std::sync::Arc;

/// A consumer of one topic or partition. Each reopen may use a different connection.
#[derive(Debug)]
pub struct Consumer {
    settings: Arc<ClientSettings>,
    lifecycle: Lifecycle,
    /// Its starts are only the first ones; `cluster` has the current.
    options: Subscribe,
    cluster: ClusterState,
    /// Incremented on every successful SUBSCRIBE. Permits are valid for one incarnation only.
    incarnation: u64,
    /// The most permits that may be granted and not yet returned.
    window: u32,
    /// Permits granted and not yet returned. It is negative after a batch above the window.
    outstanding: i64,
    /// Consumer epoch (Exclusive and Failover), incremented by each request to redeliver
    /// everything. Messages with an older epoch are stale.
    epoch: u64,
    acks: AckTracker,
    early_active_change: Option<bool>,
    /// The start is still the one that the application has chosen.
    is_at_chosen_start: bool,
}

impl Consumer {
    /// Creates a consumer whose lookup is due.
    pub fn new(settings: Arc<ClientSettings>, mut options: Subscribe) -> Consumer {
        options.queue_size = options.queue_size.max(1);
        Consumer {
            lifecycle: Lifecycle::new(settings.clone(), Handle::Consumer(options.consumer_id)),
            settings,
            cluster: ClusterState {
                start: Start::of(&options),
                ..ClusterState::default()
            },
            options,
            incarnation: 0,
            window: 0,
            outstanding: 0,
            epoch: 0,
            acks: AckTracker::default(),
            early_active_change: None,
            is_at_chosen_start: true,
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
        let is_lost = matches!(
            input,
            LifecycleInput::ClosedByBroker | LifecycleInput::Disconnected
        );
        if is_lost && self.lifecycle.is_open() && self.options.whole_entries {
            ctx.emit(ClientEvent::ConsumerDetached { consumer_id });
        }
        if let LifecycleInput::Moved { from, to } = input {
            self.cluster.switch(from, to, self.lifecycle.was_open());
        }
        match self.lifecycle.handle(ctx, connection, input) {
            Some(Transition::Opening(request_id)) => self.send_subscribe(ctx, request_id),
            Some(Transition::Accepted) => {
                self.acks.restart(connection.is_hulse());
                self.handle_subscribed(ctx)
            }
            Some(Transition::Failed(error)) => {
                ctx.emit(ClientEvent::SubscribeFailed { consumer_id, error })
            }
            Some(Transition::Closed) => ctx.emit(ClientEvent::ConsumerClosed { consumer_id }),
            None => {}
        }
    }

    fn send_subscribe(&mut self, ctx: &mut Context<'_>, request_id: RequestId) {
        self.early_active_change = None;
        let (options, start) = (&self.options, &self.cluster.start);
        ctx.send(Cmd::Subscribe(CommandSubscribe {
            topic: Some(options.topic.clone()),
            subscription: Some(options.subscription.clone()),
            sub_type: Some(options.subscription_type as i32),
            consumer_id: Some(options.consumer_id),
            request_id: Some(request_id),
            consumer_name: Some(options.name.clone()),
            initial_position: Some(start.initial_position as i32),
            priority_level: Some(options.priority_level),
            key_shared_meta: options.key_shared_meta.clone(),
            metadata: properties(options.properties.clone()),
            subscription_properties: properties(options.subscription_properties.clone()),
            consumer_epoch: self.has_epochs().then_some(self.epoch),
            read_compacted: options.read_compacted.then_some(true),
            replicate_subscription_state: options.is_replicated.then_some(true),
            schema: options.schema.clone(),
            durable: start.position().map(|_| false),
            start_message_id: start.position().map(to_wire_id),
            force_topic_creation: options.must_exist.then_some(false),
            ..Default::default()
        }));
    }

    fn handle_subscribed(&mut self, ctx: &mut Context<'_>) {
        self.lifecycle.set_open();
        self.cluster.start.on_subscribed();
        self.incarnation += 1;
        self.outstanding = 0;
        self.window = match self.options.whole_entries {
            true => 0,
            false => self.options.queue_size,
        };
        let (consumer_id, incarnation) = (self.options.consumer_id, self.incarnation);
        ctx.emit(ClientEvent::Subscribed {
            consumer_id,
            incarnation,
        });
        if let Some(is_active) = self.early_active_change.take() {
            self.handle_active_change(ctx, is_active);
        }
        self.return_permits(ctx, 0);
    }

    /// Emits the messages of an entry.
    pub fn handle_message(
        &mut self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        command: &CommandMessage,
        entry: &Bytes,
    ) -> Result<(), CloseReason> {
        if !self.lifecycle.is_open() {
            return Ok(());
        }
        let invalid = |InvalidPermits(permits)| {
            CloseReason(format!(
                "the broker sent a MESSAGE with an invalid permit count: {permits}"
            ))
        };
        let is_outdated =
            self.has_epochs() && command.consumer_epoch.is_some_and(|it| it < self.epoch);
        if is_outdated && self.options.whole_entries {
            let consumer_id = self.options.consumer_id;
            ctx.emit(ClientEvent::OutdatedEntry { consumer_id });
        }
        let is_wanted = !is_outdated && self.accept(command);
        let decoded = if self.options.whole_entries {
            match decode_whole(command, entry, self.incarnation).map_err(invalid)? {
                Ok(mut whole) if is_wanted => {
                    self.record_batch(connection, &mut whole);
                    // The application would ack all of it, also what a transaction holds.
                    if whole.ack_set.as_ref().is_some_and(AckSet::is_empty) && self.acks.is_exact()
                    {
                        self.return_permits(ctx, whole.permits.into());
                    } else {
                        ctx.emit(ClientEvent::Message(Box::new(whole)));
                    }
                    return Ok(());
                }
                Ok(whole) => {
                    self.return_permits(ctx, whole.permits.into());
                    return Ok(());
                }
                Err(unreadable) => unreadable,
            }
        } else {
            decode_entry(command, entry, self.incarnation).map_err(invalid)?
        };
        let mut remaining = decoded.permits;
        if is_wanted {
            for message in decoded.messages {
                if self.options.manual_permits {
                    remaining = remaining.saturating_sub(message.permits);
                }
                ctx.emit(ClientEvent::Message(Box::new(message)));
            }
            if let Some(problem) = decoded.problem {
                self.report_unreadable(ctx, command, problem);
            }
        }
        if decoded.is_debit_unknown && self.options.whole_entries {
            // The broker forgets its count with the incarnation. Others on the connection go on.
            self.reopen(ctx, connection);
        } else if remaining > 0 {
            self.return_permits(ctx, remaining.into());
        }
        Ok(())
    }

    /// Leaves out the messages of a batch that this incarnation has acked.
    fn record_batch(&mut self, connection: &Connection, whole: &mut Received) {
        let Some(size) = whole.metadata.num_messages_in_batch.map(i32::unsigned_abs) else {
            return;
        };
        // Apache Pulsar resets the redelivery count with any ack for the entry, also one that it then
        // drops.
        if self.options.needs_redelivery_count
            && whole.redelivery_count > 0
            && whole.ack_set.is_none()
            && !connection.is_hulse()
        {
            self.acks.withhold(whole.id.position);
        }
        whole.ack_set = (self.acks).record_delivery(whole.id.position, whole.ack_set.take(), size);
    }

    /// Handles ACTIVE_CONSUMER_CHANGE. Apache Pulsar may send it before its response to SUBSCRIBE;
    /// the event follows `Subscribed` nevertheless.
    pub fn handle_active_change(&mut self, ctx: &mut Context<'_>, is_active: bool) {
        match self.stage() {
            Stage::Opening(_) => self.early_active_change = Some(is_active),
            _ => ctx.emit(ClientEvent::ActiveConsumerChanged {
                consumer_id: self.options.consumer_id,
                is_active,
            }),
        }
    }

    /// Whether an entry is not before a reader's start, which it then advances unless the
    /// application decides which entries to keep.
    fn accept(&mut self, command: &CommandMessage) -> bool {
        // Hulse begins with the earlier chunks of the messages that span a start.
        if self.options.whole_entries && self.is_at_chosen_start {
            return true;
        }
        // The entries of a non-persistent topic have no positions.
        if let Some(start) = &mut self.cluster.start.of_reader
            && let Some(id) = &command.message_id
            && !self.options.topic.starts_with("non-persistent://")
        {
            let position = Position::from_wire(id.ledger_id(), id.entry_id());
            if position < *start && *start != Position::LATEST {
                return false;
            }
            if !self.options.whole_entries {
                *start = position.after();
            }
        }
        true
    }

    fn report_unreadable(
        &self,
        ctx: &mut Context<'_>,
        command: &CommandMessage,
        problem: DecodeFailure,
    ) {
        let consumer_id = self.options.consumer_id;
        let id = command.message_id.clone().unwrap_or_default();
        let position = Position::from_wire(id.ledger_id(), id.entry_id());
        if let Some(error) = problem.validation_error {
            ack_unreadable(ctx, consumer_id, id, error);
        }
        ctx.emit(ClientEvent::Unreadable {
            consumer_id,
            position,
            problem: problem.text,
        });
    }

    /// Returns permits and sets the window, unless the incarnation has ended. A smaller window
    /// sends nothing: it withholds returned permits. The result is the number of further permits
    /// that would cause a FLOW, if any would.
    pub fn update_permits(
        &mut self,
        ctx: &mut Context<'_>,
        incarnation: u64,
        permits: u64,
        window: u32,
    ) -> Option<u64> {
        if !self.lifecycle.is_open() || self.incarnation != incarnation {
            return None;
        }
        // The broker counts permits in a signed 32-bit integer.
        self.window = window.min(i32::MAX.unsigned_abs() / 2);
        self.return_permits(ctx, permits);
        (window > 0).then(|| (self.flow_threshold() - self.free_permits()).unsigned_abs())
    }

    /// Grants up to `count` more permits, until `most` beyond the window are outstanding. Later
    /// grants make up for them.
    pub fn grant_extra_permits(&mut self, ctx: &mut Context<'_>, count: u32, most: u32) {
        let permits = (self.free_permits() + i64::from(most)).min(count.into());
        self.grant(ctx, permits);
    }

    /// Grants permits until `total` are outstanding, whatever the window.
    pub fn grant_permits_up_to(&mut self, ctx: &mut Context<'_>, total: u64) {
        self.grant(ctx, (-self.outstanding).saturating_add_unsigned(total));
    }

    fn grant(&mut self, ctx: &mut Context<'_>, permits: i64) {
        if self.lifecycle.is_open()
            && let Ok(permits @ 1..) = u32::try_from(permits)
        {
            self.outstanding += i64::from(permits);
            send_flow(ctx, self.options.consumer_id, permits);
        }
    }

    /// Closes an open consumer at the broker and subscribes again, as a new incarnation.
    pub fn reopen(&mut self, ctx: &mut Context<'_>, connection: &mut Connection) {
        if self.lifecycle.is_open() {
            self.lifecycle.reopen(ctx, connection);
        }
    }

    /// The entry at which a non-durable subscription continues.
    pub fn start(&self) -> Option<Position> {
        self.cluster.start.of_reader
    }

    /// Changes [`Consumer::start`] for the next incarnation. A durable subscription has none.
    pub fn set_start(&mut self, position: Position) {
        self.cluster.start.of_reader = self.cluster.start.of_reader.map(|_| position);
        self.is_at_chosen_start = false;
    }

    /// Like [`Consumer::set_start`], for a reader that has no earlier entry. With `Subscribe::whole_entries`, it
    /// then takes whichever entry the broker begins with.
    pub fn choose_start(&mut self, position: Position) {
        self.set_start(position);
        self.is_at_chosen_start = true;
    }

    /// Moves `Subscribe::non_durable_start`, if that is set.
    pub fn set_non_durable_start(&mut self, position: Position) {
        self.cluster.start.of_non_durable = self.cluster.start.of_non_durable.map(|_| position);
    }

    /// Replaces a non-durable subscription by a new one at `position`.
    pub fn restart(
        &mut self,
        ctx: &mut Context<'_>,
        connection: &mut Connection,
        subscription: String,
        position: Position,
    ) {
        self.options.subscription = subscription;
        self.choose_start(position);
        if matches!(self.stage(), Stage::Open | Stage::Opening(_)) {
            self.lifecycle.reopen(ctx, connection);
        }
    }

    /// See [`ClientRequest::ReleasePermits`](crate::client::ClientRequest::ReleasePermits).
    pub fn release_permits(&mut self, ctx: &mut Context<'_>, incarnation: u64, permits: u32) {
        if self.lifecycle.is_open() && self.incarnation == incarnation {
            self.return_permits(ctx, permits.into());
        }
    }

    /// See [`ClientRequest::Ack`](crate::client::ClientRequest::Ack). A receipt is registered as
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

    /// The ids for an ACK in a transaction, which the caller sends. The messages do not count as
    /// acked if they are delivered again.
    pub fn pending_ack_ids(&mut self, acks: &[PendingAck]) -> Vec<MessageIdData> {
        acks.iter().map(|it| self.acks.record_pending(it)).collect()
    }

    /// See [`ClientRequest::Redeliver`](crate::client::ClientRequest::Redeliver).
    pub fn redeliver(&mut self, ctx: &mut Context<'_>, positions: &[Position]) {
        if !self.lifecycle.is_open() {
            // The broker redelivers all unacked messages after a reconnect anyway.
            return;
        }
        if self.options.whole_entries {
            positions
                .iter()
                .for_each(|it| self.acks.record_request(*it));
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

    /// Sends FLOW once half of the window is free.
    fn return_permits(&mut self, ctx: &mut Context<'_>, permits: u64) {
        self.outstanding = self.outstanding.saturating_sub_unsigned(permits);
        let free = self.free_permits();
        if self.window > 0 && free >= self.flow_threshold() {
            let permits = u32::try_from(free).unwrap_or(u32::MAX);
            self.outstanding += i64::from(permits);
            send_flow(ctx, self.options.consumer_id, permits);
        }
    }

    fn free_permits(&self) -> i64 {
        i64::from(self.window).saturating_sub(self.outstanding)
    }

    fn flow_threshold(&self) -> i64 {
        (self.window / 2).max(1).into()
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
