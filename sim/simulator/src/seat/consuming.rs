//! A consumer's application: it subscribes, holds what comes until it acknowledges it, leaves and comes back.

use super::holding::{Chunk, Holding, place};
use super::{Seat, Surroundings};
use crate::checks::order::Line;
use crate::checks::{MessageName, MessagePlace, SubscriptionName};
use crate::history::Sight;
use crate::house::DELAY_TICK;
use crate::plan::{ConsumerPlan, DeadLetterWish, KeyHabit};
use crate::violation::Violation;
use hulse_client_core::{
    ClientAsk, ClientEvent, IntRange, KeySharedMeta, KeySharedMode, Received, SubType, Subscribe,
};
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_model::{ConsumerId, Now};
use std::collections::BTreeMap;
use std::fmt;

/// One consumer.
pub(super) struct ConsumerAtWork {
    pub plan: ConsumerPlan,
    topic: String,
    pub id: ConsumerId,
    pub state: State,
    /// The broker has it, as far as the client knows.
    pub is_open: bool,
    /// It was told that it has everything, and that nothing more will come.
    knows_end: bool,
    /// Received and not acknowledged.
    pub held: Holding,
    /// Acks without the receipt that was asked for.
    pub awaited: BTreeMap<u64, AwaitedReceipt>,
    pub next_token: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The client opens it, or has it open.
    In,
    /// It has asked for the end of its subscription.
    Unsubscribing,
    Leaving,
    Away,
}

/// What a receipt will be for.
#[derive(Clone, Debug)]
pub(super) struct AwaitedReceipt {
    pub places: Vec<MessagePlace>,
    pub is_cumulative: bool,
    /// The life of the house in which the ack was sent.
    pub life: u32,
}

impl ConsumerAtWork {
    pub fn new(plan: ConsumerPlan, topic: String) -> ConsumerAtWork {
        ConsumerAtWork {
            id: plan.number as ConsumerId,
            plan,
            topic,
            state: State::Away,
            is_open: false,
            knows_end: false,
            held: Holding::default(),
            awaited: BTreeMap::new(),
            next_token: 0,
        }
    }

    pub fn subscribe(&mut self) -> ClientAsk {
        self.state = State::In;
        let own = self.plan.wants.property(true).into_iter();
        let wishes = self.plan.dead_letters.iter();
        let subscription_properties = own.chain(wishes.flat_map(DeadLetterWish::properties));
        ClientAsk::Subscribe(Subscribe {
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
            keys: (self.plan.kind == SubscriptionType::KeyShared)
                .then(|| key_shared_meta(self.plan.keys)),
            properties: self.plan.wants.property(false).into_iter().collect(),
            subscription_properties: subscription_properties.collect(),
            says_took: false,
        })
    }

    pub fn is_done(&self) -> bool {
        self.state == State::In
            && self.held.is_empty()
            && self.held.is_whole()
            && self.awaited.is_empty()
    }

    /// Whether its topic is this one, and nobody told it that it has everything.
    pub fn misses_end(&self, topic: usize) -> bool {
        self.plan.subscription.topic == topic && self.is_open && !self.knows_end
    }

    pub fn is_single(&self) -> bool {
        matches!(
            self.plan.kind,
            SubscriptionType::Exclusive | SubscriptionType::Failover
        )
    }

    /// With which others a message keeps its order. Whoever shares gets delayed ones when their time has come.
    fn line_of(&self, received: &Received, life: u32) -> Option<Line> {
        let is_delayed = received.metadata.deliver_at_time.is_some();
        // Given up after a delivery that got lost, it holds up nobody, and a crash may bring it back.
        let wish = self.plan.dead_letters.as_ref();
        let goes_soon = life > 1 && wish.is_some_and(|wish| wish.deliveries_max <= 1);
        match self.plan.kind {
            SubscriptionType::Exclusive | SubscriptionType::Failover => Some(Line::Producer),
            SubscriptionType::KeyShared
                if !is_delayed && !goes_soon && self.plan.keys != KeyHabit::OutOfOrder =>
            {
                let key = received.metadata.partition_key.as_deref()?;
                key.parse().ok().map(Line::Key)
            }
            _ => None,
        }
    }

    /// How much too early a message came. Whoever has everything to himself does not wait.
    fn early_ms(&self, received: &Received, now: Now) -> u64 {
        let due_ms = received.metadata.deliver_at_time.unwrap_or(0) as u64;
        match self.is_single() {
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

fn key_shared_meta(habit: KeyHabit) -> KeySharedMeta {
    let mode = |mode: KeySharedMode| KeySharedMeta {
        key_shared_mode: Some(mode as i32),
        ..Default::default()
    };
    match habit {
        KeyHabit::InOrder => mode(KeySharedMode::AutoSplit),
        KeyHabit::OutOfOrder => KeySharedMeta {
            allow_out_of_order_delivery: Some(true),
            ..mode(KeySharedMode::AutoSplit)
        },
        KeyHabit::Sticky((first, last)) => KeySharedMeta {
            hash_ranges: vec![IntRange {
                start: Some(first),
                end: Some(last),
            }],
            ..mode(KeySharedMode::Sticky)
        },
    }
}

impl fmt::Display for ConsumerAtWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "consumer {} of {} {:?}: holds {}, awaits {} receipts",
            self.plan.number,
            self.subscription(),
            self.state,
            self.held.len(),
            self.awaited.len()
        )
    }
}

impl Seat {
    pub(super) fn consumer_event(
        &mut self,
        event: ClientEvent,
        around: &mut Surroundings<'_>,
    ) -> Result<(), Violation> {
        match event {
            ClientEvent::Subscribed {
                consumer_id,
                incarnation,
            } => {
                around.counts.add(if incarnation == 1 {
                    "consumers subscribed"
                } else {
                    "consumers reopened"
                });
                if let Some(consumer) = self.consumer(consumer_id) {
                    // Whatever it held comes again, to it or to others.
                    consumer.held.clear();
                    consumer.is_open = true;
                    consumer.knows_end = false;
                    let wants = consumer.plan.wants;
                    if !consumer.plan.is_fickle {
                        let confirmed = &mut around.history.confirmed;
                        confirmed.subscribed(consumer.subscription(), wants);
                    }
                    around.say(format_args!(
                        "consumer {consumer_id} of {} is in",
                        consumer.subscription()
                    ));
                }
                Ok(())
            }
            ClientEvent::SubscribeFailed { consumer_id, error } => {
                around.counts.add("consumers refused");
                around.say(format_args!("consumer {consumer_id} is refused: {error}"));
                self.left(consumer_id);
                Ok(())
            }
            ClientEvent::ConsumerClosed { consumer_id } => {
                around.say(format_args!("consumer {consumer_id} has left"));
                self.left(consumer_id);
                Ok(())
            }
            ClientEvent::Message(received) => self.message_came(&received, around),
            ClientEvent::Unreadable {
                consumer_id,
                position,
                problem,
            } => Err(Violation::new(
                "entry as sent",
                format!("consumer {consumer_id} cannot read the entry at {position}: {problem}"),
            )),
            ClientEvent::AckConfirmed {
                consumer_id,
                token,
                error,
            } => {
                match &error {
                    None => around.counts.add("acks with receipts confirmed"),
                    Some(error) => {
                        around.counts.add("acks with receipts refused or cut off");
                        around.say(format_args!(
                            "consumer {consumer_id}: ack {token} is not confirmed: {error}"
                        ));
                    }
                }
                self.receipt_came(consumer_id, token, error.is_none(), around);
                Ok(())
            }
            ClientEvent::ReachedEndOfTopic { consumer_id } => {
                around.say(format_args!("consumer {consumer_id} hears of the end"));
                if let Some(consumer) = self.consumer(consumer_id) {
                    consumer.knows_end = true;
                }
                Ok(())
            }
            ClientEvent::ActiveConsumerChanged {
                consumer_id,
                is_active,
            } => {
                around.counts.add("active consumer changes");
                around.say(format_args!(
                    "consumer {consumer_id} hears: active {is_active}"
                ));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn consumer(&mut self, id: ConsumerId) -> Option<&mut ConsumerAtWork> {
        self.consumers.iter_mut().find(|consumer| consumer.id == id)
    }

    fn left(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.consumer(id) {
            consumer.state = State::Away;
            consumer.is_open = false;
            consumer.held.clear();
        }
    }

    fn message_came(
        &mut self,
        received: &Received,
        around: &mut Surroundings<'_>,
    ) -> Result<(), Violation> {
        let life = self.life;
        let Some(consumer) = self.consumer(received.consumer_id) else {
            return Ok(());
        };
        let Some(message) = MessageName::of_payload(&received.payload) else {
            let text = format!("the payload at {} is none of ours", received.id.position);
            return Err(Violation::new("entry as sent", text));
        };
        let sight = Sight {
            subscription: &consumer.plan.subscription,
            begins_late: consumer.plan.initial_position == InitialPosition::Latest,
            line: consumer.line_of(received, life),
            message,
            place: place(received.id),
            life,
            early_ms: consumer.early_ms(received, around.now),
            is_fickle: consumer.plan.is_fickle,
        };
        around.say(format_args!(
            "consumer {} gets {message} at {} (redelivery {})",
            received.consumer_id, sight.place, received.redelivery_count
        ));
        let is_in = consumer.state == State::In;
        let history = &mut *around.history;
        if let Some(origin) = &consumer.plan.reads_dead_letters_of {
            // It was sent to another topic; the door knows whether it was given up rightly.
            history.seen_entry(&sight)?;
            history.confirmed.given_up_by(origin, message)?;
        } else if let Some(chunk) = chunk_of(received, message) {
            history.seen_entry(&sight)?;
            around.counts.add("chunks received");
            if consumer.held.add_chunk(received.id, &chunk) {
                around.counts.add("messages put together");
                if sight.is_fickle {
                    history.put_together.insert(message);
                }
                // Its first chunks may have been done before the last one came.
                let is_given_up = history.confirmed.is_given_up(message);
                let line = sight.line.filter(|_| !is_given_up);
                history.seen(&Sight { line, ..sight })?;
            }
            return Ok(());
        } else {
            history.seen(&sight)?;
        }
        if is_in {
            consumer.held.add(received.id);
        }
        Ok(())
    }

    fn receipt_came(
        &mut self,
        id: ConsumerId,
        token: u64,
        confirmed: bool,
        around: &mut Surroundings<'_>,
    ) {
        let Some(consumer) = self.consumer(id) else {
            return;
        };
        let Some(awaited) = consumer.awaited.remove(&token).filter(|_| confirmed) else {
            return;
        };
        let receipts = &mut around.history.receipts;
        for place in awaited.places {
            if awaited.is_cumulative {
                receipts.confirmed_through(consumer.subscription(), place, awaited.life);
            } else {
                receipts.confirmed(consumer.subscription(), place, awaited.life);
            }
        }
    }
}
