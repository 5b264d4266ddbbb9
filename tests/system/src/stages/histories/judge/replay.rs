//! Tells a record to the reference model.
//!
//! A message counts as delivered or acknowledged only if the application has received or
//! acknowledged it. The wire adds what the libraries hide: resends, positions and receipts.

use super::facts::Facts;
use crate::stages::histories::application::{FaultKind, Kind};
use crate::stages::histories::library::Library;
use crate::stages::histories::record::{
    ConsumerId, Digest, Entry, Event, History, Location, Stored, TransactionId, WireAck, has_bit,
};
use crate::stages::histories::transaction;
use hulse_reference_model::{
    Content, Delivery, Disturbance, Log, MessageId, Model, Position, Receipt, Session, Settings,
    Subscription, SubscriptionKind,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

const SITE: usize = 0;

pub fn replay(history: &History, facts: &Facts<'_>) -> Model {
    let mut replay = Replay::new(facts);
    for (time, line) in history.lines.iter().enumerate() {
        replay.model.advance(Duration::from_millis(line.ms));
        replay.tell(time, &line.event);
    }
    replay.model.check_losses();
    replay.model
}

struct Replay<'a> {
    facts: &'a Facts<'a>,
    model: Model,
    /// By producer and partition.
    last_sent: BTreeMap<(usize, u32), (MessageId, Option<TransactionId>)>,
    /// The messages and chunk numbers that have passed the link.
    sent_chunks: BTreeSet<(MessageId, usize)>,
    confirmed: BTreeSet<MessageId>,
    /// The sends that have not returned.
    sending: BTreeSet<MessageId>,
    /// By consumer and partition.
    sessions: BTreeMap<(ConsumerId, u32), Sessions>,
    /// The observer's, by subscription and partition.
    leftover_sessions: BTreeMap<(usize, u32), Session>,
    unconfirmed_acks: Vec<Ack>,
    /// By subscription and entry.
    failures: BTreeMap<(usize, Location), FailureCount>,
    transactions: BTreeMap<TransactionId, usize>,
    /// By subscription.
    redrives: BTreeMap<usize, Duration>,
}

/// A library may have prefetched another copy of a message when its ack is confirmed. With a
/// session of its own, an ack forbids deliveries only to consumers that start later.
struct Sessions {
    deliveries: Session,
    acks: Session,
}

#[derive(Default)]
struct FailureCount {
    /// The redelivery count of the last dispatch.
    last: u32,
    /// The sum of all its increases.
    total: u32,
}

struct Ack {
    consumer: ConsumerId,
    copy: Stored,
    transaction: Option<TransactionId>,
    sent_at: Duration,
}

impl<'a> Replay<'a> {
    fn new(facts: &'a Facts<'a>) -> Replay<'a> {
        let application = facts.application();
        let mut model = Model::new(Settings {
            deduplicates: application.deduplicates,
            ..Settings::default()
        });
        for options in &application.subscriptions {
            let number = model.add_subscription(Subscription {
                name: options.name.clone(),
                kind: match options.kind {
                    Kind::Exclusive => SubscriptionKind::Exclusive,
                    Kind::Failover => SubscriptionKind::Failover,
                    Kind::Shared => SubscriptionKind::Shared,
                    Kind::KeyShared => SubscriptionKind::KeyShared,
                },
                has_dead_letters: options.dead_letters.is_some(),
                ..Subscription::default()
            });
            model.see_subscription(number, Duration::ZERO);
        }
        Replay {
            facts,
            model,
            last_sent: BTreeMap::new(),
            sent_chunks: BTreeSet::new(),
            confirmed: BTreeSet::new(),
            sending: BTreeSet::new(),
            sessions: BTreeMap::new(),
            leftover_sessions: BTreeMap::new(),
            unconfirmed_acks: Vec::new(),
            failures: BTreeMap::new(),
            transactions: BTreeMap::new(),
            redrives: BTreeMap::new(),
        }
    }

    fn tell(&mut self, time: usize, event: &Event) {
        match *event {
            Event::Send {
                message,
                transaction,
                ..
            } => self.send(message, transaction),
            Event::WireSend { ref entry, .. } => {
                for &id in &entry.messages {
                    if !self.sent_chunks.insert((id, entry.chunk)) {
                        self.model.resend(id);
                    }
                }
            }
            Event::WireReceipt {
                position,
                ref entry,
            } => self.confirm(position, entry),
            Event::SendResult { message, ref error } => {
                self.sending.remove(&message);
                self.model.see_send_result(message, error.as_deref())
            }
            Event::StartConsumer {
                consumer,
                subscription,
                ..
            } => {
                for partition in 0..self.facts.application().partitions.max(1) {
                    let sessions = Sessions {
                        deliveries: self.attach(subscription, partition),
                        acks: self.attach(subscription, partition),
                    };
                    self.sessions.insert((consumer, partition), sessions);
                }
            }
            Event::WireMessage {
                consumer,
                at,
                ref entry,
                redeliveries,
                ..
            } => {
                self.dispatch(consumer, at, entry);
                self.count_failures(consumer, at, entry, redeliveries);
                // Such a request counts against all that the consumer has, or that is on its way there.
                if self.facts.consumer(consumer).asks_for_everything {
                    self.reject(consumer, at);
                }
            }
            Event::Received {
                consumer,
                copy,
                content,
            } => self.receive(consumer, copy, content),
            Event::Ack {
                consumer,
                ref copies,
                transaction,
            } => {
                for &copy in copies {
                    self.acknowledge(consumer, copy, copies, transaction);
                }
            }
            Event::WireAckTaken {
                ref ack,
                has_receipt,
            } => {
                if ack.transaction.is_none()
                    && (has_receipt || !self.facts.has_reload(time..usize::MAX))
                {
                    self.confirm_plain_acks(ack);
                }
            }
            Event::Reject { consumer, copy } => self.reject(consumer, copy.at),
            Event::WireRedeliver {
                consumer,
                partition,
                ref positions,
            } => {
                for &position in positions {
                    self.reject(
                        consumer,
                        Location {
                            partition,
                            position,
                        },
                    );
                }
            }
            Event::Begun { transaction } => {
                let number = self.model.begin_transaction(
                    SITE,
                    transaction,
                    self.model.now(),
                    transaction::TIMEOUT,
                );
                self.transactions.insert(transaction, number);
            }
            Event::End {
                transaction,
                commits,
            } => self
                .model
                .ask_to_end(self.transactions[&transaction], commits),
            Event::Ended {
                transaction,
                is_committed,
            } => self.end_transaction(transaction, is_committed),
            Event::Stopped { ref error } => {
                self.sending.clear();
                self.model.see_stopped_application(error);
            }
            Event::Finished => {
                for &id in &self.sending {
                    self.model
                        .see_send_result(id, Some("the call has never returned"));
                }
            }
            Event::Fault {
                kind: FaultKind::Unload,
            } => self.model.disturb(Disturbance::Unload),
            // A cut can make only a library repeat a dead letter.
            Event::Fault {
                kind: FaultKind::Cut,
            } if !self.has_dead_letters_of_library() => {}
            Event::Fault { .. } => self.model.disturb(Disturbance::Fault),
            Event::DeadLetter {
                subscription,
                message,
                content,
            } => {
                self.compare_content(subscription, message, content);
                self.model.see_dead_letter(subscription, message, SITE);
            }
            Event::Redrive { subscription } => {
                self.redrives
                    .insert(subscription, self.model.begin_redrive());
            }
            Event::Redriven { subscription } => {
                self.model
                    .see_redrive(subscription, SITE, self.redrives[&subscription])
            }
            Event::Leftover { subscription, copy } => self.see_leftover(subscription, copy),
            Event::CloseConsumer { .. }
            | Event::CallFailed { .. }
            | Event::FaultEnded { .. }
            | Event::Over
            | Event::WireSubscribed { .. }
            | Event::WireDetached { .. }
            | Event::WireFlow { .. }
            | Event::WireAck(_) => {}
        }
    }

    fn has_dead_letters_of_library(&self) -> bool {
        let mut subscriptions = self.facts.application().subscriptions.iter();
        subscriptions.any(|options| {
            options
                .dead_letters
                .is_some_and(|policy| !policy.is_by_broker)
        })
    }

    fn log(&self, partition: u32) -> Log {
        let is_partitioned = self.facts.application().partitions > 0;
        Log {
            site: SITE,
            topic: 0,
            partition: is_partitioned.then_some(partition),
        }
    }

    fn attach(&mut self, subscription: usize, partition: u32) -> Session {
        // A session is identified by its start.
        let started = self.model.advance(self.model.now());
        self.model.attach(
            subscription,
            self.log(partition),
            Ipv4Addr::LOCALHOST,
            started,
        )
    }

    fn send(&mut self, id: MessageId, transaction: Option<TransactionId>) {
        self.sending.insert(id);
        let message = self.facts.message(id);
        let content = Content {
            key: message.content.key.unwrap_or_default(),
            bytes: message.content.bytes,
            chunks: message.chunks(),
            transaction: transaction.map(|id| self.transactions[&id]),
            schema: message.options.schema,
            ..Content::default()
        };
        let previous = self
            .last_sent
            .insert((message.producer, message.partition), (id, transaction));
        // Expectation: Java's sends in one transaction wait for its coordinator on different threads, and
        // can overtake each other before they reach the wire.
        let may_overtake = |earlier: Option<TransactionId>| {
            message.options.library == Library::Java && earlier.is_some() && earlier == transaction
        };
        let previous = previous.filter(|(_, earlier)| !may_overtake(*earlier));
        let previous = previous.map(|(id, _)| id);
        self.model
            .send(self.log(message.partition), content, previous);
    }

    fn confirm(&mut self, position: Option<Position>, entry: &Entry) {
        for (index, &id) in (0..).zip(&entry.messages) {
            if entry.is_last_chunk() && self.confirmed.insert(id) {
                let place = position.map(|position| (position, index));
                self.model.confirm(id, Receipt { place, epoch: None });
            }
        }
    }

    fn dispatch(&mut self, consumer: ConsumerId, at: Location, entry: &Entry) {
        let log = self.log(at.partition);
        let subscription = self.facts.consumer(consumer).subscription;
        let policy = self.facts.application().subscriptions[subscription].dead_letters;
        // An ordered Java consumer can get all chunks under the id of the last.
        let is_ordered = self.facts.application().subscriptions[subscription]
            .kind
            .is_ordered();
        let has_own_id =
            !is_ordered || self.facts.consumer(consumer).options.library != Library::Java;
        // The consumers read bytes, so the dead letters that their libraries publish have no schema.
        let keeps_schema =
            entry.returned_to.is_none() || policy.is_some_and(|policy| policy.is_by_broker);
        for (index, &id) in (0..).zip(&entry.messages) {
            if let Some(sent) = self.facts.message(id).entry
                && keeps_schema
            {
                self.model.compare_schema_versions(
                    subscription,
                    id,
                    sent.schema_version,
                    entry.schema_version,
                );
            }
            if entry.returned_to.is_some() {
                self.model.see_returned_copy(subscription, id, log);
            } else if entry.is_last_chunk() {
                self.model.see_copy(id, log, (at.position, index));
            } else if has_own_id {
                self.model.locate_chunk(id, entry.chunk, log, at.position);
            }
        }
    }

    fn count_failures(
        &mut self,
        consumer: ConsumerId,
        at: Location,
        entry: &Entry,
        redeliveries: u32,
    ) {
        let subscription = self.facts.consumer(consumer).subscription;
        let options = &self.facts.application().subscriptions[subscription];
        // A batch does not become a dead letter while a transaction holds a part of it.
        let may_be_held = options.has_transactions && entry.messages.len() > 1;
        if let Some(policy) = options.dead_letters
            && policy.is_by_broker
            && entry.chunk == 0
            && !may_be_held
        {
            let count = self.failures.entry((subscription, at)).or_default();
            count.total += redeliveries.saturating_sub(count.last);
            count.last = redeliveries;
            self.model.see_counted_failures(
                subscription,
                entry.messages[0],
                count.total,
                policy.max_deliveries,
            );
        }
    }

    fn returned_to(&self, at: Location) -> Option<&'a str> {
        self.facts.entry(at)?.returned_to.as_deref()
    }

    fn delivery(&self, copy: Stored) -> Delivery {
        let index = self.facts.batch_index(copy).unwrap_or(0);
        Delivery {
            id: copy.message,
            place: (copy.at.position, index as u32),
        }
    }

    fn compare_content(&mut self, subscription: usize, id: MessageId, content: Digest) {
        self.model
            .compare_content(subscription, id, &self.facts.message(id).content, &content);
    }

    fn receive(&mut self, consumer: ConsumerId, copy: Stored, content: Digest) {
        self.compare_content(
            self.facts.consumer(consumer).subscription,
            copy.message,
            content,
        );
        let (delivery, returned_to) = (self.delivery(copy), self.returned_to(copy.at));
        let sessions = self.sessions.get_mut(&(consumer, copy.at.partition));
        let session = &mut sessions
            .expect("a consumer starts before it receives")
            .deliveries;
        match returned_to {
            Some(addressee) => self
                .model
                .deliver_returned(session, copy.message, addressee),
            None => self.model.deliver(session, delivery),
        }
    }

    fn see_leftover(&mut self, subscription: usize, copy: Stored) {
        // Only the wire shows whether an entry is a returned dead letter.
        if self
            .facts
            .entry(copy.at)
            .is_none_or(|entry| entry.returned_to.is_some())
        {
            return;
        }
        let policy = self.facts.application().subscriptions[subscription].dead_letters;
        // The observer gets a whole batch, also if only a part of it is left.
        if policy.is_some_and(|policy| policy.is_by_broker)
            && self.facts.messages_at(copy.at).len() == 1
        {
            self.model
                .see_unmoved(subscription, copy.message, self.log(copy.at.partition));
        }
        let key = (subscription, copy.at.partition);
        let mut session = match self.leftover_sessions.remove(&key) {
            Some(session) => session,
            None => self.attach(subscription, copy.at.partition),
        };
        self.model.deliver(&mut session, self.delivery(copy));
        self.leftover_sessions.insert(key, session);
    }

    fn acknowledge(
        &mut self,
        consumer: ConsumerId,
        copy: Stored,
        group: &[Stored],
        transaction: Option<TransactionId>,
    ) {
        let subscription = self.facts.consumer(consumer).subscription;
        let is_cumulative = self.facts.application().subscriptions[subscription].is_cumulative;
        let session = &self.sessions[&(consumer, copy.at.partition)].acks;
        let number = transaction.map(|id| self.transactions[&id]);
        // An ack is identified by its time.
        self.model.advance(self.model.now());
        let sent_at =
            self.model
                .acknowledge(session, &[self.delivery(copy)], number, is_cumulative);
        // A cumulative ack names the group's last message, which is not the newest after a redelivery.
        let last = group
            .iter()
            .rfind(|last| last.at.partition == copy.at.partition);
        if is_cumulative
            && last.is_some_and(|last| self.delivery(*last).place < self.delivery(copy).place)
        {
            return;
        }
        self.unconfirmed_acks.push(Ack {
            consumer,
            copy,
            transaction,
            sent_at,
        });
    }

    fn confirm_plain_acks(&mut self, taken: &WireAck) {
        let facts = self.facts;
        // A broker without batch index acks ignores an ack of a part of a batch.
        let counts = taken.ack_set.is_empty() || facts.application().broker_has_index_acks;
        self.confirm_acks(|ack| {
            let at = ack.copy.at;
            let is_named = at == taken.at
                && counts
                && facts
                    .batch_index(ack.copy)
                    .is_some_and(|index| !has_bit(&taken.ack_set, index));
            let is_earlier =
                taken.is_cumulative && at.partition == taken.at.partition && at < taken.at;
            ack.consumer == taken.consumer && ack.transaction.is_none() && (is_named || is_earlier)
        });
    }

    fn confirm_acks(&mut self, is_confirmed: impl Fn(&Ack) -> bool) {
        for ack in self
            .unconfirmed_acks
            .extract_if(.., |ack| is_confirmed(ack))
        {
            let session = &self.sessions[&(ack.consumer, ack.copy.at.partition)].acks;
            self.model
                .confirm_ack(session, &[ack.copy.message], ack.sent_at);
        }
    }

    fn end_transaction(&mut self, transaction: TransactionId, is_committed: Option<bool>) {
        let is_committed = match is_committed {
            Some(is_committed) => is_committed,
            // Pulsar forgets a commit at once. Hulse remembers it.
            None if self.facts.application().is_on_pulsar => return,
            None => false,
        };
        self.model.see_outcome(
            self.transactions[&transaction],
            is_committed,
            "the coordinator has answered",
        );
        if is_committed {
            self.confirm_acks(|ack| ack.transaction == Some(transaction));
        }
    }

    fn reject(&mut self, consumer: ConsumerId, at: Location) {
        let subscription = self.facts.consumer(consumer).subscription;
        for &id in self.facts.messages_at(at) {
            self.model.see_failure(subscription, id);
        }
    }
}
