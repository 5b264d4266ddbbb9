//! Tests the client against scripted broker behaviour that Hulse itself does not produce.

mod scripted;

use hulse_model::Position;
use hulse_pulsar_wire::client::{
    Ack, ChunkInfo, ClientEvent, ClientFrame, ClientInput, ClientRequest, ClientSettings,
    CreateProducer, EncodedEntry, MessageId, OutMessage,
};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use scripted::*;
use std::time::Duration;

#[test]
fn reconnect_backoff_doubles_until_a_handshake_succeeds() {
    let mut fixture = Fixture::with_settings(ClientSettings::default());
    fixture.handle(ClientInput::Disconnected);
    fixture.handle(ClientInput::Disconnected);
    fixture.handle(ClientInput::Connected);
    fixture.handle(ClientInput::Disconnected);
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
    fixture.handle(ClientInput::Disconnected);
    assert_eq!(
        fixture.reconnects,
        [100, 200, 400, 100].map(Duration::from_millis)
    );
}

#[test]
fn unexpected_connect_response_closes_the_connection() {
    let error = CommandError {
        request_id: Some(u64::MAX),
        error: Some(6),
        message: Some("not yet".to_owned()),
    };
    for command in [Cmd::Error(error), Cmd::Pong(CommandPong {})] {
        let mut fixture = Fixture::with_settings(ClientSettings::default());
        fixture.handle(ClientInput::Connected);
        fixture.receive(command);
        assert_eq!((fixture.closes.len(), fixture.reconnects.len()), (1, 1));
    }
}

#[test]
fn connect_timeout_closes_the_connection() {
    let mut fixture = Fixture::with_settings(ClientSettings::default());
    fixture.handle(ClientInput::Connected);
    fixture.wait(29_999);
    assert!(fixture.closes.is_empty());
    fixture.wait(1);
    assert_eq!((fixture.closes.len(), fixture.reconnects.len()), (1, 1));
}

#[test]
fn a_ping_is_answered() {
    let mut fixture = Fixture::open();
    fixture.receive(Cmd::Ping(CommandPing {}));
    assert_eq!(fixture.last(), &Cmd::Pong(CommandPong {}));
}

#[test]
fn a_frame_that_arrives_slowly_keeps_the_connection_and_its_requests_alive() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::CloseProducer(1));
    fixture.clear();
    for _ in 0..200 {
        fixture.handle(ClientInput::PartialFrame);
        fixture.wait(500);
    }
    assert!(fixture.closes.is_empty() && fixture.events.is_empty());
    // The broker's PING is behind that frame.
    let is_pong = |frame: &&ClientFrame| matches!(frame.command.cmd, Some(Cmd::Pong(_)));
    assert_eq!(fixture.sent.iter().filter(is_pong).count(), 99);
    (0..2).for_each(|_| fixture.wait(30_000));
    assert_eq!(fixture.closes.len(), 1);
}

#[test]
fn unexpected_command_closes_the_connection() {
    let mut fixture = Fixture::open();
    fixture.receive(connected());
    assert_eq!((fixture.closes.len(), fixture.reconnects.len()), (1, 1));
}

#[test]
fn stale_epoch_messages_are_dropped_and_permits_returned() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::Redeliver {
        consumer_id: 1,
        positions: vec![],
    });
    let Cmd::RedeliverUnacknowledgedMessages(request) = fixture.last() else {
        panic!("{:?}", fixture.sent)
    };
    assert_eq!(request.consumer_epoch, Some(1));
    fixture.clear();
    fixture.receive_message(message(2, 0), entry(&["a", "b"]));
    assert!(fixture.events.is_empty());
    assert_eq!(
        fixture.last(),
        &Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(2)
        })
    );
    fixture.receive_message(message(2, 1), entry(&["a", "b"]));
    assert_eq!(fixture.events.len(), 2);
}

#[test]
fn zero_permit_message_closes_the_connection() {
    let mut fixture = Fixture::open();
    fixture.receive_message(message(0, 0), entry(&["a"]));
    assert_eq!((fixture.closes.len(), fixture.reconnects.len()), (1, 1));
    assert_eq!(fixture.events, [ClientEvent::Disconnected]);
}

#[test]
fn corrupt_entry_is_acked_with_validation_error_and_permits_returned() {
    let mut fixture = Fixture::open();
    let mut damaged = entry(&["a", "b"]).to_vec();
    damaged[5] ^= 1;
    fixture.receive_message(message(2, 0), damaged.into());
    let Some(Cmd::Ack(ack)) = fixture.sent[0].command.cmd.as_ref() else {
        panic!("{:?}", fixture.sent)
    };
    assert_eq!(
        ack.validation_error(),
        command_ack::ValidationError::ChecksumMismatch
    );
    assert_eq!(
        fixture.last(),
        &Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(2)
        })
    );
    assert!(
        matches!(
            &fixture.events[..],
            [ClientEvent::Unreadable { consumer_id: 1, .. }]
        ),
        "{:?}",
        fixture.events
    );
}

#[test]
fn out_of_order_receipt_triggers_a_reconnect() {
    let mut fixture = Fixture::open();
    fixture.send(1);
    fixture.send(2);
    fixture.receive(receipt(1));
    assert_eq!((fixture.closes.len(), fixture.reconnects.len()), (1, 1));
    assert_eq!(fixture.client.pending_sends(), 2);
}

#[test]
fn duplicate_receipt_is_ignored() {
    let mut fixture = Fixture::open();
    fixture.send(1);
    fixture.send(2);
    fixture.receive(receipt(0));
    fixture.receive(receipt(0));
    assert_eq!(
        (
            fixture.events.len(),
            fixture.client.pending_sends(),
            fixture.closes.len()
        ),
        (1, 1, 0)
    );
}

#[test]
fn a_message_that_is_not_allowed_fails_alone_and_a_terminated_topic_fails_all() {
    let mut fixture = Fixture::open();
    for token in 1..=3 {
        fixture.send(token);
    }
    fixture.receive(send_error(0, ServerError::NotAllowedError));
    assert!(
        matches!(
            &fixture.events[..],
            [ClientEvent::SendFailed { token: 1, .. }]
        ),
        "{:?}",
        fixture.events
    );
    fixture.clear();
    fixture.receive(send_error(1, ServerError::TopicTerminatedError));
    let [first, second, last] = &fixture.events[..] else {
        panic!("{:?}", fixture.events)
    };
    assert!(matches!(first, ClientEvent::SendFailed { token: 2, .. }));
    assert!(matches!(second, ClientEvent::SendFailed { token: 3, .. }));
    assert!(matches!(
        last,
        ClientEvent::ProducerFailed { producer_id: 1, .. }
    ));
}

#[test]
fn partitioned_or_redirected_topic_fails_the_producer() {
    let mut fixture = Fixture::open();
    let create = |producer_id| CreateProducer {
        producer_id,
        topic: "parted".to_owned(),
        ..Default::default()
    };
    fixture.request(ClientRequest::CreateProducer(create(2)));
    fixture.complete_lookup(3);
    assert!(
        matches!(
            &fixture.events[..],
            [ClientEvent::ProducerFailed { producer_id: 2, .. }]
        ),
        "{:?}",
        fixture.events
    );
    fixture.clear();
    fixture.request(ClientRequest::CreateProducer(create(3)));
    let request_id = fixture.last_request();
    fixture.receive(Cmd::PartitionMetadataResponse(
        CommandPartitionedTopicMetadataResponse {
            request_id: Some(request_id),
            response: Some(0),
            ..Default::default()
        },
    ));
    fixture.receive(lookup_response(fixture.last_request(), 0));
    let [
        ClientEvent::ProducerFailed {
            producer_id: 3,
            error,
        },
    ] = &fixture.events[..]
    else {
        panic!("{:?}", fixture.events)
    };
    assert!(error.message.contains("pulsar://other:6650"), "{error}");
}

#[test]
fn queued_producer_waits_without_timeout() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 2,
        topic: "t".to_owned(),
        ..Default::default()
    }));
    fixture.complete_lookup(0);
    let request_id = fixture.last_request();
    let Cmd::ProducerSuccess(ready) = producer_success(request_id) else {
        unreachable!()
    };
    fixture.receive(Cmd::ProducerSuccess(CommandProducerSuccess {
        producer_ready: Some(false),
        ..ready.clone()
    }));
    for _ in 0..3 {
        fixture.wait(29_000);
        fixture.receive(Cmd::Pong(CommandPong {}));
    }
    assert!(fixture.events.is_empty());
    fixture.receive(Cmd::ProducerSuccess(ready));
    assert!(
        matches!(
            &fixture.events[..],
            [ClientEvent::ProducerCreated { producer_id: 2, .. }]
        ),
        "{:?}",
        fixture.events
    );
}

/// An ERROR response to the last request.
fn error_response(fixture: &Fixture, error: ServerError) -> Cmd {
    Cmd::Error(CommandError {
        request_id: Some(fixture.last_request()),
        error: Some(error as i32),
        message: Some("not now".to_owned()),
    })
}

#[test]
fn first_open_fails_after_the_retry_timeout() {
    let mut fixture = Fixture::with_settings(ClientSettings {
        open_retry_timeout: Some(Duration::from_secs(60)),
        ..ClientSettings::default()
    });
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
    fixture.clear();
    fixture.request(subscribe());
    let (mut wait, mut waited) = (100, 0);
    loop {
        fixture.complete_lookup(0);
        fixture.receive(error_response(&fixture, ServerError::ServiceNotReady));
        match fixture.events.pop() {
            Some(ClientEvent::ConsumerRetrying { consumer_id: 1, .. }) => {}
            Some(ClientEvent::SubscribeFailed { error, .. }) => {
                assert_eq!(error.message, "not now");
                break;
            }
            other => panic!("{other:?}"),
        }
        fixture.wait(wait);
        fixture.receive(Cmd::Pong(CommandPong {}));
        (wait, waited) = (wait * 2, waited + wait);
    }
    assert!((30_000..=60_000).contains(&waited), "{waited}");
}

#[test]
fn reopen_reports_errors_and_retries_forever() {
    let mut fixture = Fixture::with_settings(ClientSettings {
        open_retry_timeout: Some(Duration::ZERO),
        ..ClientSettings::default()
    });
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
    fixture.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 1,
        topic: "t".to_owned(),
        ..Default::default()
    }));
    fixture.complete_lookup(0);
    fixture.receive(producer_success(fixture.last_request()));
    fixture.receive(Cmd::CloseProducer(CommandCloseProducer {
        producer_id: Some(1),
        request_id: Some(u64::MAX),
        ..Default::default()
    }));
    for wait in [100, 200, 400] {
        fixture.clear();
        fixture.wait(wait);
        fixture.complete_lookup(0);
        fixture.receive(error_response(&fixture, ServerError::ServiceNotReady));
        let events = &fixture.events[..];
        assert!(
            matches!(
                events,
                [ClientEvent::ProducerRetrying { producer_id: 1, .. }]
            ),
            "{events:?}"
        );
    }
}

#[test]
fn producer_is_closed_and_reopened_after_open_timeout() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 2,
        topic: "t".to_owned(),
        ..Default::default()
    }));
    fixture.complete_lookup(0);
    let late = fixture.last_request();
    fixture.wait(29_999);
    fixture.receive(Cmd::Pong(CommandPong {}));
    fixture.wait(1);
    let close = fixture.last_request();
    assert!(matches!(fixture.last(), Cmd::CloseProducer(close) if close.producer_id() == 2));
    fixture.receive(producer_success(late));
    assert!(fixture.events.is_empty(), "{:?}", fixture.events);
    fixture.receive(success(close));
    fixture.wait(100);
    assert!(
        matches!(fixture.last(), Cmd::PartitionMetadata(_)),
        "{:?}",
        fixture.last()
    );
}

#[test]
fn close_completes_on_timeout() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::CloseConsumer(1));
    fixture.wait(29_000);
    fixture.receive(Cmd::Pong(CommandPong {}));
    assert!(fixture.events.is_empty());
    fixture.wait(1_000);
    assert_eq!(
        fixture.events,
        [ClientEvent::ConsumerClosed { consumer_id: 1 }]
    );
}

#[test]
fn closing_producer_rejects_sends() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::CloseProducer(1));
    fixture.send(1);
    assert!(
        matches!(
            &fixture.events[..],
            [ClientEvent::SendFailed { token: 1, .. }]
        ),
        "{:?}",
        fixture.events
    );
}

#[test]
fn ack_timeout_reports_an_error() {
    let mut fixture = Fixture::open();
    let id = MessageId {
        position: Position::new(1, 1),
        batch: None,
    };
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id]),
        receipt: Some(8),
    });
    fixture.wait(29_000);
    fixture.receive(Cmd::Pong(CommandPong {}));
    assert!(fixture.events.is_empty());
    fixture.wait(1_000);
    let unconfirmed = |event: &ClientEvent| {
        matches!(
            event,
            ClientEvent::AckConfirmed {
                token: 8,
                error: Some(_),
                ..
            }
        )
    };
    assert!(
        matches!(&fixture.events[..], [event] if unconfirmed(event)),
        "{:?}",
        fixture.events
    );
}

#[test]
fn only_whole_entries_are_acked_without_batch_index_acks() {
    let mut fixture = Fixture::with_settings(ClientSettings {
        batch_index_acks: false,
        ..ClientSettings::default()
    });
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
    fixture.request(subscribe());
    fixture.complete_lookup(0);
    fixture.receive(success(fixture.last_request()));
    fixture.clear();
    let id = |index| MessageId {
        position: Position::new(3, 4),
        batch: Some((index, 2)),
    };
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id(1)]),
        receipt: None,
    });
    assert!(fixture.sent.is_empty());
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id(0)]),
        receipt: None,
    });
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Cumulative(id(0)),
        receipt: None,
    });
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: Ack::Cumulative(id(1)),
        receipt: None,
    });
    let acked = fixture.sent.iter().map(|frame| match &frame.command.cmd {
        Some(Cmd::Ack(ack)) => (
            ack.message_id[0].entry_id(),
            ack.message_id[0].ack_set.clone(),
        ),
        other => panic!("{other:?}"),
    });
    assert_eq!(
        acked.collect::<Vec<_>>(),
        [(4, vec![]), (3, vec![]), (4, vec![])]
    );
}

#[test]
fn chunks_of_a_message_share_its_sequence_id() {
    let mut fixture = Fixture::open();
    for (token, index) in [(1, 0), (2, 1), (3, 2), (4, 0)] {
        let chunk = ChunkInfo {
            uuid: format!("message {}", token / 4),
            index,
            count: 3,
            bytes: 30,
        };
        fixture.request(ClientRequest::Send {
            producer_id: 1,
            token,
            messages: vec![OutMessage {
                chunk: Some(chunk),
                ..OutMessage::default()
            }],
            batch: false,
        });
    }
    let ids = fixture.sent.iter().map(|frame| match &frame.command.cmd {
        Some(Cmd::Send(send)) => send.sequence_id(),
        other => panic!("{other:?}"),
    });
    assert_eq!(ids.collect::<Vec<_>>(), [0, 0, 0, 1]);
    for (token, sequence_id) in [(1, 0), (2, 0), (3, 0), (4, 1)] {
        fixture.clear();
        fixture.receive(receipt(sequence_id));
        let [ClientEvent::Sent { token: done, .. }] = fixture.events[..] else {
            panic!("{:?}", fixture.events)
        };
        assert_eq!(done, token);
    }
}

/// A client that follows lookups and has started to subscribe.
fn following_client() -> Fixture {
    let mut fixture = Fixture::with_settings(ClientSettings {
        follow_lookups: true,
        ..ClientSettings::default()
    });
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
    fixture.request(subscribe());
    fixture
}

fn service_not_ready(fixture: &Fixture) -> Cmd {
    Cmd::Error(CommandError {
        request_id: Some(fixture.last_request()),
        error: Some(ServerError::ServiceNotReady as i32),
        message: Some("not served by this instance".to_owned()),
    })
}

fn reconnect(fixture: &mut Fixture) {
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
}

#[test]
fn rejected_client_switches_to_the_owner_broker() {
    let mut fixture = following_client();
    fixture.complete_lookup(0);
    assert!(
        matches!(fixture.last(), Cmd::Subscribe(_)),
        "it may be the same broker"
    );
    fixture.receive(service_not_ready(&fixture));
    assert_eq!(fixture.closes, ["the topic is served by other:6650"]);
    assert_eq!(fixture.client.target_broker(), Some("other:6650"));
    reconnect(&mut fixture);
    fixture.complete_lookup(0);
    // The owner may not have loaded the topic yet.
    fixture.receive(service_not_ready(&fixture));
    fixture.wait(100);
    fixture.complete_lookup(0);
    fixture.receive(success(fixture.last_request()));
    assert_eq!(fixture.closes.len(), 1);
    fixture.handle(ClientInput::Disconnected);
    assert_eq!(
        fixture.client.target_broker(),
        None,
        "the next lookup goes to the service URL"
    );
}

#[test]
fn unreachable_owner_falls_back_to_the_service_url() {
    let mut fixture = following_client();
    fixture.complete_lookup(0);
    fixture.receive(service_not_ready(&fixture));
    fixture.handle(ClientInput::Disconnected);
    assert_eq!(fixture.client.target_broker(), None);
    reconnect(&mut fixture);
    fixture.complete_lookup(0);
    fixture.receive(service_not_ready(&fixture));
    assert_eq!(fixture.closes.len(), 1);
    fixture.wait(100);
    fixture.complete_lookup(0);
    fixture.receive(success(fixture.last_request()));
    assert!(matches!(
        fixture.events.last(),
        Some(ClientEvent::Subscribed { .. })
    ));
}

/// Responds to the lookup as a proxy would.
fn complete_proxy_lookup(fixture: &mut Fixture) {
    fixture.receive(Cmd::PartitionMetadataResponse(
        CommandPartitionedTopicMetadataResponse {
            request_id: Some(fixture.last_request()),
            response: Some(0),
            partitions: Some(0),
            ..Default::default()
        },
    ));
    let Cmd::LookupTopicResponse(mut response) = lookup_response(fixture.last_request(), 1) else {
        unreachable!()
    };
    response.proxy_through_service_url = Some(true);
    fixture.receive(Cmd::LookupTopicResponse(response));
}

#[test]
fn connect_names_the_target_broker_to_a_proxy() {
    let mut fixture = following_client();
    complete_proxy_lookup(&mut fixture);
    assert!(
        matches!(fixture.last(), Cmd::Subscribe(_)),
        "it may be a broker"
    );
    fixture.handle(ClientInput::Disconnected);
    assert_eq!(fixture.client.target_broker(), None);
    fixture.handle(ClientInput::Connected);
    let Cmd::Connect(connect) = fixture.last() else {
        panic!("{:?}", fixture.sent)
    };
    assert_eq!(connect.proxy_to_broker_url(), "other:6650");
    fixture.receive(connected());
    complete_proxy_lookup(&mut fixture);
    fixture.receive(success(fixture.last_request()));
    assert!(matches!(
        fixture.events.last(),
        Some(ClientEvent::Subscribed { .. })
    ));
}

#[test]
fn unreachable_broker_behind_a_proxy_times_out() {
    let mut fixture = Fixture::with_settings(ClientSettings {
        follow_lookups: true,
        open_retry_timeout: Some(Duration::from_secs(60)),
        ..ClientSettings::default()
    });
    fixture.handle(ClientInput::Connected);
    fixture.receive(connected());
    fixture.request(subscribe());
    for _ in 0..62 {
        complete_proxy_lookup(&mut fixture);
        fixture.handle(ClientInput::Disconnected);
        fixture.handle(ClientInput::Connected);
        assert!(fixture.events.iter().all(|event| !is_failure(event)));
        fixture.clear();
        // The proxy cannot reach the broker.
        fixture.handle(ClientInput::Disconnected);
        if fixture.events.iter().any(is_failure) {
            return;
        }
        fixture.wait(1000);
        reconnect(&mut fixture);
    }
    panic!("the client retries forever");
}

fn is_failure(event: &ClientEvent) -> bool {
    matches!(event, ClientEvent::SubscribeFailed { .. })
}

#[test]
fn lookup_redirects_are_followed_up_to_the_limit() {
    let mut fixture = following_client();
    for hop in 0..=20 {
        fixture.respond_partitions(0);
        let Cmd::LookupTopic(lookup) = fixture.last() else {
            panic!("{:?}", fixture.sent)
        };
        assert_eq!(
            lookup.authoritative(),
            hop > 0,
            "the flag is copied from the last redirect"
        );
        let Cmd::LookupTopicResponse(mut response) = lookup_response(fixture.last_request(), 0)
        else {
            unreachable!()
        };
        response.authoritative = Some(true);
        assert!(fixture.events.iter().all(|event| !is_failure(event)));
        fixture.receive(Cmd::LookupTopicResponse(response));
        if hop < 20 {
            assert_eq!(fixture.client.target_broker(), Some("other:6650"));
            reconnect(&mut fixture);
        }
    }
    assert!(fixture.events.iter().any(is_failure));
}

#[test]
fn client_does_not_leave_a_connection_in_use() {
    let mut fixture = following_client();
    fixture.complete_lookup(0);
    fixture.receive(success(fixture.last_request()));
    fixture.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 1,
        topic: "far".to_owned(),
        ..Default::default()
    }));
    fixture.complete_lookup(0);
    fixture.receive(service_not_ready(&fixture));
    assert!(fixture.closes.is_empty());
}

#[test]
fn encoded_entries_are_sent_unchanged_by_a_producer_with_properties_and_initial_subscription() {
    let mut fixture = Fixture::with_settings(ClientSettings::default());
    fixture.request(ClientRequest::CreateProducer(CreateProducer {
        producer_id: 1,
        topic: "t-DLQ".to_owned(),
        properties: vec![("origin".to_owned(), "t".to_owned())],
        initial_subscription: Some("audit".to_owned()),
        ..Default::default()
    }));
    let bytes = entry(&["a", "b"]);
    let send_entry = |token| ClientRequest::SendEntry {
        producer_id: 1,
        token,
        entry: EncodedEntry {
            sequence_id: 41,
            messages: 2,
            bytes: bytes.clone(),
            ..Default::default()
        },
    };
    fixture.request(send_entry(6));
    assert!(
        matches!(
            fixture.events[..],
            [ClientEvent::SendFailed { token: 6, .. }]
        ),
        "the producer has not been created yet"
    );
    // The second open repeats the options and resends the unconfirmed entry.
    for epoch in 0..2 {
        fixture.handle(ClientInput::Disconnected);
        reconnect(&mut fixture);
        fixture.complete_lookup(0);
        let Cmd::Producer(producer) = fixture.last() else {
            panic!("{:?}", fixture.sent)
        };
        assert_eq!(producer.epoch(), epoch);
        assert_eq!(producer.initial_subscription_name(), "audit");
        let properties = producer.metadata.iter().map(|it| (it.key(), it.value()));
        assert_eq!(properties.collect::<Vec<_>>(), [("origin", "t")]);
        let request_id = fixture.last_request();
        fixture.clear();
        fixture.receive(producer_success(request_id));
        if epoch == 0 {
            fixture.request(send_entry(7));
        }
        let Cmd::Send(send) = fixture.last() else {
            panic!("{:?}", fixture.sent)
        };
        assert_eq!((send.sequence_id(), send.num_messages()), (41, 2));
        assert_eq!(fixture.sent.len(), 1);
        assert_eq!(fixture.sent[0].payload.as_ref(), Some(&bytes));
    }
    fixture.clear();
    fixture.receive(receipt(41));
    assert!(
        matches!(
            fixture.events[..],
            [ClientEvent::Sent {
                token: 7,
                sequence_id: 41,
                ..
            }]
        ),
        "{:?}",
        fixture.events
    );
    assert_eq!(fixture.client.pending_sends(), 0);
}

#[test]
fn lookup_and_producer_can_use_different_connections() {
    use hulse_pulsar_wire::client::{
        ClientEffect, Connection, Context, Handle, LifecycleInput, Lookup, LookupOutcome, Producer,
        Request, Stage,
    };
    let settings = std::sync::Arc::new(ClientSettings::default());
    let now = hulse_model::Now::at_millis(0);
    let (mut to_service, mut to_owner) = (vec![], vec![]);
    let service_ctx = &mut Context::new(now, &mut to_service);
    let owner_ctx = &mut Context::new(now, &mut to_owner);
    let mut service = Connection::new(settings.clone());
    let mut owner = Connection::new(settings.clone());
    let handle = Handle::Producer(0);
    let mut lookup = Lookup::new(handle, String::new());
    let mut producer = Producer::new(settings, CreateProducer::default());
    producer.send(service_ctx, 1, vec![OutMessage::default()], false);

    producer.handle(service_ctx, &mut service, LifecycleInput::LookupStarted);
    lookup.start(service_ctx, &mut service);
    let partitions = CommandPartitionedTopicMetadataResponse {
        request_id: Some(1),
        ..Default::default()
    };
    let outcome = lookup.handle_partition_metadata(service_ctx, &mut service, &partitions);
    assert_eq!(outcome, None);
    let Cmd::LookupTopicResponse(response) = lookup_response(2, 1) else {
        unreachable!()
    };
    assert_eq!(
        lookup.handle_response(&response, false),
        Some(LookupOutcome::Found)
    );
    assert_eq!(lookup.route().unwrap().broker(), "other:6650");

    producer.handle(owner_ctx, &mut owner, LifecycleInput::Open);
    assert_eq!(owner.take_request(1), Some(Request::Open(handle)));
    let Cmd::ProducerSuccess(success) = producer_success(1) else {
        unreachable!()
    };
    producer.handle_success(owner_ctx, &mut owner, &success);
    assert_eq!(producer.stage(), Stage::Open);

    let commands = |effects: Vec<ClientEffect>| -> Vec<&'static str> {
        let names = effects.into_iter().filter_map(|effect| match effect {
            ClientEffect::SendFrame(frame) => Some(frame.command.cmd?.command_type().as_str_name()),
            _ => None,
        });
        names.collect()
    };
    assert_eq!(commands(to_service), ["PARTITIONED_METADATA", "LOOKUP"]);
    assert_eq!(commands(to_owner), ["PRODUCER", "SEND"]);
}

#[test]
fn credentials_go_into_connect_and_answer_a_challenge() {
    let token = |data: &'static str| hulse_pulsar_wire::client::AuthData {
        method: "token".to_owned(),
        data: data.into(),
    };
    let mut fixture = Fixture::with_settings(ClientSettings::default());
    fixture.client.set_auth_data(Some(token("old")));
    fixture.handle(ClientInput::Connected);
    let Cmd::Connect(connect) = fixture.last() else {
        panic!("expected CONNECT");
    };
    assert_eq!(connect.auth_method_name(), "token");
    assert_eq!(connect.auth_data(), b"old");
    assert!(
        connect
            .feature_flags
            .as_ref()
            .unwrap()
            .supports_auth_refresh()
    );
    fixture.receive(connected());
    fixture.receive(Cmd::AuthChallenge(Default::default()));
    assert_eq!(fixture.challenges, 1);
    fixture.handle(ClientInput::AuthResponse(token("new")));
    let Cmd::AuthResponse(response) = fixture.last() else {
        panic!("expected AUTH_RESPONSE");
    };
    assert_eq!(response.response.as_ref().unwrap().auth_data(), b"new");
}

#[test]
fn an_ack_that_is_answered_with_an_error_completes() {
    let mut fixture = Fixture::open();
    fixture.request(ClientRequest::Ack {
        consumer_id: 1,
        ack: hulse_pulsar_wire::client::Ack::Individual(Vec::new()),
        receipt: Some(7),
    });
    let Cmd::Ack(ack) = fixture.last() else {
        panic!("expected ACK");
    };
    fixture.receive(Cmd::Error(CommandError {
        request_id: ack.request_id,
        error: Some(ServerError::AuthorizationError as i32),
        message: Some("no".to_owned()),
    }));
    let [
        ClientEvent::AckConfirmed {
            token: 7, error, ..
        },
    ] = &fixture.events[..]
    else {
        panic!("{:?}", fixture.events);
    };
    assert_eq!(error.as_ref().unwrap().message, "no");
}

#[test]
fn closes_finish_when_they_time_out_together_with_a_request_that_ends_the_connection() {
    let mut fixture = Fixture::open();
    fixture.send(1);
    fixture.receive(send_error(0, ServerError::PersistenceError));
    fixture.request(ClientRequest::CloseProducer(1));
    fixture.request(ClientRequest::CloseConsumer(1));
    fixture.wait(ClientSettings::default().operation_timeout.as_millis() as u64);
    assert_eq!(fixture.closes.len(), 1);
    for closed in [
        ClientEvent::ProducerClosed { producer_id: 1 },
        ClientEvent::ConsumerClosed { consumer_id: 1 },
    ] {
        assert_eq!(fixture.events.iter().filter(|it| **it == closed).count(), 1);
    }
    fixture.handle(ClientInput::Connected);
    fixture.clear();
    fixture.receive(connected());
    assert!(fixture.sent.is_empty(), "{:?}", fixture.sent);
}
