//! What a consumer's application does with the messages it holds.

use super::consuming::{AwaitedReceipt, ConsumerAtWork, State};
use super::holding::place;
use super::{Seat, Surroundings};
use crate::plan::AckHabit;
use crate::violation::Violation;
use hulse_client_core::{Ack, ClientAsk};
use hulse_model::Position;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSeek, CommandUnsubscribe, MessageIdData};

/// No request of the client itself has such a number.
const SEEK: u64 = 1 << 40;

/// Nor such a one.
const UNSUBSCRIBE: u64 = 1 << 41;

impl Seat {
    pub(super) fn work_on_held(&mut self, around: &mut Surroundings<'_>) -> Result<(), Violation> {
        for at in 0..self.consumers.len() {
            let life = self.life;
            if !around.calm && around.dice.chance(1, 400) {
                self.go_back(at, around);
            }
            let consumer = &mut self.consumers[at];
            if !consumer.held.is_whole() {
                let (confirmed, name) = (&around.history.confirmed, &consumer.plan.subscription);
                let put_together = &around.history.put_together;
                let is_fickle = consumer.plan.is_fickle;
                consumer
                    .held
                    .give_up_parts(|message, has_begun| match is_fickle {
                        // It may have begun in the middle.
                        true if !has_begun || put_together.contains(&message) => true,
                        true => confirmed.is_given_up(message),
                        false => confirmed.is_over(name, message, has_begun),
                    });
            }
            let ask = match consumer.state {
                State::Leaving => None,
                State::Away if around.calm || around.dice.chance(1, 4) => {
                    Some(consumer.subscribe())
                }
                State::Away => None,
                State::Unsubscribing if around.calm || around.dice.chance(1, 4) => {
                    consumer.state = State::Leaving;
                    Some(ClientAsk::CloseConsumer(consumer.id))
                }
                State::Unsubscribing => None,
                State::In
                    if consumer.plan.is_fickle && !around.calm && around.dice.chance(1, 100) =>
                {
                    self.unsubscribe(at, around);
                    None
                }
                State::In if !around.calm && around.dice.chance(1, 150) => {
                    consumer.state = State::Leaving;
                    around.counts.add("consumers closed");
                    Some(ClientAsk::CloseConsumer(consumer.id))
                }
                State::In if consumer.held.is_empty() => None,
                State::In if !around.calm && around.dice.chance(1, 30) => {
                    consumer.ask_again(around)
                }
                State::In if around.calm || around.dice.chance(1, 2) => {
                    consumer.acknowledge(life, around)
                }
                State::In => None,
            };
            if let Some(ask) = ask {
                self.ask(ask, around)?;
            }
        }
        Ok(())
    }

    /// Asks for the end of the subscription, which is refused as long as others use it, unless it insists.
    fn unsubscribe(&mut self, at: usize, around: &mut Surroundings<'_>) {
        let consumer = &mut self.consumers[at];
        if !consumer.is_open {
            return;
        }
        consumer.state = State::Unsubscribing;
        let id = consumer.id;
        let force = around.dice.chance(1, 4);
        around.counts.add("subscriptions asked to end");
        around.say(format_args!(
            "consumer {id} unsubscribes, by force: {force}"
        ));
        self.send_raw(Cmd::Unsubscribe(CommandUnsubscribe {
            consumer_id: Some(id),
            request_id: Some(UNSUBSCRIBE + id),
            force: Some(force),
        }));
    }

    /// Sends the subscription back to the first message that the consumer holds, while acks are under way. (Where several
    /// share, others may not have seen what is before that.)
    fn go_back(&mut self, at: usize, around: &mut Surroundings<'_>) {
        let consumer = &self.consumers[at];
        let first = consumer.held.first();
        let Some(first) = first.filter(|_| consumer.is_open && consumer.is_single()) else {
            return;
        };
        around.counts.add("seeks");
        let (id, subscription) = (consumer.id, &consumer.plan.subscription);
        around.history.receipts.moves(subscription);
        around.say(format_args!("consumer {id} goes back to {first}"));
        let (ledger, entry) = first.to_wire();
        self.send_raw(Cmd::Seek(CommandSeek {
            consumer_id: Some(id),
            request_id: Some(SEEK + id),
            message_id: Some(MessageIdData {
                ledger_id: Some(ledger),
                entry_id: Some(entry),
                ..Default::default()
            }),
            ..Default::default()
        }));
    }
}

impl ConsumerAtWork {
    /// Gives some of it back: Shared names entries, the others everything.
    fn ask_again(&mut self, around: &mut Surroundings<'_>) -> Option<ClientAsk> {
        let mut positions: Vec<Position> = Vec::new();
        if !self.is_single() {
            let dice = &mut *around.dice;
            let some = self.held.take(|_| dice.chance(1, 2));
            positions = some.iter().map(|held| held.position).collect();
            positions.dedup();
            // What is left of their batches goes with them.
            self.held.take(|held| positions.contains(&held.position));
        }
        if positions.is_empty() {
            self.held.give_back_all();
        }
        around.counts.add("redeliveries asked for");
        around.say(format_args!(
            "consumer {} asks for {} again",
            self.id,
            named(&positions)
        ));
        Some(ClientAsk::Redeliver {
            consumer_id: self.id,
            positions,
        })
    }

    /// Acknowledges some of what it holds, or all of it when all is to end.
    fn acknowledge(&mut self, life: u32, around: &mut Surroundings<'_>) -> Option<ClientAsk> {
        let chosen = self.held.get(around.dice.below(self.held.len() as u64))?;
        let (ack, done) = match self.plan.acks {
            AckHabit::Cumulative => {
                let wanted = if around.calm {
                    self.held.latest()?
                } else {
                    chosen
                };
                let up_to = self.held.up_to(wanted)?;
                let done = self.held.take(|held| place(*held) <= place(up_to));
                (Ack::Cumulative(up_to), done)
            }
            AckHabit::Individual => {
                let calm = around.calm;
                let done = self
                    .held
                    .take(|held| calm || held.position == chosen.position);
                (Ack::Individual(done.clone()), done)
            }
            AckHabit::BatchIndex => {
                let dice = &mut *around.dice;
                let calm = around.calm;
                let done = self
                    .held
                    .take(|held| calm || *held == chosen || dice.chance(1, 3));
                (Ack::Individual(done.clone()), done)
            }
        };
        let wants_receipt = around.dice.chance(1, 3);
        let receipt = wants_receipt.then(|| self.await_receipt(&ack, life));
        around.counts.add(if wants_receipt {
            "acks with receipts sent"
        } else {
            "acks without receipts sent"
        });
        if around.transcript.is_told() {
            around.say(format_args!(
                "consumer {} acks {} (receipt {receipt:?})",
                self.id,
                described(&ack, done.len())
            ));
        }
        Some(ClientAsk::Ack {
            consumer_id: self.id,
            ack,
            receipt,
        })
    }

    fn await_receipt(&mut self, ack: &Ack, life: u32) -> u64 {
        self.next_token += 1;
        let (places, is_cumulative) = match ack {
            Ack::Individual(ids) => (ids.iter().map(|id| place(*id)).collect(), false),
            Ack::Cumulative(id) => (vec![place(*id)], true),
        };
        self.awaited.insert(
            self.next_token,
            AwaitedReceipt {
                places,
                is_cumulative,
                life,
            },
        );
        self.next_token
    }
}

fn named(positions: &[Position]) -> String {
    match positions {
        [] => "everything".to_owned(),
        some => some
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(" "),
    }
}

fn described(ack: &Ack, messages: usize) -> String {
    match ack {
        Ack::Cumulative(id) => format!("everything up to {} ({messages} held)", place(*id)),
        Ack::Individual(ids) => ids
            .iter()
            .map(|id| place(*id).to_string())
            .collect::<Vec<_>>()
            .join(" "),
    }
}
