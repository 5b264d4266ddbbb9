//! Indexes of a whole record, for questions about one message. A time is the index of a line.

use crate::stages::histories::application::{
    Application, ConsumerOptions, FaultKind, ProducerOptions,
};
use crate::stages::histories::record::{
    ConsumerId, Digest, Entry, Event, History, Line, Location, Stored, TransactionId,
};
use hulse_reference_model::MessageId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub struct Facts<'a> {
    history: &'a History,
    messages: Vec<Message<'a>>,
    consumers: BTreeMap<ConsumerId, Consumer<'a>>,
    entries: BTreeMap<Location, &'a Entry>,
    /// The times of the events that name a message, by subscription and message.
    trails: BTreeMap<(usize, MessageId), Vec<usize>>,
    /// The unloads and kills. Each makes the broker forget what it had only in memory.
    reloads: Vec<Range<usize>>,
    commits: BTreeSet<TransactionId>,
    end_of_work: usize,
}

pub struct Message<'a> {
    pub producer: usize,
    pub options: &'a ProducerOptions,
    pub content: Digest,
    pub partition: u32,
    /// Its first entry on the wire, if the library has sent one.
    pub entry: Option<&'a Entry>,
}

impl Message<'_> {
    pub fn chunks(&self) -> usize {
        self.entry.map_or(1, |entry| entry.chunks)
    }
}

#[derive(Clone, Copy)]
pub struct Consumer<'a> {
    pub subscription: usize,
    pub options: &'a ConsumerOptions,
    /// Whether it ever sends a redelivery request without positions.
    pub asks_for_everything: bool,
}

impl<'a> Facts<'a> {
    pub fn of(history: &'a History) -> Facts<'a> {
        let mut facts = Facts {
            history,
            messages: Vec::new(),
            consumers: BTreeMap::new(),
            entries: BTreeMap::new(),
            trails: BTreeMap::new(),
            reloads: Vec::new(),
            commits: BTreeSet::new(),
            end_of_work: usize::MAX,
        };
        for (time, event) in history.events().enumerate() {
            facts.index(time, event);
            facts.extend_trails(time, event);
        }
        facts
    }

    fn index(&mut self, time: usize, event: &'a Event) {
        let application = self.application();
        match *event {
            Event::Send {
                producer, content, ..
            } => {
                let options = &application.producers[producer];
                self.messages.push(Message {
                    producer,
                    options,
                    content,
                    partition: 0,
                    entry: None,
                });
            }
            Event::WireSend {
                partition,
                ref entry,
                ..
            } => {
                for &id in &entry.messages {
                    self.messages[id].partition = partition;
                    self.messages[id].entry.get_or_insert(entry);
                }
            }
            Event::WireReceipt {
                position: Some(position),
                ref entry,
            } => {
                let partition = self.messages[entry.messages[0]].partition;
                self.entries
                    .entry(Location {
                        partition,
                        position,
                    })
                    .or_insert(entry);
            }
            Event::WireMessage { at, ref entry, .. } => {
                self.entries.insert(at, entry);
            }
            Event::StartConsumer {
                consumer,
                subscription,
                slot,
            } => {
                let options = &application.subscriptions[subscription].consumers[slot];
                self.consumers.insert(
                    consumer,
                    Consumer {
                        subscription,
                        options,
                        asks_for_everything: false,
                    },
                );
            }
            Event::WireRedeliver {
                consumer,
                ref positions,
                ..
            } if positions.is_empty() => {
                self.consumers
                    .entry(consumer)
                    .and_modify(|consumer| consumer.asks_for_everything = true);
            }
            Event::End {
                transaction,
                commits: true,
            } => {
                self.commits.insert(transaction);
            }
            Event::Over => self.end_of_work = time,
            Event::Fault { kind } if kind != FaultKind::Cut => self.reloads.push(time..usize::MAX),
            Event::FaultEnded { kind } if kind != FaultKind::Cut => {
                if let Some(reload) = self.reloads.last_mut() {
                    reload.end = time;
                }
            }
            _ => {}
        }
    }

    fn extend_trails(&mut self, time: usize, event: &Event) {
        let of = |consumer: &ConsumerId| self.consumer(*consumer).subscription;
        let (subscription, messages) = match event {
            Event::Received { consumer, copy, .. } | Event::Reject { consumer, copy } => {
                (of(consumer), vec![copy.message])
            }
            Event::Ack {
                consumer, copies, ..
            } => (
                of(consumer),
                copies.iter().map(|copy| copy.message).collect(),
            ),
            Event::DeadLetter {
                subscription,
                message,
                ..
            } => (*subscription, vec![*message]),
            Event::Leftover { subscription, copy } => (*subscription, vec![copy.message]),
            Event::WireMessage {
                consumer, entry, ..
            } => (of(consumer), entry.messages.clone()),
            Event::WireAck(ack) => (of(&ack.consumer), self.messages_at(ack.at).to_vec()),
            Event::WireRedeliver {
                consumer,
                partition,
                positions,
            } => {
                let messages = positions.iter().flat_map(|&position| {
                    self.messages_at(Location {
                        partition: *partition,
                        position,
                    })
                });
                (of(consumer), messages.copied().collect())
            }
            _ => return,
        };
        for message in BTreeSet::from_iter(messages) {
            self.trails
                .entry((subscription, message))
                .or_default()
                .push(time);
        }
    }

    pub fn application(&self) -> &'a Application {
        &self.history.application
    }

    pub fn lines(&self) -> &'a [Line] {
        &self.history.lines
    }

    pub fn message(&self, id: MessageId) -> &Message<'a> {
        &self.messages[id]
    }

    /// When the application was told to end.
    pub fn end_of_work(&self) -> usize {
        self.end_of_work
    }

    pub fn asks_commit(&self, transaction: TransactionId) -> bool {
        self.commits.contains(&transaction)
    }

    pub fn consumer(&self, id: ConsumerId) -> Consumer<'a> {
        self.consumers[&id]
    }

    pub fn entry(&self, at: Location) -> Option<&'a Entry> {
        self.entries.get(&at).copied()
    }

    pub fn messages_at(&self, at: Location) -> &'a [MessageId] {
        self.entry(at).map_or(&[], |entry| &entry.messages)
    }

    /// `None` if the wire has not shown the message there.
    pub fn batch_index(&self, copy: Stored) -> Option<usize> {
        self.messages_at(copy.at)
            .iter()
            .position(|id| *id == copy.message)
    }

    /// The events of a subscription that name a message, with their times.
    pub fn trail(
        &self,
        subscription: usize,
        message: MessageId,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a Event)> {
        let times = self
            .trails
            .get(&(subscription, message))
            .into_iter()
            .flatten();
        times.map(|&time| (time, &self.history.lines[time].event))
    }

    pub fn is_left_over(&self, subscription: usize, message: MessageId) -> bool {
        self.trail(subscription, message)
            .any(|(_, event)| matches!(event, Event::Leftover { .. }))
    }

    /// Whether the backlog has been listed, and lacks a message.
    pub fn is_gone(&self, subscription: usize, message: MessageId) -> bool {
        let is_listed = self
            .lines()
            .iter()
            .rev()
            .any(|line| matches!(line.event, Event::Finished));
        is_listed && !self.is_left_over(subscription, message)
    }

    /// Whether an unload or a kill overlaps a period.
    pub fn has_reload(&self, period: Range<usize>) -> bool {
        self.reloads
            .iter()
            .any(|reload| reload.start < period.end && period.start < reload.end)
    }

    /// Whether the record ends while a consumer lacks a partition, or a transaction is open.
    pub fn is_waiting(&self) -> bool {
        let mut attached = BTreeSet::new();
        let mut open = BTreeSet::new();
        for event in self.history.events() {
            match event {
                Event::WireSubscribed {
                    consumer,
                    partition,
                } => attached.insert((consumer, partition)),
                Event::WireDetached {
                    consumer,
                    partition,
                } => attached.remove(&(consumer, partition)),
                Event::Begun { transaction } => open.insert(transaction),
                Event::Ended { transaction, .. } => open.remove(transaction),
                _ => continue,
            };
        }
        let application = self.application();
        let expected = application.consumers().count() * application.partitions.max(1) as usize;
        attached.len() < expected || !open.is_empty()
    }
}
