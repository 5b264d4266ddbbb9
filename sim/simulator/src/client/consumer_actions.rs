//! Random consumer actions: ack, redeliver, seek, close and unsubscribe.

use super::consumer::{PendingAck, SimConsumer, State};
use super::unacked::location;
use super::{Context, SimClient};
use crate::plan::AckMode;
use crate::violation::Violation;
use hulse_client_core::{Ack, ClientRequest};
use hulse_model::Position;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSeek, CommandUnsubscribe, MessageIdData};

/// Above any request id that the client generates itself.
const SEEK_REQUEST_BASE: u64 = 1 << 40;

const UNSUBSCRIBE_REQUEST_BASE: u64 = 1 << 41;

impl SimClient {
    pub(super) fn step_consumers(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        for index in 0..self.consumers.len() {
            let generation = self.generation;
            if !ctx.draining && ctx.rng.chance(1, 400) {
                self.seek_back(index, ctx);
            }
            let consumer = &mut self.consumers[index];
            if !consumer.unacked.has_no_partial() {
                let (confirmed, name) = (&ctx.history.confirmed, &consumer.plan.subscription);
                let reassembled = &ctx.history.reassembled;
                let is_recreated = consumer.plan.is_recreated;
                consumer
                    .unacked
                    .abandon_partial(|message, has_begun| match is_recreated {
                        // A recreated subscription may start in the middle of a chunked message.
                        true if !has_begun || reassembled.contains(&message) => true,
                        true => confirmed.is_abandoned(message),
                        false => confirmed.is_settled(name, message, has_begun),
                    });
            }
            let request = match consumer.state {
                State::Closing => None,
                State::Closed if ctx.draining || ctx.rng.chance(1, 4) => Some(consumer.subscribe()),
                State::Closed => None,
                State::Unsubscribing if ctx.draining || ctx.rng.chance(1, 4) => {
                    consumer.state = State::Closing;
                    Some(ClientRequest::CloseConsumer(consumer.id))
                }
                State::Unsubscribing => None,
                State::Open
                    if consumer.plan.is_recreated && !ctx.draining && ctx.rng.chance(1, 100) =>
                {
                    self.unsubscribe(index, ctx);
                    None
                }
                State::Open if !ctx.draining && ctx.rng.chance(1, 150) => {
                    consumer.state = State::Closing;
                    ctx.counts.add("consumers closed");
                    Some(ClientRequest::CloseConsumer(consumer.id))
                }
                State::Open if consumer.unacked.is_empty() => None,
                State::Open if !ctx.draining && ctx.rng.chance(1, 30) => {
                    consumer.request_redelivery(ctx)
                }
                State::Open if ctx.draining || ctx.rng.chance(1, 2) => {
                    consumer.acknowledge(generation, ctx)
                }
                State::Open => None,
            };
            if let Some(request) = request {
                self.request(request, ctx)?;
            }
        }
        Ok(())
    }

    /// Unless forced, the broker rejects this while other consumers are connected.
    fn unsubscribe(&mut self, index: usize, ctx: &mut Context<'_>) {
        let consumer = &mut self.consumers[index];
        if !consumer.is_open {
            return;
        }
        consumer.state = State::Unsubscribing;
        let id = consumer.id;
        let force = ctx.rng.chance(1, 4);
        ctx.counts.add("unsubscribes requested");
        ctx.log(format_args!("consumer {id} unsubscribes, force: {force}"));
        self.send_raw(Cmd::Unsubscribe(CommandUnsubscribe {
            consumer_id: Some(id),
            request_id: Some(UNSUBSCRIBE_REQUEST_BASE + id),
            force: Some(force),
        }));
    }

    /// Seeks to the consumer's first unacked message while acks are in flight. Exclusive and
    /// Failover only: otherwise other consumers may not have seen the earlier messages.
    fn seek_back(&mut self, index: usize, ctx: &mut Context<'_>) {
        let consumer = &self.consumers[index];
        let first = consumer.unacked.first();
        let Some(first) = first.filter(|_| consumer.is_open && consumer.is_single_active()) else {
            return;
        };
        ctx.counts.add("seeks");
        let (id, subscription) = (consumer.id, &consumer.plan.subscription);
        ctx.history.receipts.on_seek(subscription);
        ctx.log(format_args!("consumer {id} seeks to {first}"));
        let (ledger, entry) = first.to_wire();
        self.send_raw(Cmd::Seek(CommandSeek {
            consumer_id: Some(id),
            request_id: Some(SEEK_REQUEST_BASE + id),
            message_id: Some(MessageIdData {
                ledger_id: Some(ledger),
                entry_id: Some(entry),
                ..Default::default()
            }),
            ..Default::default()
        }));
    }
}

impl SimConsumer {
    /// Shared and Key_Shared consumers request specific entries; the others request everything.
    fn request_redelivery(&mut self, ctx: &mut Context<'_>) -> Option<ClientRequest> {
        let mut positions: Vec<Position> = Vec::new();
        if !self.is_single_active() {
            let rng = &mut *ctx.rng;
            let some = self.unacked.take(|_| rng.chance(1, 2));
            positions = some.iter().map(|held| held.position).collect();
            positions.dedup();
            // The rest of each batch is redelivered too.
            self.unacked.take(|held| positions.contains(&held.position));
        }
        if positions.is_empty() {
            self.unacked.clear_complete();
        }
        ctx.counts.add("redeliveries requested");
        ctx.log(format_args!(
            "consumer {} requests redelivery of {}",
            self.id,
            format_positions(&positions)
        ));
        Some(ClientRequest::Redeliver {
            consumer_id: self.id,
            positions,
        })
    }

    /// Acks some unacked messages, or all of them while draining.
    fn acknowledge(&mut self, generation: u32, ctx: &mut Context<'_>) -> Option<ClientRequest> {
        let chosen = self.unacked.get(ctx.rng.below(self.unacked.len() as u64))?;
        let (ack, done) = match self.plan.acks {
            AckMode::Cumulative => {
                let wanted = if ctx.draining {
                    self.unacked.latest()?
                } else {
                    chosen
                };
                let up_to = self.unacked.cumulative_ack_limit(wanted)?;
                let done = self.unacked.take(|held| location(*held) <= location(up_to));
                (Ack::Cumulative(up_to), done)
            }
            AckMode::Individual => {
                let draining = ctx.draining;
                let done = self
                    .unacked
                    .take(|held| draining || held.position == chosen.position);
                (Ack::Individual(done.clone()), done)
            }
            AckMode::BatchIndex => {
                let rng = &mut *ctx.rng;
                let draining = ctx.draining;
                let done = self
                    .unacked
                    .take(|held| draining || *held == chosen || rng.chance(1, 3));
                (Ack::Individual(done.clone()), done)
            }
        };
        let wants_receipt = ctx.rng.chance(1, 3);
        let receipt = wants_receipt.then(|| self.await_receipt(&ack, generation));
        ctx.counts.add(if wants_receipt {
            "acks with receipts sent"
        } else {
            "acks without receipts sent"
        });
        if ctx.trace.is_enabled() {
            ctx.log(format_args!(
                "consumer {} acks {} (receipt {receipt:?})",
                self.id,
                format_ack(&ack, done.len())
            ));
        }
        Some(ClientRequest::Ack {
            consumer_id: self.id,
            ack,
            receipt,
        })
    }

    fn await_receipt(&mut self, ack: &Ack, generation: u32) -> u64 {
        self.next_token += 1;
        let (locations, is_cumulative) = match ack {
            Ack::Individual(ids) => (ids.iter().map(|id| location(*id)).collect(), false),
            Ack::Cumulative(id) => (vec![location(*id)], true),
        };
        self.pending_acks.insert(
            self.next_token,
            PendingAck {
                locations,
                is_cumulative,
                generation,
            },
        );
        self.next_token
    }
}

fn format_positions(positions: &[Position]) -> String {
    match positions {
        [] => "everything".to_owned(),
        some => some
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(" "),
    }
}

fn format_ack(ack: &Ack, messages: usize) -> String {
    match ack {
        Ack::Cumulative(id) => format!("everything up to {} ({messages} held)", location(*id)),
        Ack::Individual(ids) => ids
            .iter()
            .map(|id| location(*id).to_string())
            .collect::<Vec<_>>()
            .join(" "),
    }
}
