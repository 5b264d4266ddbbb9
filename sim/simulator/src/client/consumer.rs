//! A simulated consumer: it subscribes, holds messages until it acks them, closes and resubscribes.

use super::unacked::{Chunk, UnackedMessages, location};
use super::{Context, SimClient};
use crate::broker::DELAY_TICK;
use crate::checks::order::OrderScope;
use crate::checks::{MessageLocation, MessageName, SubscriptionName};
use crate::history::Observation;
use crate::plan::{ConsumerPlan, DeadLetterPolicy, KeySharedPolicy};
use crate::violation::Violation;
use hulse_client_core::{
    ClientEvent, ClientRequest, IntRange, KeySharedMeta, KeySharedMode, Received, SubType,
    Subscribe,
};
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_model::{ConsumerId, Now};
use std::collections::BTreeMap;
use std::fmt;

/// One consumer.
pub(super) struct SimConsumer {
    pub plan: ConsumerPlan,
    topic: String,
    pub id: ConsumerId,
    pub state: State,
    /// Whether it is subscribed, as far as the client knows.
    pub is_open: bool,
    /// Whether it received the end-of-topic notification.
    reached_end: bool,
    pub unacked: UnackedMessages,
    /// Acks awaiting a receipt, by token.
    pub pending_acks: BTreeMap<u64, PendingAck>,
    pub next_token: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Opening or open.
    Open,
    /// It has sent UNSUBSCRIBE.
    Unsubscribing,
    Closing,
    Closed,
}

/// An ack awaiting its receipt.
#[derive(Clone, Debug)]
pub(super) struct PendingAck {
    pub locations: Vec<MessageLocation>,
    pub is_cumulative: bool,
    /// The broker generation in which the ack was sent.
    pub generation: u32,
}

impl SimConsumer {
    pub fn new(plan: ConsumerPlan, topic: String) -> SimConsumer {
        SimConsumer {
            id: plan.number as ConsumerId,
            plan,
            topic,
            state: State::Closed,
            is_open: false,
            reached_end: false,
            unacked: UnackedMessages::default(),
            pending_acks: BTreeMap::new(),
            next_token: 0,
        }
    }

    pub fn subscribe(&mut self) -> ClientRequest {
        self.state = State::Open;
        let own = self.plan.filter.property(true).into_iter();
        let policies = self.plan.dead_letters.iter();
        let subscription_properties = own.chain(policies.flat_map(DeadLetterPolicy::properties));
        ClientRequest::Subscribe(Subscribe {
            consumer_id: self.id,
            topic: self.topic.clone(),
            subscription: self.plan.subscription.name.to_string(),
            subscription_type: match self.plan.kind {
                SubscriptionType::Exclusive => SubType::Exclusive,
                SubscriptionType::Shared => SubType::Shared,
                SubscriptionType::Failover => SubType::Failover,
                SubscriptionType::KeyShared => SubType::KeyShared,
            },
            initial_position: match self.plan.initial_position {
                InitialPosition::Latest => hulse_client_core::InitialPosition::Latest,
                InitialPosition::Earliest => hulse_client_core::InitialPosition::Earliest,
            },
            queue_size: self.plan.permits,
            name: format!("consumer-{}", self.plan.number),
            priority_level: self.plan.priority_level,
            key_shared_meta: (self.plan.kind == SubscriptionType::KeyShared)
                .then(|| key_shared_meta(self.plan.keys)),
            properties: self.plan.filter.property(false).into_iter().collect(),
            subscription_properties: subscription_properties.collect(),
            ..Subscribe::default()
        })
    }

    pub fn is_done(&self) -> bool {
        self.state == State::Open
            && self.unacked.is_empty()
            && self.unacked.has_no_partial()
            && self.pending_acks.is_empty()
    }

    /// Whether it consumes this topic and has not received the end-of-topic notification.
    pub fn missed_termination(&self, topic: usize) -> bool {
        self.plan.subscription.topic == topic && self.is_open && !self.reached_end
    }

    pub fn is_single_active(&self) -> bool {
        matches!(
            self.plan.kind,
            SubscriptionType::Exclusive | SubscriptionType::Failover
        )
    }

    /// The scope in which a message's order is guaranteed. With Key_Shared, delayed messages are
    /// unordered.
    fn order_scope(&self, received: &Received, generation: u32) -> Option<OrderScope> {
        let is_delayed = received.metadata.deliver_at_time.is_some();
        // A message dead-lettered after one lost delivery stops blocking its key, and a crash may
        // bring it back.
        let policy = self.plan.dead_letters.as_ref();
        let may_skip_order =
            generation > 1 && policy.is_some_and(|policy| policy.deliveries_max <= 1);
        match self.plan.kind {
            SubscriptionType::Exclusive | SubscriptionType::Failover => Some(OrderScope::Producer),
            SubscriptionType::KeyShared
                if !is_delayed
                    && !may_skip_order
                    && self.plan.keys != KeySharedPolicy::OutOfOrder =>
            {
                let key = received.metadata.partition_key.as_deref()?;
                key.parse().ok().map(OrderScope::Key)
            }
            _ => None,
        }
    }

    /// How early a delayed message arrived. Exclusive and Failover subscriptions ignore delays.
    fn early_ms(&self, received: &Received, now: Now) -> u64 {
        let due_ms = received.metadata.deliver_at_time.unwrap_or(0) as u64;
        match self.is_single_active() {
            true => 0,
            false => due_ms.saturating_sub(now.wall.0 + DELAY_TICK.as_millis() as u64),
        }
    }

    fn subscription(&self) -> &SubscriptionName {
        &self.plan.subscription
    }
}

fn chunk_of(received: &Received, message: MessageName) -> Option<Chunk<'_>> {
    let metadata = &received.metadata;
    Some(Chunk {
        uuid: metadata.uuid.as_deref()?,
        index: metadata.chunk_id?,
        count: metadata.num_chunks_from_msg?,
        message,
    })
}

fn key_shared_meta(policy: KeySharedPolicy) -> KeySharedMeta {
    let mode = |mode: KeySharedMode| KeySharedMeta {
        key_shared_mode: Some(mode as i32),
        ..Default::default()
    };
    match policy {
        KeySharedPolicy::InOrder => mode(KeySharedMode::AutoSplit),
        KeySharedPolicy::OutOfOrder => KeySharedMeta {
            allow_out_of_order_delivery: Some(true),
            ..mode(KeySharedMode::AutoSplit)
        },
        KeySharedPolicy::Sticky((first, last)) => KeySharedMeta {
            hash_ranges: vec![IntRange {
                start: Some(first),
                end: Some(last),
            }],
            ..mode(KeySharedMode::Sticky)
        },
    }
}

impl fmt::Display for SimConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "consumer {} of {} {:?}: holds {}, awaits {} receipts",
            self.plan.number,
            self.subscription(),
            self.state,
            self.unacked.len(),
            self.pending_acks.len()
        )
    }
}

impl SimClient {
    pub(super) fn handle_consumer_event(
        &mut self,
        event: ClientEvent,
        ctx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        match event {
            ClientEvent::Subscribed {
                consumer_id,
                incarnation,
            } => {
                ctx.counts.add(if incarnation == 1 {
                    "consumers subscribed"
                } else {
                    "consumers reopened"
                });
                if let Some(consumer) = self.consumer(consumer_id) {
                    // Its unacked messages will be redelivered, possibly to other consumers.
                    consumer.unacked.clear();
                    consumer.is_open = true;
                    consumer.reached_end = false;
                    let filter = consumer.plan.filter;
                    if !consumer.plan.is_recreated {
                        let confirmed = &mut ctx.history.confirmed;
                        confirmed.on_subscribed(consumer.subscription(), filter);
                    }
                    ctx.log(format_args!(
                        "consumer {consumer_id} subscribed to {}",
                        consumer.subscription()
                    ));
                }
                Ok(())
            }
            ClientEvent::SubscribeFailed { consumer_id, error } => {
                ctx.counts.add("consumers rejected");
                ctx.log(format_args!("consumer {consumer_id} was rejected: {error}"));
                self.on_consumer_closed(consumer_id);
                Ok(())
            }
            ClientEvent::ConsumerClosed { consumer_id } => {
                ctx.log(format_args!("consumer {consumer_id} closed"));
                self.on_consumer_closed(consumer_id);
                Ok(())
            }
            ClientEvent::Message(received) => self.handle_message(&received, ctx),
            ClientEvent::Unreadable {
                consumer_id,
                position,
                problem,
            } => Err(Violation::new(
                "entry integrity",
                format!("consumer {consumer_id} cannot read the entry at {position}: {problem}"),
            )),
            ClientEvent::AckConfirmed {
                consumer_id,
                token,
                error,
            } => {
                match &error {
                    None => ctx.counts.add("acks with receipts confirmed"),
                    Some(error) => {
                        ctx.counts.add("acks with receipts rejected or interrupted");
                        ctx.log(format_args!(
                            "consumer {consumer_id}: ack {token} is not confirmed: {error}"
                        ));
                    }
                }
                self.handle_ack_receipt(consumer_id, token, error.is_none(), ctx);
                Ok(())
            }
            ClientEvent::ReachedEndOfTopic { consumer_id } => {
                ctx.log(format_args!(
                    "consumer {consumer_id} reached the end of the topic"
                ));
                if let Some(consumer) = self.consumer(consumer_id) {
                    consumer.reached_end = true;
                }
                Ok(())
            }
            ClientEvent::ActiveConsumerChanged {
                consumer_id,
                is_active,
            } => {
                ctx.counts.add("active consumer changes");
                ctx.log(format_args!("consumer {consumer_id} active: {is_active}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn consumer(&mut self, id: ConsumerId) -> Option<&mut SimConsumer> {
        self.consumers.iter_mut().find(|consumer| consumer.id == id)
    }

    fn on_consumer_closed(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.consumer(id) {
            consumer.state = State::Closed;
            consumer.is_open = false;
            consumer.unacked.clear();
        }
    }

    fn handle_message(
        &mut self,
        received: &Received,
        ctx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        let generation = self.generation;
        let Some(consumer) = self.consumer(received.consumer_id) else {
            return Ok(());
        };
        let Some(message) = MessageName::from_payload(&received.payload) else {
            let text = format!("unrecognized payload at {}", received.id.position);
            return Err(Violation::new("entry integrity", text));
        };
        let observation = Observation {
            subscription: &consumer.plan.subscription,
            starts_at_latest: consumer.plan.initial_position == InitialPosition::Latest,
            order_scope: consumer.order_scope(received, generation),
            message,
            location: location(received.id),
            generation,
            early_ms: consumer.early_ms(received, ctx.now),
            is_recreated: consumer.plan.is_recreated,
        };
        ctx.log(format_args!(
            "consumer {} gets {message} at {} (redelivery {})",
            received.consumer_id, observation.location, received.redelivery_count
        ));
        let is_open = consumer.state == State::Open;
        let history = &mut *ctx.history;
        if let Some(origin) = &consumer.plan.reads_dead_letters_of {
            // The message was published to another topic. The shard checker validates its
            // dead-lettering.
            history.on_entry(&observation)?;
            history.confirmed.on_dead_letter(origin, message)?;
        } else if let Some(chunk) = chunk_of(received, message) {
            history.on_entry(&observation)?;
            ctx.counts.add("chunks received");
            if consumer.unacked.add_chunk(received.id, &chunk) {
                ctx.counts.add("chunked messages reassembled");
                if observation.is_recreated {
                    history.reassembled.insert(message);
                }
                // The first chunks of an abandoned message may have been acked before the last one
                // arrived.
                let is_abandoned = history.confirmed.is_abandoned(message);
                let order_scope = observation.order_scope.filter(|_| !is_abandoned);
                history.on_message(&Observation {
                    order_scope,
                    ..observation
                })?;
            }
            return Ok(());
        } else {
            history.on_message(&observation)?;
        }
        if is_open {
            consumer.unacked.add(received.id);
        }
        Ok(())
    }

    fn handle_ack_receipt(
        &mut self,
        id: ConsumerId,
        token: u64,
        confirmed: bool,
        ctx: &mut Context<'_>,
    ) {
        let Some(consumer) = self.consumer(id) else {
            return;
        };
        let Some(pending) = consumer.pending_acks.remove(&token).filter(|_| confirmed) else {
            return;
        };
        let receipts = &mut ctx.history.receipts;
        for location in pending.locations {
            if pending.is_cumulative {
                receipts.confirm_cumulative(consumer.subscription(), location, pending.generation);
            } else {
                receipts.confirm_individual(consumer.subscription(), location, pending.generation);
            }
        }
    }
}
