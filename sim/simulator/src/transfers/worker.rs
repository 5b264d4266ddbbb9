//! A client that runs one transaction at a time. It commits only after all receipts, and repeats
//! its requests to the coordinator until they are answered.

use super::Context;
use super::handle::{Handle, ID, News, Role};
use crate::checks::transactions::{Book, Received, SUBSCRIPTIONS};
use crate::violation::Violation;
use hulse_events::transactions::{
    Actor, BatchSize, TxnAck, TxnId, TxnReply, TxnRequest, TxnResult, TxnUse,
};
use hulse_events::{AckId, AckKind, ErrorCode, SubscriptionType, TopicCommand};
use hulse_model::{AckSet, Instant};
use std::collections::BTreeSet;
use std::time::Duration;

/// Longer than any run and any jump of the clock.
const LONG_TIMEOUT_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// No orders are written while this many wait.
const WAITING_ORDERS_MAX: usize = 24;

#[derive(Debug)]
pub(super) struct Worker {
    coordinator: Handle,
    producers: Vec<Handle>,
    consumer: Option<Handle>,
    ack_kind: AckKind,
    inbox: BTreeSet<Received>,
    state: State,
    /// The requests of this state that have no response yet.
    awaited: BTreeSet<u64>,
    id: TxnId,
    may_time_out: bool,
    /// The orders that the transaction took from the inbox, until their ack is confirmed.
    unconfirmed: Vec<Received>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Beginning,
    Adding,
    Working,
    /// Everything is confirmed, and the transaction stays open until then.
    Lingering(Instant),
    Ending {
        commit: bool,
    },
}

impl Worker {
    pub fn for_orders(coordinator: u64) -> Worker {
        Worker {
            coordinator: Handle::new(Role::Coordinator(coordinator)),
            producers: vec![Handle::new(Role::Producer(Book::Orders))],
            consumer: None,
            ack_kind: AckKind::Individual,
            inbox: BTreeSet::new(),
            state: State::Idle,
            awaited: BTreeSet::new(),
            id: TxnId::default(),
            may_time_out: false,
            unconfirmed: Vec::new(),
        }
    }

    pub fn for_transfers(coordinator: u64, kind: SubscriptionType, ack_kind: AckKind) -> Worker {
        Worker {
            producers: [Book::Debits, Book::Credits]
                .map(Role::Producer)
                .map(Handle::new)
                .into(),
            consumer: Some(Handle::new(Role::Consumer(0, kind))),
            ack_kind,
            ..Worker::for_orders(coordinator)
        }
    }

    pub fn is_idle(&self) -> bool {
        self.state == State::Idle
    }

    pub fn has_drained_since(&self, since: Instant) -> bool {
        self.consumer
            .as_ref()
            .is_none_or(|it| it.has_drained_since(since))
    }

    pub fn close(&mut self, ctx: &mut Context<'_>) {
        self.handles().for_each(|handle| handle.close(ctx));
    }

    fn handles(&mut self) -> impl Iterator<Item = &mut Handle> {
        self.producers
            .iter_mut()
            .chain(&mut self.consumer)
            .chain([&mut self.coordinator])
    }

    pub fn step(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        let mut all = Vec::new();
        for handle in self.handles() {
            all.append(&mut handle.poll(ctx)?);
        }
        for news in all {
            self.handle_news(news, ctx)?;
        }
        if self.awaited.is_empty() && self.coordinator.is_ready() {
            self.advance(ctx);
        }
        // It keeps the messages, so that transactions compete for them.
        if let Some(consumer) = &self.consumer
            && self.ack_kind == AckKind::Individual
            && ctx.misbehaves(100)
        {
            consumer.send(
                TopicCommand::Redeliver {
                    consumer_id: ID,
                    positions: Vec::new(),
                    epoch: None,
                },
                ctx,
            );
        }
        Ok(())
    }

    fn enter(&mut self, state: State) {
        self.state = state;
        self.awaited.clear();
    }

    fn handle_news(&mut self, news: News, ctx: &mut Context<'_>) -> Result<(), Violation> {
        match news {
            News::Delivered(orders) => self.inbox.extend(orders),
            News::Reply(request, result) if self.awaited.remove(&request) => {
                self.on_reply(result, ctx)?
            }
            News::Stored(request) => _ = self.awaited.remove(&request),
            News::Acked(request) if self.awaited.remove(&request) => {
                for order in self.unconfirmed.drain(..) {
                    ctx.shared.checker.on_held(self.id, &order, ctx.now.instant);
                }
            }
            News::Refused(request) if self.awaited.contains(&request) => {
                self.enter(State::Ending { commit: false })
            }
            News::Closed(Role::Coordinator(_)) if self.state != State::Working => {
                self.awaited.clear()
            }
            News::Closed(role @ (Role::Producer(_) | Role::Consumer(..))) => {
                if matches!(role, Role::Consumer(..)) {
                    self.inbox.clear();
                }
                if self.state == State::Working && !self.awaited.is_empty() {
                    self.enter(State::Ending { commit: false });
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn advance(&mut self, ctx: &mut Context<'_>) {
        let (id, actor) = (self.id, Actor::Unrestricted);
        let request = match self.state {
            State::Idle if !self.has_work(ctx) => return,
            State::Idle | State::Beginning => {
                (self.state, self.may_time_out) = (State::Beginning, ctx.misbehaves(5));
                let timeout_ms = if self.may_time_out {
                    ctx.below(100)
                } else {
                    LONG_TIMEOUT_MS
                };
                TxnRequest::Begin {
                    owner: None,
                    timeout_ms,
                }
            }
            State::Adding => {
                let sends = self.producers.iter().map(|it| (it.topic().clone(), None));
                let acks = self
                    .consumer
                    .iter()
                    .map(|it| (it.topic().clone(), Some(SUBSCRIPTIONS[0].1.to_owned())));
                TxnRequest::Add {
                    id,
                    actor,
                    participants: sends.chain(acks).collect(),
                }
            }
            State::Working if self.may_time_out && ctx.misbehaves(3) => {
                ctx.count("transactions: abandoned");
                return self.finish(false, ctx);
            }
            State::Working => {
                let pause =
                    Duration::from_millis(if ctx.misbehaves(5) { ctx.below(150) } else { 0 });
                return self.enter(State::Lingering(ctx.now.instant.after(pause)));
            }
            State::Lingering(until) if ctx.now.instant < until => return,
            // Aborts go on during the drain, where no reconnect makes up for a missing redelivery.
            State::Lingering(_) => {
                return self.enter(State::Ending {
                    commit: ctx.below(4) > 0,
                });
            }
            State::Ending { commit } => {
                ctx.shared.checker.on_ending(id, commit);
                TxnRequest::End { id, actor, commit }
            }
        };
        self.awaited.insert(self.coordinator.request(request, ctx));
    }

    fn has_work(&self, ctx: &Context<'_>) -> bool {
        let has_input = match self.consumer {
            Some(_) => !self.inbox.is_empty(),
            None => !ctx.draining && ctx.shared.checker.waiting_orders() < WAITING_ORDERS_MAX,
        };
        has_input && ctx.has_subscriptions() && self.producers.iter().all(Handle::is_ready)
    }

    fn on_reply(&mut self, result: TxnResult, ctx: &mut Context<'_>) -> Result<(), Violation> {
        let is_committed = match (self.state, result) {
            (_, Ok(TxnReply::Begun(id))) => {
                (self.id, self.state) = (id, State::Adding);
                return ctx.shared.checker.on_begun(id, self.may_time_out);
            }
            (State::Ending { commit }, Ok(_)) => commit,
            (_, Ok(_)) => {
                self.work(ctx);
                return Ok(());
            }
            (_, Err(error)) => error.code == ErrorCode::InvalidTxnStatus,
        };
        ctx.shared.checker.on_ended(self.id, is_committed)?;
        if ctx.misbehaves(5) {
            ctx.count("transactions: ended again");
            // The next request may reach a former owner.
            self.coordinator.close(ctx);
            self.enter(State::Ending {
                commit: ctx.below(3) > 0,
            });
            return Ok(());
        }
        ctx.count(if is_committed {
            "transactions: committed"
        } else {
            "transactions: aborted or timed out"
        });
        if !is_committed && self.producers[0].is_ready() && ctx.misbehaves(3) {
            self.producers[0].publish(&[None], Some(self.id), ctx);
        }
        self.finish(is_committed, ctx);
        Ok(())
    }

    fn work(&mut self, ctx: &mut Context<'_>) {
        if !self.has_work(ctx) {
            return self.enter(State::Ending { commit: false });
        }
        self.enter(State::Working);
        let count = 1 + ctx.below(6) as usize;
        let mut orders = vec![None; count];
        if let Some(consumer) = &self.consumer {
            self.unconfirmed = std::iter::from_fn(|| self.inbox.pop_first())
                .take(count)
                .collect();
            orders = self.unconfirmed.iter().map(|it| Some(it.number)).collect();
            let ack = self.ack(ctx.next_id());
            ctx.log(format_args!("transfers: {ack:?}"));
            self.awaited.insert(ack.request_id);
            consumer.send(TopicCommand::TransactionalAck(Box::new(ack)), ctx);
        }
        for producer in &self.producers {
            for batch in orders.chunks(1 + ctx.below(4) as usize) {
                self.awaited
                    .insert(producer.publish(batch, Some(self.id), ctx));
                if ctx.misbehaves(4) {
                    self.awaited.insert(producer.publish(&[None], None, ctx));
                }
            }
        }
        if ctx.misbehaves(10) {
            // The abort races with the sends and the ack.
            self.enter(State::Ending { commit: false });
        }
    }

    fn ack(&self, request_id: u64) -> TxnAck {
        let is_cumulative = self.ack_kind == AckKind::Cumulative;
        let skipped = if is_cumulative {
            self.unconfirmed.len() - 1
        } else {
            0
        };
        let ids = self.unconfirmed[skipped..].iter().map(|order| {
            let mut remaining = AckSet::full(order.batch_size);
            let first = if is_cumulative { 0 } else { order.index };
            (first..=order.index).for_each(|index| remaining.clear(index));
            let remaining = Some(remaining).filter(|set| !set.is_empty());
            (
                AckId {
                    position: order.position,
                    remaining,
                },
                BatchSize::Exact(order.batch_size),
            )
        });
        TxnAck {
            request_id,
            consumer_id: ID,
            transaction: TxnUse {
                id: self.id,
                actor: Actor::Unrestricted,
                is_untagged: false,
            },
            kind: self.ack_kind,
            ids: ids.collect(),
        }
    }

    fn finish(&mut self, is_committed: bool, ctx: &mut Context<'_>) {
        // Unasked, the broker redelivers only what an individual ack has held.
        let needs_redelivery =
            !self.unconfirmed.is_empty() || (self.ack_kind == AckKind::Cumulative && !is_committed);
        if needs_redelivery && let Some(consumer) = &mut self.consumer {
            consumer.close(ctx);
            self.inbox.clear();
            self.unconfirmed.clear();
        }
        self.enter(State::Idle);
    }
}
