//! What a broker may do that ours does not, command by command.

mod hand;

use hand::*;
use hulse_client_core::{
    Ack, ChunkOf, ClientAsk, ClientEvent, ClientInput, ClientSettings, CreateProducer, MessageId,
    OutMessage,
};
use hulse_model::Position;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use std::time::Duration;

#[test]
fn the_waits_between_connections_double_until_one_is_accepted() {
    let mut hand = Hand::with(ClientSettings::default());
    hand.tell(ClientInput::PeerGone);
    hand.tell(ClientInput::PeerGone);
    hand.tell(ClientInput::Connected);
    hand.tell(ClientInput::PeerGone);
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
    hand.tell(ClientInput::PeerGone);
    assert_eq!(
        hand.reconnects,
        [100, 200, 400, 100].map(Duration::from_millis)
    );
}

#[test]
fn what_is_no_answer_to_connect_ends_the_connection() {
    let error = CommandError {
        request_id: Some(u64::MAX),
        error: Some(6),
        message: Some("not yet".to_owned()),
    };
    for command in [Cmd::Error(error), Cmd::Pong(CommandPong {})] {
        let mut hand = Hand::with(ClientSettings::default());
        hand.tell(ClientInput::Connected);
        hand.hear(command);
        assert_eq!((hand.closes.len(), hand.reconnects.len()), (1, 1));
    }
}

#[test]
fn a_connect_without_answer_ends_the_connection() {
    let mut hand = Hand::with(ClientSettings::default());
    hand.tell(ClientInput::Connected);
    hand.wait(29_999);
    assert!(hand.closes.is_empty());
    hand.wait(1);
    assert_eq!((hand.closes.len(), hand.reconnects.len()), (1, 1));
}

#[test]
fn a_ping_is_answered() {
    let mut hand = Hand::open();
    hand.hear(Cmd::Ping(CommandPing {}));
    assert_eq!(hand.last(), &Cmd::Pong(CommandPong {}));
}

#[test]
fn a_command_only_clients_send_ends_the_connection() {
    let mut hand = Hand::open();
    hand.hear(connected());
    assert_eq!((hand.closes.len(), hand.reconnects.len()), (1, 1));
}

#[test]
fn outdated_messages_are_dropped_and_their_permits_given_back() {
    let mut hand = Hand::open();
    hand.ask(ClientAsk::Redeliver {
        consumer_id: 1,
        positions: vec![],
    });
    let Cmd::RedeliverUnacknowledgedMessages(asked) = hand.last() else {
        panic!("{:?}", hand.sent)
    };
    assert_eq!(asked.consumer_epoch, Some(1));
    hand.clear();
    hand.hear_message(message(2, 0), entry(&["a", "b"]));
    assert!(hand.events.is_empty());
    assert_eq!(
        hand.last(),
        &Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(2)
        })
    );
    hand.hear_message(message(2, 1), entry(&["a", "b"]));
    assert_eq!(hand.events.len(), 2);
}

#[test]
fn a_message_that_costs_nothing_ends_the_connection() {
    let mut hand = Hand::open();
    hand.hear_message(message(0, 0), entry(&["a"]));
    assert_eq!((hand.closes.len(), hand.reconnects.len()), (1, 1));
    assert_eq!(hand.events, [ClientEvent::Disconnected]);
}

#[test]
fn an_unreadable_entry_is_acked_as_such_and_its_permits_given_back() {
    let mut hand = Hand::open();
    let mut damaged = entry(&["a", "b"]).to_vec();
    damaged[5] ^= 1;
    hand.hear_message(message(2, 0), damaged.into());
    let Some(Cmd::Ack(ack)) = hand.sent[0].command.cmd.as_ref() else {
        panic!("{:?}", hand.sent)
    };
    assert_eq!(
        ack.validation_error(),
        command_ack::ValidationError::ChecksumMismatch
    );
    assert_eq!(
        hand.last(),
        &Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(2)
        })
    );
    assert!(
        matches!(
            &hand.events[..],
            [ClientEvent::Unreadable { consumer_id: 1, .. }]
        ),
        "{:?}",
        hand.events
    );
}

#[test]
fn a_receipt_from_the_future_means_that_something_was_lost() {
    let mut hand = Hand::open();
    hand.send(1);
    hand.send(2);
    hand.hear(receipt(1));
    assert_eq!((hand.closes.len(), hand.reconnects.len()), (1, 1));
    assert_eq!(hand.client.pending_sends(), 2);
}

#[test]
fn a_late_receipt_says_nothing_new() {
    let mut hand = Hand::open();
    hand.send(1);
    hand.send(2);
    hand.hear(receipt(0));
    hand.hear(receipt(0));
    assert_eq!(
        (
            hand.events.len(),
            hand.client.pending_sends(),
            hand.closes.len()
        ),
        (1, 1, 0)
    );
}

#[test]
fn a_message_that_is_not_allowed_fails_alone_and_a_terminated_topic_fails_all() {
    let mut hand = Hand::open();
    for token in 1..=3 {
        hand.send(token);
    }
    hand.hear(send_error(0, ServerError::NotAllowedError));
    assert!(
        matches!(&hand.events[..], [ClientEvent::SendFailed { token: 1, .. }]),
        "{:?}",
        hand.events
    );
    hand.clear();
    hand.hear(send_error(1, ServerError::TopicTerminatedError));
    let [first, second, last] = &hand.events[..] else {
        panic!("{:?}", hand.events)
    };
    assert!(matches!(first, ClientEvent::SendFailed { token: 2, .. }));
    assert!(matches!(second, ClientEvent::SendFailed { token: 3, .. }));
    assert!(matches!(
        last,
        ClientEvent::ProducerFailed { producer_id: 1, .. }
    ));
}

#[test]
fn a_topic_that_cannot_be_served_here_is_given_up() {
    let mut hand = Hand::open();
    let create = |producer_id| CreateProducer {
        producer_id,
        topic: "parted".to_owned(),
        name: None,
    };
    hand.ask(ClientAsk::CreateProducer(create(2)));
    hand.found(3);
    assert!(
        matches!(
            &hand.events[..],
            [ClientEvent::ProducerFailed { producer_id: 2, .. }]
        ),
        "{:?}",
        hand.events
    );
    hand.clear();
    hand.ask(ClientAsk::CreateProducer(create(3)));
    let request_id = hand.last_request();
    hand.hear(Cmd::PartitionMetadataResponse(
        CommandPartitionedTopicMetadataResponse {
            request_id: Some(request_id),
            response: Some(0),
            ..Default::default()
        },
    ));
    hand.hear(lookup_response(hand.last_request(), 0));
    let [
        ClientEvent::ProducerFailed {
            producer_id: 3,
            error,
        },
    ] = &hand.events[..]
    else {
        panic!("{:?}", hand.events)
    };
    assert!(error.message.contains("pulsar://other:6650"), "{error}");
}

#[test]
fn a_producer_that_has_to_wait_waits_as_long_as_it_takes() {
    let mut hand = Hand::open();
    hand.ask(ClientAsk::CreateProducer(CreateProducer {
        producer_id: 2,
        topic: "t".to_owned(),
        name: None,
    }));
    hand.found(0);
    let request_id = hand.last_request();
    let Cmd::ProducerSuccess(ready) = producer_success(request_id) else {
        unreachable!()
    };
    hand.hear(Cmd::ProducerSuccess(CommandProducerSuccess {
        producer_ready: Some(false),
        ..ready.clone()
    }));
    for _ in 0..3 {
        hand.wait(29_000);
        hand.hear(Cmd::Pong(CommandPong {}));
    }
    assert!(hand.events.is_empty());
    hand.hear(Cmd::ProducerSuccess(ready));
    assert!(
        matches!(
            &hand.events[..],
            [ClientEvent::ProducerCreated { producer_id: 2, .. }]
        ),
        "{:?}",
        hand.events
    );
}

/// The broker's answer to the last request.
fn refusal(hand: &Hand, error: ServerError) -> Cmd {
    Cmd::Error(CommandError {
        request_id: Some(hand.last_request()),
        error: Some(error as i32),
        message: Some("not now".to_owned()),
    })
}

#[test]
fn who_is_refused_again_and_again_is_told_and_gives_up_after_a_while_if_it_was_never_open() {
    let mut hand = Hand::with(ClientSettings {
        refusals_max: Some(Duration::from_secs(60)),
        ..ClientSettings::default()
    });
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
    hand.clear();
    hand.ask(subscribe());
    let (mut wait, mut waited) = (100, 0);
    loop {
        hand.found(0);
        hand.hear(refusal(&hand, ServerError::ServiceNotReady));
        match hand.events.pop() {
            Some(ClientEvent::ConsumerTurnedAway { consumer_id: 1, .. }) => {}
            Some(ClientEvent::SubscribeFailed { error, .. }) => {
                assert_eq!(error.message, "not now");
                break;
            }
            other => panic!("{other:?}"),
        }
        hand.wait(wait);
        hand.hear(Cmd::Pong(CommandPong {}));
        (wait, waited) = (wait * 2, waited + wait);
    }
    assert!((30_000..=60_000).contains(&waited), "{waited}");
}

#[test]
fn who_was_open_is_told_of_refusals_and_never_gives_up() {
    let mut hand = Hand::with(ClientSettings {
        refusals_max: Some(Duration::ZERO),
        ..ClientSettings::default()
    });
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
    hand.ask(ClientAsk::CreateProducer(CreateProducer {
        producer_id: 1,
        topic: "t".to_owned(),
        name: None,
    }));
    hand.found(0);
    hand.hear(producer_success(hand.last_request()));
    hand.hear(Cmd::CloseProducer(CommandCloseProducer {
        producer_id: Some(1),
        request_id: Some(u64::MAX),
        ..Default::default()
    }));
    for wait in [100, 200, 400] {
        hand.clear();
        hand.wait(wait);
        hand.found(0);
        hand.hear(refusal(&hand, ServerError::ServiceNotReady));
        let told = &hand.events[..];
        assert!(
            matches!(
                told,
                [ClientEvent::ProducerTurnedAway { producer_id: 1, .. }]
            ),
            "{told:?}"
        );
    }
}

#[test]
fn a_producer_whose_opening_takes_too_long_is_closed_and_opened_again() {
    let mut hand = Hand::open();
    hand.ask(ClientAsk::CreateProducer(CreateProducer {
        producer_id: 2,
        topic: "t".to_owned(),
        name: None,
    }));
    hand.found(0);
    let late = hand.last_request();
    hand.wait(29_999);
    hand.hear(Cmd::Pong(CommandPong {}));
    hand.wait(1);
    let close = hand.last_request();
    assert!(matches!(hand.last(), Cmd::CloseProducer(close) if close.producer_id() == 2));
    hand.hear(producer_success(late));
    assert!(hand.events.is_empty(), "{:?}", hand.events);
    hand.hear(success(close));
    hand.wait(100);
    assert!(
        matches!(hand.last(), Cmd::PartitionMetadata(_)),
        "{:?}",
        hand.last()
    );
}

#[test]
fn a_close_without_answer_is_done_when_the_time_is_up() {
    let mut hand = Hand::open();
    hand.ask(ClientAsk::CloseConsumer(1));
    hand.wait(29_000);
    hand.hear(Cmd::Pong(CommandPong {}));
    assert!(hand.events.is_empty());
    hand.wait(1_000);
    assert_eq!(
        hand.events,
        [ClientEvent::ConsumerClosed { consumer_id: 1 }]
    );
}

#[test]
fn what_is_closing_takes_no_more_sends() {
    let mut hand = Hand::open();
    hand.ask(ClientAsk::CloseProducer(1));
    hand.send(1);
    assert!(
        matches!(&hand.events[..], [ClientEvent::SendFailed { token: 1, .. }]),
        "{:?}",
        hand.events
    );
}

#[test]
fn an_ack_without_answer_says_so() {
    let mut hand = Hand::open();
    let id = MessageId {
        position: Position::new(1, 1),
        batch: None,
    };
    hand.ask(ClientAsk::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id]),
        receipt: Some(8),
    });
    hand.wait(29_000);
    hand.hear(Cmd::Pong(CommandPong {}));
    assert!(hand.events.is_empty());
    hand.wait(1_000);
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
        matches!(&hand.events[..], [event] if unconfirmed(event)),
        "{:?}",
        hand.events
    );
}

#[test]
fn a_client_that_does_not_ack_parts_of_batches_acks_with_the_last_or_the_entry_before() {
    let mut hand = Hand::with(ClientSettings {
        batch_index_acks: false,
        ..ClientSettings::default()
    });
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
    hand.ask(subscribe());
    hand.found(0);
    hand.hear(success(hand.last_request()));
    hand.clear();
    let id = |index| MessageId {
        position: Position::new(3, 4),
        batch: Some((index, 2)),
    };
    hand.ask(ClientAsk::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id(1)]),
        receipt: None,
    });
    assert!(hand.sent.is_empty());
    hand.ask(ClientAsk::Ack {
        consumer_id: 1,
        ack: Ack::Individual(vec![id(0)]),
        receipt: None,
    });
    hand.ask(ClientAsk::Ack {
        consumer_id: 1,
        ack: Ack::Cumulative(id(0)),
        receipt: None,
    });
    hand.ask(ClientAsk::Ack {
        consumer_id: 1,
        ack: Ack::Cumulative(id(1)),
        receipt: None,
    });
    let acked = hand.sent.iter().map(|frame| match &frame.command.cmd {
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
    let mut hand = Hand::open();
    for (token, index) in [(1, 0), (2, 1), (3, 2), (4, 0)] {
        let chunk = ChunkOf {
            uuid: format!("message {}", token / 4),
            index,
            count: 3,
            bytes: 30,
        };
        hand.ask(ClientAsk::Send {
            producer_id: 1,
            token,
            messages: vec![OutMessage {
                chunk: Some(chunk),
                ..OutMessage::default()
            }],
            batch: false,
        });
    }
    let ids = hand.sent.iter().map(|frame| match &frame.command.cmd {
        Some(Cmd::Send(send)) => send.sequence_id(),
        other => panic!("{other:?}"),
    });
    assert_eq!(ids.collect::<Vec<_>>(), [0, 0, 0, 1]);
    for (token, sequence_id) in [(1, 0), (2, 0), (3, 0), (4, 1)] {
        hand.clear();
        hand.hear(receipt(sequence_id));
        let [ClientEvent::Sent { token: done, .. }] = hand.events[..] else {
            panic!("{:?}", hand.events)
        };
        assert_eq!(done, token);
    }
}

/// One that goes where a topic is, with a consumer on its way.
fn traveller() -> Hand {
    let mut hand = Hand::with(ClientSettings {
        follows_topics: true,
        ..ClientSettings::default()
    });
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
    hand.ask(subscribe());
    hand
}

fn not_here(hand: &Hand) -> Cmd {
    Cmd::Error(CommandError {
        request_id: Some(hand.last_request()),
        error: Some(ServerError::ServiceNotReady as i32),
        message: Some("not served by this instance".to_owned()),
    })
}

fn arrive(hand: &mut Hand) {
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
}

#[test]
fn who_is_refused_where_a_topic_is_not_goes_to_the_broker_that_was_named() {
    let mut hand = traveller();
    hand.found(0);
    assert!(
        matches!(hand.last(), Cmd::Subscribe(_)),
        "it may be the same broker"
    );
    hand.hear(not_here(&hand));
    assert_eq!(hand.closes, ["the topic is served by other:6650"]);
    assert_eq!(hand.client.sent_to(), Some("other:6650"));
    arrive(&mut hand);
    hand.found(0);
    // It may not have loaded the topic yet.
    hand.hear(not_here(&hand));
    hand.wait(100);
    hand.found(0);
    hand.hear(success(hand.last_request()));
    assert_eq!(hand.closes.len(), 1);
    hand.tell(ClientInput::PeerGone);
    assert_eq!(
        hand.client.sent_to(),
        None,
        "the first one knows where the topic is now"
    );
}

#[test]
fn who_cannot_reach_the_broker_that_was_named_tries_where_it_was() {
    let mut hand = traveller();
    hand.found(0);
    hand.hear(not_here(&hand));
    hand.tell(ClientInput::PeerGone);
    assert_eq!(hand.client.sent_to(), None);
    arrive(&mut hand);
    hand.found(0);
    hand.hear(not_here(&hand));
    assert_eq!(hand.closes.len(), 1);
    hand.wait(100);
    hand.found(0);
    hand.hear(success(hand.last_request()));
    assert!(matches!(
        hand.events.last(),
        Some(ClientEvent::Subscribed { .. })
    ));
}

/// As a proxy answers.
fn found_behind_proxy(hand: &mut Hand) {
    hand.hear(Cmd::PartitionMetadataResponse(
        CommandPartitionedTopicMetadataResponse {
            request_id: Some(hand.last_request()),
            response: Some(0),
            partitions: Some(0),
            ..Default::default()
        },
    ));
    let Cmd::LookupTopicResponse(mut response) = lookup_response(hand.last_request(), 1) else {
        unreachable!()
    };
    response.proxy_through_service_url = Some(true);
    hand.hear(Cmd::LookupTopicResponse(response));
}

#[test]
fn a_proxy_is_told_whom_to_reach() {
    let mut hand = traveller();
    found_behind_proxy(&mut hand);
    assert!(
        matches!(hand.last(), Cmd::Subscribe(_)),
        "it may be a broker"
    );
    hand.tell(ClientInput::PeerGone);
    assert_eq!(hand.client.sent_to(), None);
    hand.tell(ClientInput::Connected);
    let Cmd::Connect(connect) = hand.last() else {
        panic!("{:?}", hand.sent)
    };
    assert_eq!(connect.proxy_to_broker_url(), "other:6650");
    hand.hear(connected());
    found_behind_proxy(&mut hand);
    hand.hear(success(hand.last_request()));
    assert!(matches!(
        hand.events.last(),
        Some(ClientEvent::Subscribed { .. })
    ));
}

#[test]
fn who_cannot_be_reached_behind_a_proxy_is_given_up_in_the_end() {
    let mut hand = Hand::with(ClientSettings {
        follows_topics: true,
        refusals_max: Some(Duration::from_secs(60)),
        ..ClientSettings::default()
    });
    hand.tell(ClientInput::Connected);
    hand.hear(connected());
    hand.ask(subscribe());
    for _ in 0..62 {
        found_behind_proxy(&mut hand);
        hand.tell(ClientInput::PeerGone);
        hand.tell(ClientInput::Connected);
        assert!(hand.events.iter().all(|event| !is_failure(event)));
        hand.clear();
        // The proxy does not reach it.
        hand.tell(ClientInput::PeerGone);
        if hand.events.iter().any(is_failure) {
            return;
        }
        hand.wait(1000);
        arrive(&mut hand);
    }
    panic!("it would never end");
}

fn is_failure(event: &ClientEvent) -> bool {
    matches!(event, ClientEvent::SubscribeFailed { .. })
}

#[test]
fn a_broker_that_sends_a_lookup_on_is_followed_but_not_for_ever() {
    let mut hand = traveller();
    for hop in 0..=20 {
        hand.found_partitions(0);
        let Cmd::LookupTopic(lookup) = hand.last() else {
            panic!("{:?}", hand.sent)
        };
        assert_eq!(lookup.authoritative(), hop > 0, "as the last one said");
        let Cmd::LookupTopicResponse(mut response) = lookup_response(hand.last_request(), 0) else {
            unreachable!()
        };
        response.authoritative = Some(true);
        assert!(hand.events.iter().all(|event| !is_failure(event)));
        hand.hear(Cmd::LookupTopicResponse(response));
        if hop < 20 {
            assert_eq!(hand.client.sent_to(), Some("other:6650"));
            arrive(&mut hand);
        }
    }
    assert!(hand.events.iter().any(is_failure));
}

#[test]
fn who_is_needed_here_stays() {
    let mut hand = traveller();
    hand.found(0);
    hand.hear(success(hand.last_request()));
    hand.ask(ClientAsk::CreateProducer(CreateProducer {
        producer_id: 1,
        topic: "far".to_owned(),
        name: None,
    }));
    hand.found(0);
    hand.hear(not_here(&hand));
    assert!(hand.closes.is_empty());
}
