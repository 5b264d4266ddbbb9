//! A minimal topic: a list of entries and one Shared subscription.

use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, BrokerError, Delivery, ErrorCode, SessionEvent, ToTopic, TopicCommand,
};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Topic {
    pub entries: Vec<Bytes>,
    /// Unacked batch indexes, by entry.
    remaining: BTreeMap<usize, AckSet>,
    consumer: Option<Consumer>,
    producers: Vec<u64>,
    pub holds_receipts: bool,
    pub fails_writes: bool,
    pub reject_with: Option<BrokerError>,
    /// Epochs of the PRODUCER commands, in arrival order.
    pub epochs: Vec<u64>,
    pub names: Vec<String>,
    /// Permit totals over all FLOWs and deliveries.
    pub granted: i64,
    pub used: i64,
}

struct Consumer {
    id: u64,
    permits: i64,
    next: usize,
}

impl Topic {
    pub fn handle(&mut self, command: ToTopic) -> Vec<SessionEvent> {
        assert_eq!(command.topic.as_str(), "persistent://public/default/t");
        let mut events = self.respond(command.command);
        events.extend(self.deliver());
        events
    }

    fn respond(&mut self, command: TopicCommand) -> Vec<SessionEvent> {
        vec![match command {
            TopicCommand::FindTopic { request_id, .. } => SessionEvent::TopicFound {
                incarnation: 0,
                request_id,
                partitions: 0,
            },
            other @ (TopicCommand::Prepare { .. }
            | TopicCommand::Schema { .. }
            | TopicCommand::PublishesDropped { .. }
            | TopicCommand::DeleteTopic { .. }
            | TopicCommand::TransactionalAck(_)
            | TopicCommand::Admin { .. }) => {
                panic!("unexpected command from this client: {other:?}")
            }
            TopicCommand::AddProducer(add) => {
                let (request_id, producer_id) = (add.request_id, add.producer_id);
                if let Some(error) = self.reject_with.clone() {
                    return vec![SessionEvent::ProducerRejected {
                        request_id,
                        producer_id,
                        error,
                    }];
                }
                let name = add.name.unwrap_or_else(|| format!("made-{producer_id}"));
                self.producers.push(producer_id);
                self.epochs.push(add.epoch);
                self.names.push(name.clone());
                let (last_sequence_id, topic_epoch, ready) = (-1, None, true);
                SessionEvent::ProducerReady {
                    request_id,
                    producer_id,
                    name,
                    last_sequence_id,
                    topic_epoch,
                    ready,
                }
            }
            TopicCommand::Publish(publish) => {
                let (producer_id, sequence_id) = (publish.producer_id, publish.sequence_id);
                let highest_sequence_id = publish.highest_sequence_id;
                if self.fails_writes {
                    let error = BrokerError::new(ErrorCode::PersistenceError, "no");
                    return vec![SessionEvent::NotStored {
                        producer_id,
                        sequence_id,
                        highest_sequence_id,
                        error,
                    }];
                }
                let position = Position::new(3, self.entries.len() as i64);
                self.remaining
                    .insert(self.entries.len(), AckSet::full(publish.messages));
                self.entries.push(publish.entry);
                if self.holds_receipts {
                    return vec![];
                }
                SessionEvent::Stored {
                    producer_id,
                    sequence_id,
                    highest_sequence_id,
                    position,
                }
            }
            TopicCommand::CloseProducer {
                request_id,
                producer_id,
            } => {
                self.producers.retain(|id| *id != producer_id);
                SessionEvent::ProducerClosed {
                    request_id,
                    producer_id,
                }
            }
            TopicCommand::AddConsumer(add) => {
                let (request_id, consumer_id) = (add.request_id, add.consumer_id);
                if let Some(error) = self.reject_with.clone() {
                    return vec![SessionEvent::SubscribeRejected {
                        request_id,
                        consumer_id,
                        error,
                    }];
                }
                self.consumer = Some(Consumer {
                    id: consumer_id,
                    permits: 0,
                    next: 0,
                });
                (self.granted, self.used) = (0, 0);
                SessionEvent::Subscribed {
                    request_id,
                    consumer_id,
                }
            }
            TopicCommand::Flow { permits, .. } => {
                self.granted += i64::from(permits);
                if let Some(consumer) = &mut self.consumer {
                    consumer.permits += i64::from(permits);
                }
                return vec![];
            }
            TopicCommand::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            } => {
                ids.iter().for_each(|id| self.ack(kind, id));
                let Some(request_id) = request_id else {
                    return vec![];
                };
                SessionEvent::AckDone {
                    request_id,
                    consumer_id,
                    error: None,
                }
            }
            TopicCommand::Redeliver { .. } | TopicCommand::ChecksumMismatch { .. } => {
                if let Some(consumer) = &mut self.consumer {
                    consumer.next = 0;
                }
                return vec![];
            }
            TopicCommand::CloseConsumer {
                request_id,
                consumer_id,
                ..
            } => {
                self.consumer = None;
                SessionEvent::ConsumerClosed {
                    request_id,
                    consumer_id,
                }
            }
            TopicCommand::SessionClosed => {
                self.consumer = None;
                self.producers.clear();
                return vec![];
            }
            // This client never sends these.
            TopicCommand::Unsubscribe { .. }
            | TopicCommand::Seek { .. }
            | TopicCommand::GetLastMessageId { .. }
            | TopicCommand::ReadConsumerStats { .. } => return vec![],
            TopicCommand::Written { .. } | TopicCommand::ConnectionAlive { .. } => return vec![],
        }]
    }

    fn ack(&mut self, kind: AckKind, id: &AckId) {
        let entry = id.position.entry as usize;
        if kind == AckKind::Cumulative {
            self.remaining.retain(|at, _| *at >= entry);
        }
        match &id.remaining {
            None => {
                self.remaining.remove(&entry);
            }
            Some(remaining) => {
                if let Some(known) = self.remaining.get_mut(&entry) {
                    known.intersect(remaining);
                }
                self.remaining.retain(|_, set| !set.is_empty());
            }
        }
    }

    fn deliver(&mut self) -> Vec<SessionEvent> {
        let Some(consumer) = &mut self.consumer else {
            return vec![];
        };
        let mut deliveries = Vec::new();
        while consumer.permits > 0 && consumer.next < self.entries.len() {
            let at = consumer.next;
            consumer.next += 1;
            let Some(remaining) = self.remaining.get(&at) else {
                continue;
            };
            let entry = self.entries[at].clone();
            let size = messages(&entry);
            let permits = remaining.count_within(size);
            consumer.permits -= i64::from(permits);
            self.used += i64::from(permits);
            deliveries.push(Delivery {
                position: Position::new(3, at as i64),
                redelivery_count: 0,
                ack_set: (permits < size).then(|| remaining.clone()),
                permits,
                epoch: None,
                entry,
            });
        }
        if deliveries.is_empty() {
            return vec![];
        }
        vec![SessionEvent::Deliver {
            consumer_id: consumer.id,
            deliveries,
        }]
    }

    pub fn close_all_clients(&mut self) -> Vec<SessionEvent> {
        let producers = self
            .producers
            .drain(..)
            .map(|producer_id| SessionEvent::CloseProducer { producer_id });
        let consumers = self
            .consumer
            .take()
            .map(|consumer| SessionEvent::CloseConsumer {
                consumer_id: consumer.id,
            });
        producers.chain(consumers).collect()
    }

    pub fn unacked(&self) -> Vec<usize> {
        self.remaining.keys().copied().collect()
    }

    pub fn sequence_ids(&self) -> Vec<u64> {
        let of = |entry: &Bytes| {
            let headers = EntryHeaders::parse(entry).expect("an entry");
            peek(headers.metadata).expect("metadata").sequence_id
        };
        self.entries.iter().map(of).collect()
    }
}

fn messages(entry: &Bytes) -> u32 {
    let headers = EntryHeaders::parse(entry).expect("an entry");
    peek(headers.metadata).expect("metadata").message_count()
}
