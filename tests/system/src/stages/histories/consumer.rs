//! A consumer of the application, in any library. It receives a group of messages, processes them,
//! and answers them.

use super::application::{ConsumerOptions, SubscriptionOptions};
use super::library::{Call, Client, DeadLetterPolicy, Incoming, Library, Subscribe};
use super::record::{ConsumerId, Digest, Event, Location, Stored, TransactionId};
use super::run::Run;
use super::server::partition_of;
use super::transaction;
use anyhow::{Context, Error, Result};
use fastrand::Rng;
use hulse_reference_model::MessageId;
use std::collections::BTreeMap;
use std::sync::Mutex;

const FIRST_WAIT_MS: u64 = 200;
const FURTHER_WAIT_MS: u64 = 5;
/// The chance for each message in hand that a consumer uses one of its restarts.
const RESTART_PERCENT: usize = 4;
/// After so many transactions in a row with a refused ack, a consumer subscribes again.
const CONFLICTS_MAX: u32 = 10;

/// How often the processing of each message will still fail, for all consumers of a subscription.
pub struct Failures(Mutex<BTreeMap<MessageId, u32>>);

impl Failures {
    pub fn draw(options: &SubscriptionOptions, messages: usize, rng: &mut Rng) -> Failures {
        let mut remaining = BTreeMap::new();
        for message in 0..messages {
            if rng.u32(..100) < options.failure_percent {
                // Only a dead-letter policy can rid the application of a message that always fails.
                let always_fails =
                    options.dead_letters.is_some() && !options.has_transactions && rng.bool();
                remaining.insert(
                    message,
                    if always_fails {
                        u32::MAX
                    } else {
                        rng.u32(1..=2)
                    },
                );
            }
        }
        Failures(Mutex::new(remaining))
    }

    /// The cause of the failures is fixed.
    pub fn end(&self) {
        self.0.lock().expect("not poisoned").clear();
    }

    /// Returns whether this attempt succeeds.
    fn process(&self, message: MessageId) -> bool {
        match self.0.lock().expect("not poisoned").get_mut(&message) {
            None | Some(0) => true,
            Some(remaining) => {
                *remaining -= 1;
                false
            }
        }
    }
}

/// A message in the application's hands.
#[derive(Clone, Copy)]
struct Held {
    handle: usize,
    copy: Stored,
}

/// The result of a group's acks. The worst one counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Acks {
    Accepted,
    /// The broker has refused one, and delivers its message again.
    Conflict,
    /// The broker may not know of one.
    Failed,
}

pub struct Consumer<'a> {
    run: &'a Run<'a>,
    subscription_number: usize,
    slot: usize,
    subscription: &'a SubscriptionOptions,
    options: &'a ConsumerOptions,
    failures: &'a Failures,
    client: Client,
    id: ConsumerId,
    conflicts: u32,
    rng: Rng,
}

impl<'a> Consumer<'a> {
    pub fn start(
        run: &'a Run<'a>,
        subscription_number: usize,
        slot: usize,
        failures: &'a Failures,
        rng: Rng,
    ) -> Result<Consumer<'a>> {
        let subscription = &run.application.subscriptions[subscription_number];
        let options = &subscription.consumers[slot];
        let mut consumer = Consumer {
            run,
            subscription_number,
            slot,
            subscription,
            options,
            failures,
            client: run.connect(options.library, subscription.has_transactions)?,
            id: run.new_consumer_id(),
            conflicts: 0,
            rng,
        };
        consumer.subscribe()?;
        Ok(consumer)
    }

    pub fn work(mut self) -> Result<()> {
        let mut restarts = self.options.restarts;
        while !self.run.is_over() {
            let group = self.receive_group()?;
            // What comes only because another consumer has closed at the end was stalled.
            if group.is_empty() || self.run.is_over() {
                continue;
            }
            if restarts > 0 && self.rng.usize(..100) < RESTART_PERCENT * group.len() {
                restarts -= 1;
                self.restart()?;
            } else if self.subscription.has_transactions {
                self.answer_in_transaction(&group)?;
            } else {
                self.answer(&group)?;
            }
        }
        self.close()
    }

    fn subscribe(&mut self) -> Result<()> {
        let run = self.run;
        run.recorder.add(Event::StartConsumer {
            consumer: self.id,
            subscription: self.subscription_number,
            slot: self.slot,
        });
        let own_policy = self
            .subscription
            .dead_letters
            .filter(|policy| !policy.is_by_broker);
        let topic = run.namespace.topic();
        let request = Subscribe {
            topic: &topic,
            subscription: &self.subscription.name,
            kind: self.subscription.kind,
            name: self.id.to_string(),
            dead_letters: own_policy.map(|policy| DeadLetterPolicy {
                topic: run.namespace.dead_letter_topic(self.subscription),
                max_deliveries: policy.max_deliveries,
                has_chunking: run
                    .application
                    .producers
                    .iter()
                    .any(|options| options.has_chunking),
            }),
            options: self.options,
        };
        run.insist(&mut self.client, &Call::Subscribe(request))
    }

    fn close(&mut self) -> Result<()> {
        self.run
            .recorder
            .add(Event::CloseConsumer { consumer: self.id });
        self.run
            .attempt(&mut self.client, &Call::CloseConsumer)
            .map(drop)
    }

    fn restart(&mut self) -> Result<()> {
        self.close()?;
        self.client = self
            .run
            .connect(self.options.library, self.subscription.has_transactions)?;
        self.id = self.run.new_consumer_id();
        self.conflicts = 0;
        self.subscribe()
    }

    fn receive_group(&mut self) -> Result<Vec<Held>> {
        let mut group = Vec::new();
        while group.len() < self.options.group_size {
            let wait_ms = if group.is_empty() {
                FIRST_WAIT_MS
            } else {
                FURTHER_WAIT_MS
            };
            let answer = self
                .client
                .call::<Option<Incoming>>(&Call::Receive { wait_ms })?;
            let Some(incoming) = answer.map_err(Error::msg)? else {
                break;
            };
            let copy = Stored {
                message: incoming.number.parse().context("a message has no number")?,
                at: Location {
                    partition: partition_of(&incoming.topic)
                        .context("a message is of another topic")?,
                    position: incoming.position,
                },
            };
            let content = Digest::new(&incoming.key, incoming.payload.as_bytes());
            self.run.recorder.add(Event::Received {
                consumer: self.id,
                copy,
                content,
            });
            group.push(Held {
                handle: incoming.handle,
                copy,
            });
        }
        Ok(group)
    }

    fn answer(&mut self, group: &[Held]) -> Result<()> {
        let (processed, failed): (Vec<Held>, Vec<Held>) = group
            .iter()
            .partition(|held| self.failures.process(held.copy.message));
        // A plain ack that fails only repeats its message.
        self.acknowledge(&processed, None)?;
        for Held { handle, copy } in failed {
            self.run.recorder.add(Event::Reject {
                consumer: self.id,
                copy,
            });
            if self.options.ack_timeout_ms.is_none() {
                self.run.attempt(&mut self.client, &Call::Nack { handle })?;
            }
        }
        Ok(())
    }

    /// Acknowledges the group, and aborts if the processing of any message fails.
    fn answer_in_transaction(&mut self, group: &[Held]) -> Result<()> {
        let id = transaction::begin(self.run, &mut self.client)?;
        let acks = self.acknowledge(group, Some(id))?;
        let mut commits = acks == Acks::Accepted;
        for held in group {
            commits &= self.failures.process(held.copy.message);
        }
        transaction::end(self.run, &mut self.client, id, commits)?;
        self.conflicts = if acks == Acks::Conflict {
            self.conflicts + 1
        } else {
            0
        };
        if commits {
            return Ok(());
        }
        // Go would repeat the aborted acks with those of the messages that it has prefetched.
        if acks == Acks::Failed
            || self.conflicts == CONFLICTS_MAX
            || self.options.library == Library::Go
        {
            self.restart()?;
        } else if self.options.redelivers_after_abort {
            self.run.attempt(&mut self.client, &Call::Redeliver)?;
        }
        Ok(())
    }

    fn acknowledge(&mut self, group: &[Held], transaction: Option<TransactionId>) -> Result<Acks> {
        let copies = group.iter().map(|held| held.copy).collect();
        self.run.recorder.add(Event::Ack {
            consumer: self.id,
            copies,
            transaction,
        });
        let is_cumulative = self.subscription.is_cumulative;
        let mut result = Acks::Accepted;
        for (index, &Held { handle, copy }) in group.iter().enumerate() {
            let covers_it = |later: &Held| later.copy.at.partition == copy.at.partition;
            if is_cumulative && group[index + 1..].iter().any(covers_it) {
                continue;
            }
            if let Err(error) = self.client.call::<()>(&Call::Ack {
                handle,
                is_cumulative,
            })? {
                let is_conflict = error.contains("Conflict");
                result = result.max(if is_conflict {
                    Acks::Conflict
                } else {
                    Acks::Failed
                });
                self.run.recorder.add(Event::CallFailed { error });
            }
        }
        Ok(result)
    }
}
