//! The C++ client uses sequence ids again if it reconnects before its first receipt.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, add_producer};
use bytes::Bytes;
use hulse_events::{AddProducer, AdminOp, SessionEvent, TopicCommand};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug)]
enum Shape {
    Single,
    /// Older versions name a batch after its last message.
    Batch {
        id_offset: u64,
    },
    Chunked,
}

#[derive(Clone, Copy, Debug)]
enum Break {
    Connection,
    Unload,
    Crash,
}

/// Numbers and resends its messages as that client does. All payloads are equal.
struct Client {
    fixture: Fixture,
    version: &'static str,
    has_own_name: bool,
    epoch: u64,
    next_id: u64,
    follows_broker: bool,
    pending: VecDeque<(u64, Bytes)>,
    /// How many of them the broker has got on this connection.
    written: usize,
    created: Vec<Bytes>,
}

impl Client {
    fn new(version: &'static str) -> Client {
        Client::start(version, true)
    }

    fn start(version: &'static str, has_own_name: bool) -> Client {
        let mut client = Client {
            fixture: Fixture::with(|settings| settings.deduplication.is_enabled = true),
            version,
            has_own_name,
            epoch: 0,
            next_id: 0,
            follows_broker: true,
            pending: VecDeque::new(),
            written: 0,
            created: Vec::new(),
        };
        client.connect();
        client
    }

    fn connect(&mut self) -> i64 {
        let add = AddProducer {
            name: Some("p".to_owned()),
            user_provided_name: self.has_own_name,
            epoch: self.epoch,
            client_version: self.version.to_owned(),
            ..add_producer(1)
        };
        self.fixture.events.clear();
        self.fixture
            .send(1, TopicCommand::AddProducer(Box::new(add)));
        let [
            SessionEvent::ProducerReady {
                last_sequence_id, ..
            },
        ] = self.fixture.take_events_for(1)[..]
        else {
            panic!("the producer is not admitted");
        };
        if self.follows_broker {
            self.next_id = (last_sequence_id + 1).cast_unsigned();
            self.follows_broker = last_sequence_id == -1;
        }
        self.written = 0;
        last_sequence_id
    }

    fn reconnect(&mut self, cause: Break) -> i64 {
        match cause {
            Break::Connection => self.fixture.send(1, TopicCommand::SessionClosed),
            Break::Unload => assert_done(&mut self.fixture, AdminOp::Unload),
            Break::Crash => self.fixture.crash(),
        }
        self.epoch += 1;
        self.connect()
    }

    fn create(&mut self, shape: Shape, count: usize) {
        for _ in 0..count {
            let (id, messages, chunks) = match shape {
                Shape::Single => (self.next_id, 1, 1),
                Shape::Batch { id_offset } => (self.next_id + id_offset, 3, 1),
                Shape::Chunked => (self.next_id, 1, 2),
            };
            self.next_id += messages;
            // Two entries share each millisecond.
            let time_ms = 1000 * self.epoch + self.created.len() as u64 / 2;
            for chunk_id in 0..chunks {
                let metadata = MessageMetadata {
                    producer_name: Some("p".to_owned()),
                    sequence_id: Some(id),
                    publish_time: Some(time_ms),
                    num_messages_in_batch: (messages > 1).then_some(messages as i32),
                    uuid: Some(format!("p-{id}")),
                    chunk_id: Some(chunk_id),
                    num_chunks_from_msg: Some(chunks),
                    ..MessageMetadata::default()
                };
                let entry = encode_entry(&metadata, b"x");
                self.created.push(entry.clone());
                self.pending.push_back((id, entry));
            }
        }
    }

    fn write(&mut self, entries_max: usize) {
        for (id, entry) in self.pending.iter().skip(self.written).take(entries_max) {
            self.fixture.publish_entry(1, 1, *id, entry.clone());
            self.written += 1;
        }
    }

    fn take_receipts(&mut self) {
        self.follows_broker &= self.written == 0;
        self.pending.drain(..std::mem::take(&mut self.written));
    }

    /// Fails all pending sends. Only those that the broker has got may be in the log.
    fn time_out(&mut self) {
        let unwritten = self.pending.len() - std::mem::take(&mut self.written);
        self.created.truncate(self.created.len() - unwritten);
        self.pending.clear();
    }

    /// Sends a message with the application's id, and returns whether it is stored.
    fn stores_own(&mut self, id: u64) -> bool {
        let before = self.fixture.log.entries.len();
        self.next_id = id;
        self.create(Shape::Single, 1);
        self.write(usize::MAX);
        self.take_receipts();
        self.fixture.log.entries.len() > before
    }
}

const CPP: &str = "Pulsar-CPP-v4.0.1";

#[test]
fn each_message_is_stored_once_wherever_two_breaks_fall() {
    let batches = [0, 2].map(|id_offset| Shape::Batch { id_offset });
    for shape in [Shape::Single, Shape::Chunked].into_iter().chain(batches) {
        for cause in [Break::Connection, Break::Unload, Break::Crash] {
            for case in 0..4 * 10 * 2 {
                let (first, second, has_receipts) = (case % 4, case / 4 % 10, case >= 40);
                let mut client = Client::new(CPP);
                client.create(shape, 3);
                client.write(first);
                client.reconnect(cause);
                client.create(shape, 2);
                client.write(second);
                if has_receipts {
                    client.take_receipts();
                }
                client.reconnect(cause);
                client.create(shape, 4);
                client.write(usize::MAX);
                let stored = client.fixture.log.entries.values();
                assert!(
                    stored.clone().eq(&client.created),
                    "{} of {}: {shape:?}, {cause:?}, {first}, {second}, {has_receipts}",
                    stored.len(),
                    client.created.len()
                );
            }
        }
    }
}

#[test]
fn failed_sends_cost_a_producer_without_a_name_no_other_message() {
    for shape in [Shape::Single, Shape::Chunked, Shape::Batch { id_offset: 0 }] {
        for cause in [Break::Connection, Break::Unload, Break::Crash] {
            for case in 0..16 {
                let [first_fails, some_arrive, pending_fail, renumbered_fail] =
                    [1, 2, 4, 8].map(|bit| case & bit != 0);
                let mut client = Client::start(CPP, false);
                if first_fails {
                    client.create(shape, 1);
                    client.time_out();
                }
                client.create(shape, 2);
                if some_arrive {
                    client.write(usize::MAX);
                }
                if pending_fail {
                    client.time_out();
                }
                client.create(shape, 4);
                client.reconnect(cause);
                client.write(usize::MAX);
                client.take_receipts();
                if renumbered_fail {
                    client.create(shape, 2);
                    client.time_out();
                    client.reconnect(cause);
                }
                client.create(shape, 6);
                client.write(2);
                client.reconnect(cause);
                client.write(usize::MAX);
                let stored = client.fixture.log.entries.values();
                assert!(
                    stored.clone().eq(&client.created),
                    "{} of {}: {shape:?}, {cause:?}, {case:04b}",
                    stored.len(),
                    client.created.len()
                );
            }
        }
    }
}

#[test]
fn duplicates_that_no_restart_explains_are_dropped_even_without_a_name() {
    let mut client = Client::start(CPP, false);
    assert!((1..5).all(|id| client.stores_own(id)));
    assert!(!(1..5).any(|id| client.stores_own(id)));
    client.reconnect(Break::Crash);
    assert_eq!(
        [4, 5, 5].map(|id| client.stores_own(id)),
        [false, true, false]
    );
}

#[test]
fn a_named_producer_that_counts_from_one_may_repeat_its_first_id_after_a_reconnect() {
    for cause in [Break::Connection, Break::Unload, Break::Crash] {
        let mut client = Client::new(CPP);
        assert!(client.stores_own(1));
        client.reconnect(cause);
        assert!(client.stores_own(2));
        client.reconnect(cause);
        assert!(!client.stores_own(2));
    }
}

#[test]
fn an_application_that_sets_ids_is_told_the_last_one_and_its_duplicates_are_dropped() {
    for (first, reconnects_early) in [(0, false), (1, false), (1, true)] {
        let mut client = Client::new(CPP);
        if reconnects_early {
            assert_eq!(client.reconnect(Break::Crash), -1);
        }
        assert!((first..5).all(|id| client.stores_own(id)));
        assert!(!(first..5).any(|id| client.stores_own(id)));
        assert_eq!(client.reconnect(Break::Crash), 4);
        assert!(client.stores_own(5));
        assert!(!(first..6).any(|id| client.stores_own(id)));
    }
}

#[test]
fn the_ids_of_other_libraries_never_step_back() {
    let mut client = Client::new("Pulsar-Java-v4.0.8");
    client.reconnect(Break::Connection);
    assert_eq!(
        [0, 1, 0].map(|id| client.stores_own(id)),
        [true, true, false]
    );
}

#[test]
fn an_unnamed_producer_whose_first_attempt_has_failed_is_admitted() {
    let mut fixture = Fixture::with(|settings| settings.deduplication.is_enabled = true);
    let add = AddProducer {
        name: None,
        user_provided_name: false,
        epoch: 1,
        client_version: CPP.to_owned(),
        ..add_producer(1)
    };
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
    let is_ready = |event: &SessionEvent| matches!(event, SessionEvent::ProducerReady { .. });
    assert!(fixture.take_events_for(1).iter().any(is_ready));
}
