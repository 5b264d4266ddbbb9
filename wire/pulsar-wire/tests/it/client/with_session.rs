//! Tests the client against the broker's session and an in-memory topic, in one thread.

mod loopback;

use bytes::Bytes;
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::Position;
use hulse_pulsar_wire::client::{
    Ack, ClientEvent, ClientRequest, CreateProducer, InitialPosition, MessageId, OutMessage,
    SubType, Subscribe,
};
use loopback::Fixture;

fn create(producer_id: u64) -> ClientRequest {
    ClientRequest::CreateProducer(CreateProducer {
        producer_id,
        topic: "t".to_owned(),
        ..Default::default()
    })
}

fn subscribe(consumer_id: u64, queue_size: u32, manual_permits: bool) -> ClientRequest {
    ClientRequest::Subscribe(Subscribe {
        consumer_id,
        topic: "t".to_owned(),
        subscription: "s".to_owned(),
        subscription_type: SubType::Shared,
        initial_position: InitialPosition::Earliest,
        queue_size,
        name: "c".to_owned(),
        manual_permits,
        ..Subscribe::default()
    })
}

fn message(text: &str) -> OutMessage {
    let properties = vec![("which".to_owned(), text.to_owned())];
    OutMessage {
        payload: Bytes::copy_from_slice(text.as_bytes()),
        properties,
        key: Some("k".to_owned()),
        ..OutMessage::default()
    }
}

fn send(token: u64, text: &str) -> ClientRequest {
    ClientRequest::Send {
        producer_id: 1,
        token,
        messages: vec![message(text)],
        batch: false,
    }
}

fn send_batch(token: u64, texts: &[&str]) -> ClientRequest {
    let messages = texts.iter().map(|text| message(text)).collect();
    ClientRequest::Send {
        producer_id: 1,
        token,
        messages,
        batch: true,
    }
}

fn sent(events: &[ClientEvent]) -> Vec<u64> {
    let tokens = events.iter().filter_map(|event| match event {
        ClientEvent::Sent { token, .. } => Some(*token),
        _ => None,
    });
    tokens.collect()
}

fn texts(events: &[ClientEvent]) -> Vec<String> {
    let texts = events.iter().filter_map(|event| match event {
        ClientEvent::Message(message) => {
            Some(String::from_utf8_lossy(&message.payload).into_owned())
        }
        _ => None,
    });
    texts.collect()
}

fn ids(events: &[ClientEvent]) -> Vec<MessageId> {
    let ids = events.iter().filter_map(|event| match event {
        ClientEvent::Message(message) => Some(message.id),
        _ => None,
    });
    ids.collect()
}

#[test]
fn messages_are_published_consumed_and_acked() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.request(send(10, "one"));
    fixture.request(send_batch(11, &["two", "three"]));
    let events = fixture.take_events();
    assert!(matches!(events[0], ClientEvent::Ready { .. }));
    assert!(matches!(&events[1], ClientEvent::ProducerCreated { name, .. } if name == "made-1"));
    assert_eq!(sent(&events), [10, 11]);

    fixture.request(subscribe(1, 100, false));
    let events = fixture.take_events();
    assert_eq!(texts(&events), ["one", "two", "three"]);
    let ClientEvent::Message(last) = events.last().expect("a message") else {
        panic!("{events:?}")
    };
    assert_eq!(last.properties()[0].value(), "three");
    assert_eq!((last.key(), last.sequence_id()), (Some("k"), 2));
    assert_eq!(last.id.batch, Some((1, 2)));

    let ack = Ack::Individual(ids(&events));
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack,
        receipt: Some(77),
    });
    let confirmed = ClientEvent::AckConfirmed {
        consumer_id: 1,
        token: 77,
        error: None,
    };
    assert_eq!(fixture.take_events(), [confirmed]);
    assert!(fixture.topic.unacked().is_empty());

    fixture.request(ClientRequest::CloseConsumer(1));
    fixture.request(ClientRequest::CloseProducer(1));
    assert_eq!(
        fixture.take_events(),
        [
            ClientEvent::ConsumerClosed { consumer_id: 1 },
            ClientEvent::ProducerClosed { producer_id: 1 }
        ]
    );
    assert_eq!(fixture.session_handles(), (0, 0));
}

#[test]
fn requests_are_queued_until_connected() {
    let mut fixture = Fixture::new();
    fixture.request(create(1));
    fixture.request(send(10, "one"));
    fixture.request(subscribe(1, 100, false));
    assert!(fixture.take_events().is_empty());
    fixture.connect();
    let events = fixture.take_events();
    assert_eq!(sent(&events), [10]);
    assert_eq!(texts(&events), ["one"]);
}

#[test]
fn unconfirmed_messages_are_sent_again_in_order() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.topic.holds_receipts = true;
    for (token, text) in (10..).zip(["a", "b", "c"]) {
        fixture.request(send(token, text));
    }
    fixture.topic.holds_receipts = false;
    fixture.lose_connection();
    fixture.request(send(13, "d"));
    assert_eq!(sent(&fixture.take_events()), [0u64; 0]);
    fixture.topic.entries.clear();
    fixture.connect();
    let events = fixture.take_events();
    assert_eq!(sent(&events), [10, 11, 12, 13]);
    assert_eq!(fixture.topic.sequence_ids(), [0, 1, 2, 3]);
    assert_eq!(fixture.topic.epochs, [0, 1]);
    assert_eq!(fixture.topic.names, ["made-1", "made-1"]);
}

#[test]
fn consumer_reconnects_with_full_permits() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.request(subscribe(1, 10, true));
    for token in 0..15 {
        fixture.request(send(token, "m"));
    }
    // The application released no permits, so delivery stops at the queue size.
    assert_eq!(texts(&fixture.take_events()).len(), 10);
    fixture.lose_connection();
    fixture.connect();
    let events = fixture.take_events();
    assert_eq!(texts(&events).len(), 10);
    assert!(events.contains(&ClientEvent::Subscribed {
        consumer_id: 1,
        incarnation: 2
    }));
    // Permits of the first incarnation are ignored. Current ones are returned half a queue at a
    // time.
    fixture.request(ClientRequest::ReleasePermits {
        consumer_id: 1,
        incarnation: 1,
        permits: 10,
    });
    fixture.request(ClientRequest::ReleasePermits {
        consumer_id: 1,
        incarnation: 2,
        permits: 4,
    });
    assert_eq!(texts(&fixture.take_events()).len(), 0);
    fixture.request(ClientRequest::ReleasePermits {
        consumer_id: 1,
        incarnation: 2,
        permits: 1,
    });
    assert_eq!(texts(&fixture.take_events()).len(), 5);
}

#[test]
fn batch_indexes_are_acked_individually() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.request(send_batch(1, &["a", "b", "c"]));
    fixture.request(subscribe(1, 100, false));
    let ids = ids(&fixture.take_events());
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![ids[1]]),
        receipt: None,
    });
    fixture.request(ClientRequest::Redeliver {
        consumer_id: 1,
        positions: vec![],
    });
    assert_eq!(texts(&fixture.take_events()), ["a", "c"]);
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![ids[0], ids[2]]),
        receipt: None,
    });
    assert!(fixture.topic.unacked().is_empty());
}

#[test]
fn a_cumulative_ack_within_a_batch_leaves_the_rest() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.request(send(1, "first"));
    fixture.request(send_batch(2, &["a", "b", "c"]));
    fixture.request(subscribe(1, 100, false));
    let ids = ids(&fixture.take_events());
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Cumulative(ids[2]),
        receipt: None,
    });
    fixture.request(ClientRequest::Redeliver {
        consumer_id: 1,
        positions: vec![],
    });
    assert_eq!(texts(&fixture.take_events()), ["c"]);
}

#[test]
fn permits_add_up() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.request(subscribe(1, 7, false));
    for token in 0..50 {
        fixture.request(send_batch(token, &["a", "b", "c"]));
        fixture.request(send(100 + token, "d"));
        if token % 5 == 0 {
            let some = ids(&fixture.take_events());
            let ack = Ack::Individual(some.into_iter().step_by(2).collect());
            fixture.request(ClientRequest::Ack {
                consumer_id: 1,
                ack,
                receipt: None,
            });
            fixture.request(ClientRequest::Redeliver {
                consumer_id: 1,
                positions: vec![],
            });
        }
    }
    // When idle, granted = used + queue size - permits waiting for the next FLOW.
    let outstanding = fixture.topic.granted - fixture.topic.used;
    assert!(
        (4..=7).contains(&outstanding),
        "{outstanding} permits are outstanding of a queue of 7"
    );
}

#[test]
fn retryable_errors_are_retried_and_others_reported() {
    let mut fixture = Fixture::connected();
    fixture.topic.reject_with = Some(BrokerError::new(ErrorCode::ServiceNotReady, "not yet"));
    fixture.request(create(1));
    fixture.request(subscribe(1, 10, false));
    fixture.take_events();
    fixture.topic.reject_with = None;
    fixture.advance_millis(100);
    let events = fixture.take_events();
    assert!(
        events
            .iter()
            .any(|event| matches!(event, ClientEvent::ProducerCreated { .. })),
        "{events:?}"
    );
    assert!(
        events
            .iter()
            .any(|event| matches!(event, ClientEvent::Subscribed { .. })),
        "{events:?}"
    );

    fixture.topic.reject_with = Some(BrokerError::new(ErrorCode::ProducerBusy, "name taken"));
    fixture.request(create(2));
    let events = fixture.take_events();
    assert!(
        matches!(
            &events[..],
            [ClientEvent::ProducerFailed { producer_id: 2, .. }]
        ),
        "{events:?}"
    );
    // A reconnecting producer conflicts with its own stale registration and retries until that is
    // gone.
    fixture.lose_connection();
    fixture.connect();
    fixture.topic.reject_with = None;
    fixture.advance_millis(500);
    assert!(
        fixture
            .take_events()
            .contains(&ClientEvent::ProducerReopened { producer_id: 1 })
    );
}

#[test]
fn clients_reopen_after_the_broker_closes_them() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.request(subscribe(1, 10, false));
    fixture.take_events();
    fixture.close_all_clients();
    fixture.request(send(1, "kept"));
    assert!(fixture.take_events().is_empty());
    fixture.advance_millis(100);
    let events = fixture.take_events();
    assert_eq!(sent(&events), [1]);
    assert_eq!(texts(&events), ["kept"]);
}

#[test]
fn a_failed_write_closes_the_producer_and_sends_everything_again() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    fixture.topic.fails_writes = true;
    fixture.request(send(1, "a"));
    fixture.request(send(2, "b"));
    fixture.topic.fails_writes = false;
    fixture.advance_millis(100);
    assert_eq!(sent(&fixture.take_events()), [1, 2]);
    assert_eq!(fixture.topic.sequence_ids(), [0, 1]);
}

#[test]
fn a_message_that_is_too_large_fails_alone() {
    let mut fixture = Fixture::connected();
    fixture.request(create(1));
    let large = OutMessage {
        payload: vec![0; 6 * 1024 * 1024].into(),
        ..OutMessage::default()
    };
    fixture.request(ClientRequest::Send {
        producer_id: 1,
        token: 1,
        messages: vec![large],
        batch: false,
    });
    fixture.request(send(2, "small"));
    let events = fixture.take_events();
    assert!(
        events
            .iter()
            .any(|event| matches!(event, ClientEvent::SendFailed { token: 1, .. })),
        "{events:?}"
    );
    assert_eq!(sent(&events), [2]);
}

#[test]
fn sends_are_bounded() {
    let mut fixture = Fixture::new();
    fixture.request(create(1));
    for token in 0..1001 {
        fixture.request(send(token, "m"));
    }
    let events = fixture.take_events();
    assert!(
        matches!(&events[..], [ClientEvent::SendFailed { token: 1000, .. }]),
        "{events:?}"
    );
}

#[test]
fn keepalive_preserves_idle_connections_and_detects_dead_ones() {
    let mut fixture = Fixture::connected();
    fixture.take_events();
    for _ in 0..20 {
        fixture.advance_millis(30_000);
    }
    assert!(fixture.take_events().is_empty());
    fixture.partition_network();
    fixture.advance_millis(30_000);
    fixture.advance_millis(30_000);
    assert_eq!(fixture.closes, 2);
    assert_eq!(fixture.take_events(), [ClientEvent::Disconnected]);
}

#[test]
fn close_completes_while_disconnected() {
    let mut fixture = Fixture::new();
    fixture.request(create(1));
    fixture.request(send(5, "never"));
    fixture.request(ClientRequest::CloseProducer(1));
    fixture.request(ClientRequest::CloseConsumer(9));
    let events = fixture.take_events();
    assert!(matches!(
        events[0],
        ClientEvent::SendFailed { token: 5, .. }
    ));
    assert_eq!(
        events[1..],
        [
            ClientEvent::ProducerClosed { producer_id: 1 },
            ClientEvent::ConsumerClosed { consumer_id: 9 }
        ]
    );
}

#[test]
fn ack_without_open_consumer_reports_an_error() {
    let mut fixture = Fixture::new();
    let id = MessageId {
        position: Position::new(1, 1),
        batch: None,
    };
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id]),
        receipt: Some(3),
    });
    let events = fixture.take_events();
    assert!(
        matches!(
            events[..],
            [ClientEvent::AckConfirmed {
                token: 3,
                error: Some(_),
                ..
            }]
        ),
        "{events:?}"
    );
}
