//! Chunked messages together with partitions, cumulative acks, small windows and small budgets.

use crate::client::fault_proxy::FaultProxy;
use crate::client::relay::Relay;
use crate::client::support::*;
use futures_util::future::{join_all, try_join_all};
use hulse_client::{
    CoverageState, Memory, MemoryUsage, MessageId, Position, ProducerBuilder, Staging,
    SubscriptionType,
};
use hulse_pulsar_wire::proto::base_command::Type;
use std::time::Duration;

fn chunked(it: &Fixture, bytes: usize) -> ProducerBuilder {
    it.producer("t").batching(None).max_chunk_bytes(bytes)
}

/// Stores the first of three chunks, as a producer does that is killed.
async fn abandon_message(it: &Fixture, size: usize) {
    let proxy = FaultProxy::start(it, "drop SEND after=1", 0);
    let client = proxy.client().connect().await.unwrap();
    let producer = client.producer(it.topic("t")).max_chunk_bytes(size / 3 + 1);
    let producer = producer.send_timeout(Some(SOON)).create().await.unwrap();
    producer.send(padded(99, size)).await.unwrap_err();
    eventually(|| it.stats("t")["msgInCounter"] == 1).await;
}

#[test]
fn messages_that_start_on_128_partitions_at_once_are_all_delivered() {
    run(async |it| {
        it.partition("t", 128);
        let consumer = it
            .consumer("t")
            .subscription_type(SubscriptionType::Failover);
        // Each partition gets one chunk at a time.
        let consumer = consumer.prefetch_messages(1).subscribe().await.unwrap();
        consumer.pause();
        publish_padded(chunked(it, 1000), 0..384, |_| 3000).await;
        consumer.resume();
        let mut numbers = Vec::new();
        for _ in 0..384 {
            let message = consumer.receive().await.unwrap();
            consumer.ack_cumulative(&message).unwrap();
            numbers.push(number(&message));
        }
        assert_eq!(sorted(numbers), all(0..384));
        eventually(|| it.total_backlog("t") == 0).await;
    });
}

#[test]
fn shared_consumers_with_small_windows_strand_no_message() {
    run(async |it| {
        it.partition("t", 24);
        let consumer = || it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumers = try_join_all([(); 3].map(|()| consumer().subscribe()));
        let consumers = consumers.await.unwrap();
        publish_padded(chunked(it, 1000), 0..2400, |_| 4500).await;
        let numbers = consume_together(&consumers, 2400, Duration::ZERO).await;
        assert_eq!(sorted(numbers), all(0..2400));
        eventually(|| it.total_backlog("t") == 0).await;
    });
}

#[test]
fn a_shared_consumer_that_closes_within_a_message_leaves_it_to_the_next() {
    run(async |it| {
        publish_padded(chunked(it, 1000), 0..28, |_| 20_000).await;
        let mut numbers = Vec::new();
        for _ in 0..4 {
            let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
            let consumer = consumer.prefetch_messages(7).subscribe().await.unwrap();
            numbers.extend(consume(&consumer, 7).await);
            consumer.close().await.unwrap();
        }
        assert_eq!(sorted(numbers), all(0..28));
    });
}

#[test]
fn a_message_that_begins_while_a_close_waits_for_its_acks_is_left_to_the_next_consumer() {
    run(async |it| {
        let rules = ["delay ACK time=500ms", "delay SEND time=1s after=1"];
        let proxies = rules.map(|rule| FaultProxy::start(it, rule, 0));
        let clients = try_join_all(proxies.iter().map(|proxy| proxy.client().connect()));
        let clients = clients.await.unwrap();
        let subscribe = async |client| {
            let builder = consumer(client, &it.topic("t"));
            let builder = builder.subscription_type(SubscriptionType::Shared);
            builder.subscribe().await.unwrap()
        };
        let first = subscribe(&clients[0]).await;
        let producer = clients[1].producer(it.topic("t")).batching(None);
        let producer = producer.max_chunk_bytes(1000).create().await.unwrap();
        it.publish("t", 0..1, 1).await;
        assert_eq!(consume(&first, 1).await, [0]);
        // The first chunk arrives before the ack's receipt, and the others after it.
        let (closed, sent) = tokio::join!(first.close(), producer.send(padded(1, 2500)));
        closed.and(sent).unwrap();
        assert_eq!(consume(&subscribe(&it.client).await, 1).await, [1]);
    });
}

#[test]
fn a_key_moves_to_a_new_consumer_in_the_middle_of_a_message() {
    run(async |it| {
        let consumer = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::KeyShared)
        };
        let first = consumer().prefetch_messages(1).subscribe().await.unwrap();
        let mut consumers = vec![first];
        publish_padded(chunked(it, 100), 0..10, |_| 700).await;
        // On Apache Pulsar, a consumer that waits grants up to four more permits.
        eventually(|| it.subscription("t")["msgOutCounter"].as_u64() > Some(0)).await;
        for _ in 0..8 {
            consumers.push(consumer().subscribe().await.unwrap());
        }
        let numbers = consume_together(&consumers, 10, Duration::ZERO).await;
        assert_eq!(sorted(numbers), all(0..10));
    });
}

#[test]
fn a_cumulative_ack_leaves_out_an_incomplete_message_until_it_expires() {
    run(async |it| {
        let consumer = it.consumer("t").subscribe().await.unwrap();
        abandon_message(it, 300).await;
        it.publish("t", 0..4, 2).await;
        let last = receive(&consumer, 4).await.remove(3);
        consumer.ack_cumulative(&last).unwrap();
        consumer.close().await.unwrap();
        let backlog = || {
            let stats = it.topic_admin("GET", "t/stats?getPreciseBacklog=true", "");
            let stats: serde_json::Value = serde_json::from_str(&stats).unwrap();
            stats["subscriptions"]["s"]["msgBacklog"].as_u64().unwrap()
        };
        assert_eq!(backlog(), 1);
        // Hulse ignores the acks of an incomplete message, and abandons it itself.
        if it.is_hulse {
            return;
        }
        let consumer = it.consumer("t").chunk_expiry(Some(SOON / 5));
        let consumer = consumer.subscribe().await.unwrap();
        it.publish("t", 4..5, 1).await;
        assert_eq!(consume(&consumer, 1).await, [4]);
        eventually(|| backlog() == 0).await;
    });
}

#[test]
fn interleaved_messages_that_exceed_the_budget_together_are_all_delivered() {
    const SIZE: usize = 6 << 20;
    run(async |it| {
        // The first chunk of each message is stored before any second one.
        let proxies =
            [(); 4].map(|()| FaultProxy::start(it, "delay SEND time=1s after=1 times=1", 0));
        let send = async |(number, proxy): (u32, &FaultProxy)| {
            let client = proxy.client().connect().await.unwrap();
            let producer = client.producer(it.topic("t")).max_chunk_bytes(SIZE / 2);
            let producer = producer.create().await.unwrap();
            producer.send(padded(number, SIZE)).await.unwrap();
        };
        join_all((0..).zip(&proxies).map(send)).await;
        for kind in [SubscriptionType::Exclusive, SubscriptionType::Shared] {
            let consumer = it.client.consumer(format!("{kind:?}")).topic(it.topic("t"));
            let consumer = consumer.initial_position(hulse_client::InitialPosition::Earliest);
            let consumer = consumer.subscription_type(kind).prefetch_bytes(1 << 20);
            let consumer = consumer.subscribe().await.unwrap();
            assert_eq!(sorted(consume(&consumer, 4).await), all(0..4), "{kind:?}");
        }
        let reader = it.client.reader(it.topic("t")).start(Position::Earliest);
        let reader = reader.prefetch_bytes(1 << 20).open().await.unwrap();
        let mut numbers = Vec::new();
        while let Some(message) = reader.receive_available().await.unwrap() {
            assert!(message.payload()[..] == padded(number(&message), SIZE));
            numbers.push(number(&message));
        }
        assert_eq!(sorted(numbers), all(0..4));
    });
}

#[test]
fn resuming_at_a_received_message_includes_the_messages_that_it_interrupted() {
    run(async |it| {
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let proxy = FaultProxy::start(it, "delay SEND time=2s after=1 times=1", 0);
        let slow = proxy.client().connect().await.unwrap();
        let slow = slow.producer(it.topic("t")).max_chunk_bytes(100);
        let interrupt = async {
            eventually(|| it.stats("t")["msgInCounter"] == 1).await;
            it.publish("t", 0..2, 2).await;
            publish_padded(chunked(it, 100), 2..4, |_| 300).await;
        };
        tokio::join!(publish_padded(slow, 4..5, |_| 300), interrupt);
        let messages = receive(&consumer, 5).await;
        let numbers = Vec::from_iter(messages.iter().map(number));
        for (index, message) in messages.iter().enumerate() {
            let id = MessageId::from_bytes(&message.id().to_bytes()).unwrap();
            for (start, first) in [(Position::At(id), index), (Position::After(id), index + 1)] {
                let reader = it.client.reader(it.topic("t")).start(start);
                let (reader, mut read) = (reader.open().await.unwrap(), Vec::new());
                while let Some(message) = reader.receive_available().await.unwrap() {
                    read.push(number(&message));
                }
                assert_eq!(read, numbers[first..], "{start:?}");
                consumer.seek(start).await.unwrap();
                assert_eq!(consume(&consumer, 5 - first).await, numbers[first..]);
                tokio::select! {
                    message = consumer.receive() => panic!("{message:?}"),
                    () = it.wait_for_backlog("t", 0) => {}
                }
            }
        }
    });
}

#[test]
fn the_declared_size_of_an_abandoned_message_is_no_pressure() {
    const LIMIT: u64 = 4 << 20;
    run(async |it| {
        abandon_message(it, LIMIT as usize).await;
        it.publish("t", 0..1, 1).await;
        let memory = Memory::custom(|| MemoryUsage {
            used: 0,
            limit: LIMIT,
        });
        let consumer = it.consumer("t").staging(Staging::new(memory));
        let consumer = consumer.subscribe().await.unwrap();
        assert_eq!(consume(&consumer, 1).await, [0]);
        let coverage = || consumer.coverage().unwrap();
        eventually(|| coverage().prefetched_bytes >= LIMIT / 3).await;
        assert_eq!(coverage().state, CoverageState::Full);
    });
}

#[test]
fn a_reader_that_starts_within_a_message_gets_it_or_warns() {
    run(async |it| {
        let producer = chunked(it, 100).create().await.unwrap();
        let last = producer.send(padded(0, 400)).await.unwrap();
        producer.send("1").await.unwrap();
        for index in 1..3 {
            // Hulse goes back to the first chunk. Without that one, it acts like Apache Pulsar.
            let rules = if it.is_hulse {
                "drop MESSAGE times=1"
            } else {
                ""
            };
            let proxy = FaultProxy::start(it, rules, 0);
            let chunk = MessageId::of_entry(last.ledger(), last.entry() - 3 + index);
            for client in [&it.client, &proxy.client().connect().await.unwrap()] {
                let log = tempfile::NamedTempFile::new().unwrap();
                let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
                let _guard = tracing::subscriber::set_default(subscriber.finish());
                let reader = client.reader(it.topic("t")).start(Position::After(chunk));
                let first = reader.open().await.unwrap().receive().await.unwrap();
                let log = std::fs::read_to_string(log.path()).unwrap();
                let warnings = log.matches("the start of the chunked message").count();
                assert_eq!(warnings, number(&first) as usize, "after chunk {index}");
            }
        }
    });
}

#[test]
fn a_message_above_the_budget_that_hulse_sends_for_one_permit_comes_once() {
    const CHUNKS: usize = 40;
    run(async |it| {
        // Apache Pulsar sends a chunk for each permit.
        if !it.is_hulse {
            return;
        }
        publish_padded(chunked(it, 10_000), 0..1, |_| CHUNKS * 10_000).await;
        for kind in [SubscriptionType::Shared, SubscriptionType::KeyShared] {
            let relay = Relay::start(it).await;
            let client = relay.client().connect().await.unwrap();
            let consumer = consumer(&client, &it.topic("t")).subscription_type(kind);
            let consumer = consumer.prefetch_bytes(200_000).subscribe().await.unwrap();
            eventually(|| relay.received(Type::Message) >= CHUNKS).await;
            // The response follows the chunks, so the client has then queued or dropped them all.
            client.topic_schema(&it.topic("t")).await.unwrap();
            assert_eq!(number(&consumer.receive().await.unwrap()), 0);
            consumer.close().await.unwrap();
            assert_eq!(relay.received(Type::Message), CHUNKS, "{kind:?}");
            it.topic_admin("DELETE", "t/subscription/s", "");
        }
    });
}
