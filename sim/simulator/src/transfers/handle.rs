//! A producer, a consumer or a client of a coordinator, with a session of its own. It reconnects
//! after any failure, and shows the checker its receipts, deliveries and statistics.

use super::{CALL_SESSION, Context, Route, entries, topic_of};
use crate::checks::transactions::{Book, Received, SUBSCRIPTIONS};
use crate::violation::Violation;
use hulse_events::transactions::{TxnId, TxnRequest, TxnResult, coordinator_topic};
use hulse_events::{
    AddConsumer, AddProducer, AdminOp, AdminResult, Delivery, ErrorCode, SessionEvent,
    SubscriptionType, ToTopic, TopicCommand,
};
use hulse_model::{Instant, SessionId, TopicName};
use std::time::Duration;

/// The id of every producer and consumer, and of requests whose response is not awaited.
pub(super) const ID: u64 = 0;

const RECONNECT_DELAY: Duration = Duration::from_millis(15);
const PERMITS: u32 = 40;

#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Coordinator(u64),
    Producer(Book),
    /// With an index into [`SUBSCRIPTIONS`].
    Consumer(usize, SubscriptionType),
}

#[derive(Debug)]
pub(super) enum News {
    /// The response to a request to the coordinator.
    Reply(u64, TxnResult),
    Stored(u64),
    Acked(u64),
    /// The messages of one entry.
    Delivered(Vec<Received>),
    /// A send or an ack has failed.
    Refused(u64),
    Closed(Role),
}

#[derive(Debug)]
pub(super) struct Handle {
    role: Role,
    topic: TopicName,
    connection: Option<(Route, SessionId)>,
    connect_at: Instant,
    is_ready: bool,
    producer_name: String,
    /// When the statistics last showed nothing left to acknowledge.
    drained_at: Option<Instant>,
}

impl Handle {
    pub fn new(role: Role) -> Handle {
        let topic = match role {
            Role::Coordinator(id) => coordinator_topic(id).expect("the id is in range"),
            Role::Producer(book) => topic_of(book),
            Role::Consumer(subscription, _) => topic_of(SUBSCRIPTIONS[subscription].0),
        };
        Handle {
            role,
            topic,
            connection: None,
            connect_at: Instant(0),
            is_ready: false,
            producer_name: String::new(),
            drained_at: None,
        }
    }

    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    pub fn has_drained_since(&self, since: Instant) -> bool {
        self.drained_at > Some(since)
    }

    pub fn send(&self, command: TopicCommand, ctx: &mut Context<'_>) {
        if let Some((route, session)) = &self.connection {
            ctx.brokers.send(
                route,
                ToTopic {
                    topic: self.topic.clone(),
                    session: *session,
                    command,
                },
            );
        }
    }

    /// Returns the id that the reply will have.
    pub fn request(&self, request: TxnRequest, ctx: &mut Context<'_>) -> u64 {
        let request_id = ctx.next_id();
        ctx.log(format_args!("transfers: request {request_id}: {request:?}"));
        let op = Box::new(AdminOp::Transaction(request));
        self.send(TopicCommand::Admin { request_id, op }, ctx);
        request_id
    }

    /// Sends a batch with one message per element, which names the order that it books. Returns the
    /// id that the receipt will have.
    pub fn publish(&self, orders: &[Option<u64>], id: Option<TxnId>, ctx: &mut Context<'_>) -> u64 {
        let Role::Producer(book) = self.role else {
            unreachable!("{:?} cannot publish", self.role)
        };
        let numbers = Vec::from_iter(orders.iter().map(|_| ctx.next_id()));
        for (number, order) in numbers.iter().zip(orders) {
            ctx.shared.checker.on_sent(*number, book, id, *order);
        }
        ctx.log(format_args!(
            "transfers: {numbers:?} go to {book:?} in {id:?}"
        ));
        let publish = entries::encode(&self.producer_name, &numbers, id, ctx);
        self.send(TopicCommand::Publish(publish), ctx);
        numbers[0]
    }

    pub fn close(&mut self, ctx: &mut Context<'_>) {
        self.send(TopicCommand::SessionClosed, ctx);
        (self.connection, self.is_ready, self.drained_at) = (None, false, None);
        self.connect_at = ctx.now.instant.after(RECONNECT_DELAY);
    }

    /// Call once in every step.
    pub fn poll(&mut self, ctx: &mut Context<'_>) -> Result<Vec<News>, Violation> {
        let mut news = Vec::new();
        let Some((route, session)) = &self.connection else {
            self.connect(ctx);
            return Ok(news);
        };
        let (instance, events) = (route.instance, ctx.brokers.receive(route, *session));
        let mut is_open = events.is_some();
        for event in events.unwrap_or_default() {
            if !matches!(
                event,
                SessionEvent::Deliver { .. } | SessionEvent::ConsumerStats(_)
            ) {
                ctx.log(format_args!(
                    "transfers: {:?} at broker {instance}: {event:?}",
                    self.role
                ));
            }
            is_open &= self.handle_event(event, &mut news, ctx)?;
        }
        if !is_open || ctx.misbehaves(300) {
            self.close(ctx);
            news.push(News::Closed(self.role));
        } else if ctx.misbehaves(2000) {
            self.send(
                TopicCommand::Admin {
                    request_id: ID,
                    op: Box::new(AdminOp::Unload),
                },
                ctx,
            );
        } else if self.is_ready && matches!(self.role, Role::Consumer(..)) && ctx.below(32) == 0 {
            self.send(
                TopicCommand::ReadConsumerStats {
                    request_id: ID,
                    consumer_id: ID,
                },
                ctx,
            );
        }
        Ok(news)
    }

    fn connect(&mut self, ctx: &mut Context<'_>) {
        if ctx.now.instant < self.connect_at {
            return;
        }
        let Some(route) = ctx.brokers.find(&self.topic) else {
            return self.close(ctx);
        };
        self.connection = Some((route, SessionId(CALL_SESSION.0 + ctx.next_id())));
        match self.role {
            Role::Coordinator(_) => self.is_ready = true,
            Role::Producer(_) => self.send(
                TopicCommand::AddProducer(Box::new(AddProducer::with_defaults(ID))),
                ctx,
            ),
            Role::Consumer(subscription, kind) => {
                let add = AddConsumer::with_defaults(ID, SUBSCRIPTIONS[subscription].1, kind);
                self.send(TopicCommand::AddConsumer(Box::new(add)), ctx);
            }
        }
    }

    fn is_at_owner(&self, ctx: &Context<'_>) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|(route, _)| ctx.brokers.is_owner(route))
    }

    /// Returns whether the session goes on.
    fn handle_event(
        &mut self,
        event: SessionEvent,
        news: &mut Vec<News>,
        ctx: &mut Context<'_>,
    ) -> Result<bool, Violation> {
        match (event, self.role) {
            (
                SessionEvent::AdminDone { request_id: ID, .. }
                | SessionEvent::ActiveConsumerChanged { .. },
                _,
            ) => {}
            (
                SessionEvent::AdminDone {
                    request_id,
                    result: Ok(AdminResult::Transaction(reply)),
                },
                _,
            ) => news.push(News::Reply(request_id, Ok(reply))),
            (
                SessionEvent::AdminDone {
                    request_id,
                    result: Err(error),
                },
                _,
            ) if matches!(
                error.code,
                ErrorCode::TransactionNotFound | ErrorCode::InvalidTxnStatus
            ) =>
            {
                news.push(News::Reply(request_id, Err(error)))
            }
            (SessionEvent::ProducerReady { name, .. }, _) => {
                (self.producer_name, self.is_ready) = (name, true)
            }
            (
                SessionEvent::Stored {
                    sequence_id,
                    highest_sequence_id,
                    position,
                    ..
                },
                _,
            ) => {
                for number in sequence_id..=highest_sequence_id.unwrap_or(sequence_id) {
                    ctx.shared.checker.on_stored(number, position);
                }
                news.push(News::Stored(sequence_id));
            }
            (
                SessionEvent::NotStored {
                    sequence_id, error, ..
                },
                _,
            ) if error.code == ErrorCode::NotAllowedError => {
                ctx.count("transactions: late sends refused");
                news.push(News::Refused(sequence_id));
            }
            (SessionEvent::Subscribed { .. }, Role::Consumer(subscription, _)) => {
                self.is_ready = true;
                ctx.shared.subscribed.insert(subscription);
                self.send(
                    TopicCommand::Flow {
                        consumer_id: ID,
                        permits: PERMITS,
                    },
                    ctx,
                );
            }
            (SessionEvent::Deliver { deliveries, .. }, Role::Consumer(subscription, _)) => {
                self.on_deliveries(subscription, &deliveries, news, ctx)?;
            }
            (
                SessionEvent::AckDone {
                    request_id,
                    error: None,
                    ..
                },
                _,
            ) => news.push(News::Acked(request_id)),
            (
                SessionEvent::AckDone {
                    request_id,
                    error: Some(error),
                    ..
                },
                _,
            ) if error.code == ErrorCode::TransactionConflict => {
                ctx.count("transactions: conflicts");
                news.push(News::Refused(request_id));
            }
            (SessionEvent::ConsumerStats(stats), Role::Consumer(subscription, _)) => {
                // A new session finds the owner, or its new lease after a split.
                if !self.is_at_owner(ctx) {
                    return Ok(!ctx.draining);
                }
                ctx.shared.checker.check_backlog(
                    subscription,
                    stats.backlog_entries,
                    ctx.now.instant,
                )?;
                self.drained_at = (stats.backlog_entries == 0 && stats.unacked_messages == 0)
                    .then_some(ctx.now.instant);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn on_deliveries(
        &mut self,
        subscription: usize,
        deliveries: &[Delivery],
        news: &mut Vec<News>,
        ctx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        let is_at_owner = self.is_at_owner(ctx);
        self.drained_at = None;
        for delivery in deliveries {
            let messages = entries::decode(delivery)
                .ok_or_else(|| Violation::new("corrupt entry", format!("{delivery:?}")))?;
            ctx.log(format_args!("transfers: {:?} gets {messages:?}", self.role));
            for message in &messages {
                ctx.shared.checker.on_delivered(subscription, message)?;
                // A former owner does not know the acks that its successor has confirmed.
                if is_at_owner {
                    ctx.shared
                        .checker
                        .check_not_held(message.number, ctx.now.instant)?;
                }
            }
            news.push(News::Delivered(messages));
        }
        let bytes = deliveries.iter().map(|it| it.entry.len() as u64).sum();
        let permits = deliveries.iter().map(|it| it.permits).sum();
        self.send(
            TopicCommand::Written {
                consumer_id: ID,
                bytes,
            },
            ctx,
        );
        self.send(
            TopicCommand::Flow {
                consumer_id: ID,
                permits,
            },
            ctx,
        );
        Ok(())
    }
}
