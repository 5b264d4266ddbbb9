//! Subscription types, topics and patterns, ways to receive, acks, prefetch and seeks.

use crate::client::support::*;
use futures_util::{FutureExt, StreamExt};
use hulse_client::{Consumer, ErrorKind, Position, SubscriptionType};
use std::time::{Duration, SystemTime};

#[test]
fn an_exclusive_subscription_has_one_consumer() {
    run(async |it| {
        it.publish("t", 0..3000, 7).await;
        let first = it.consumer("t").subscribe().await.unwrap();
        let error = it.consumer("t").subscribe().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Busy);
        assert_eq!(consume(&first, 2100).await, all(0..2100));
        first.close().await.unwrap();
        assert_eq!(first.receive().await.unwrap_err().kind(), ErrorKind::Closed);
        let second = it.consumer("t").subscribe().await.unwrap();
        assert_eq!(consume(&second, 900).await, all(2100..3000));
    });
}

#[test]
fn shared_consumers_divide_the_messages() {
    run(async |it| {
        let consumer = || it.consumer("t").subscription_type(SubscriptionType::Shared);
        let first = consumer().prefetch_messages(5).subscribe().await.unwrap();
        let permits = || it.subscription("t")["consumers"][0]["availablePermits"].take();
        eventually(|| permits() == 5).await;
        it.publish("t", 0..20, 1).await;
        eventually(|| permits() == 0).await;
        let second = consumer().subscribe().await.unwrap();
        let mut numbers = consume(&second, 15).await;
        numbers.extend(consume(&first, 5).await);
        assert_eq!(sorted(numbers), all(0..20));
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_failover_consumer_continues_after_the_cumulative_ack() {
    run(async |it| {
        // The first name gets the first partition. Without partitions a hash decides.
        it.partition("t", 1);
        let consumer = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::Failover)
        };
        let first = consumer().name("a").subscribe().await.unwrap();
        let second = consumer().name("b").subscribe().await.unwrap();
        it.publish("t", 0..10, 2).await;
        let messages = receive(&first, 10).await;
        first.ack_cumulative(&messages[5]).unwrap();
        first.close().await.unwrap();
        assert_eq!(consume(&second, 4).await, all(6..10));
    });
}

#[test]
fn a_batch_is_acknowledged_only_with_all_its_messages() {
    run(async |it| {
        it.publish("t", 0..4, 4).await;
        let consumer = || it.consumer("t").subscription_type(SubscriptionType::Shared);
        let first = consumer().ack_delay(NEVER).subscribe().await.unwrap();
        let messages = receive(&first, 4).await;
        let error = first.ack_cumulative(&messages[0]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        for index in [0, 1, 3] {
            first.ack(&messages[index]).unwrap();
        }
        first.close().await.unwrap();
        assert_eq!(it.subscription("t")["msgBacklog"], 1);

        // A broker with batch index acks redelivers only the missing one.
        it.publish("t", 4..5, 1).await;
        let second = consumer().ack_delay(NEVER).subscribe().await.unwrap();
        let mut numbers = Vec::new();
        while !numbers.contains(&2) || !numbers.contains(&4) || numbers.len() % 3 != 2 {
            numbers.extend(consume(&second, 1).await);
        }
        assert!([vec![2, 4], all(0..5)].contains(&sorted(numbers)));
        second.flush().await.unwrap();
        assert_eq!(it.subscription("t")["msgBacklog"], 0);
    });
}

#[test]
fn several_topics_arrive_as_one_stream_that_ends_with_the_consumer() {
    run(async |it| {
        it.partition("a", 3);
        it.publish("a", 0..30, 4).await;
        it.publish("b", 30..40, 1).await;
        let consumer = it.consumer("a").topics([it.topic("b"), it.topic("a")]);
        let mut consumer = consumer.subscribe().await.unwrap();
        let numbers = consumer.clone().take(40).map(|it| number(&it.unwrap()));
        assert_eq!(sorted(numbers.collect().await), all(0..40));
        let closer = consumer.clone();
        let (end, closed) = tokio::join!(consumer.next(), closer.close());
        assert!(end.is_none() && closed.is_ok());
    });
}

#[test]
fn a_pattern_follows_topics_as_they_come_and_go() {
    run(async |it| {
        it.publish("in-1", 0..1, 1).await;
        it.publish("out", 9..10, 1).await;
        let consumer = it.client.consumer("s").pattern(it.topic(r"in-\d"));
        let consumer = consumer.subscribe().await.unwrap();
        it.partition("in-2", 2);
        it.publish("in-1", 1..2, 1).await;
        it.publish("in-2", 2..4, 1).await;
        assert_eq!(sorted(consume(&consumer, 3).await), [1, 2, 3]);
        assert!(it.subscription("out").is_null());

        it.topic_admin("DELETE", "in-1?force=true", "");
        it.publish("in-3", 4..5, 1).await;
        assert_eq!(consume(&consumer, 1).await, [4]);
        let topics = it.admin("GET", &format!("persistent/{}", it.namespace), "");
        assert!(!topics.contains("in-1"), "{topics}");
    });
}

#[test]
fn batch_receive_ends_at_the_count_or_the_time() {
    run(async |it| {
        let consumer = it.consumer("t").prefetch_messages(2);
        let consumer = consumer.subscribe().await.unwrap();
        assert!(consumer.receive_batch(5, SOON).await.unwrap().is_empty());
        it.publish("t", 0..7, 1).await;
        let batch = consumer.receive_batch(5, NEVER).await.unwrap();
        assert_eq!(Vec::from_iter(batch.iter().map(number)), all(0..5));
        let mut rest = Vec::new();
        while rest.len() < 2 {
            rest.extend(consumer.receive_batch(5, SOON).await.unwrap());
        }
        assert_eq!(Vec::from_iter(rest.iter().map(number)), [5, 6]);
    });
}

#[test]
fn cancelled_receives_lose_nothing() {
    run(async |it| {
        let consumer = it.consumer("t").prefetch_messages(4);
        let consumer = consumer.subscribe().await.unwrap();
        it.publish("t", 0..60, 3).await;
        let mut numbers = Vec::new();
        while numbers.len() < 60 {
            assert!(consumer.receive_batch(99, NEVER).now_or_never().is_none());
            numbers.extend(
                consumer
                    .receive()
                    .now_or_never()
                    .map(|it| number(&it.unwrap())),
            );
            tokio::task::yield_now().await;
        }
        assert_eq!(numbers, all(0..60));
    });
}

#[test]
fn a_cancelled_subscribe_or_a_dropped_consumer_leaves_the_subscription_free() {
    run(async |it| {
        it.publish("t", 0..2, 1).await;
        for micros in [0, 1, 1000, 2000, 4000] {
            let subscribe = it.consumer("t").subscribe();
            drop(tokio::time::timeout(Duration::from_micros(micros), subscribe).await);
        }
        for expected in 0..2 {
            let consumer = loop {
                match it.consumer("t").ack_delay(NEVER).subscribe().await {
                    Err(error) if error.is_retryable() => tokio::task::yield_now().await,
                    consumer => break consumer.unwrap(),
                }
            };
            assert_eq!(consume(&consumer, 1).await, [expected]);
        }
    });
}

#[test]
fn prefetch_stays_within_its_bytes() {
    run(async |it| {
        let producer = it.producer("t").batching(None).create().await.unwrap();
        for _ in 0..100 {
            producer.message(vec![0; 20_000]).enqueue().await.unwrap();
        }
        producer.flush().await.unwrap();
        let consumer = it.consumer("t").prefetch_bytes(220_000);
        let consumer = consumer.subscribe().await.unwrap();
        let mut most = 0;
        for received in 1..=100 {
            consumer.ack(&consumer.receive().await.unwrap()).unwrap();
            if received % 10 == 0 {
                consumer.flush().await.unwrap();
                let sent = it.subscription("t")["msgOutCounter"].as_u64().unwrap();
                most = most.max(sent.saturating_sub(received));
            }
        }
        assert!((1..=11).contains(&most), "{most}");
    });
}

#[test]
fn a_paused_consumer_grants_no_permits() {
    run(async |it| {
        let consumer = it.consumer("t").prefetch_messages(4);
        let consumer = consumer.subscribe().await.unwrap();
        consumer.pause();
        it.publish("t", 0..10, 1).await;
        assert_eq!(consume(&consumer, 4).await, all(0..4));
        consumer.flush().await.unwrap();
        let stats = it.subscription("t");
        assert_eq!(stats["consumers"][0]["availablePermits"], 0);
        assert_eq!(stats["msgOutCounter"], 4);
        consumer.resume();
        assert_eq!(consume(&consumer, 6).await, all(4..10));
    });
}

#[test]
fn a_seek_goes_to_either_end_a_message_or_a_time() {
    run(async |it| {
        let ids = it.publish("t", 0..6, 3).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let old = receive(&consumer, 6).await.remove(5);
        let time = old.publish_time() + Duration::from_millis(1);
        eventually(|| SystemTime::now() > time + SOON).await;
        it.publish("t", 6..8, 1).await;
        for (position, first) in [
            (Position::At(ids[4]), 4),
            (Position::Earliest, 0),
            (Position::After(ids[2]), 3),
            (Position::Time(time + SOON / 2), 6),
        ] {
            consumer.seek(position).await.unwrap();
            let count = 8 - first as usize;
            assert_eq!(
                consume(&consumer, count).await,
                all(first..8),
                "{position:?}"
            );
            consumer.flush().await.unwrap();
            assert_eq!(it.subscription("t")["msgBacklog"], 0, "{position:?}");
        }
        assert!(old.is_revoked());
        assert_eq!(consumer.ack(&old).unwrap_err().kind(), ErrorKind::Revoked);
        consumer.seek(Position::Earliest).await.unwrap();
        consumer.seek(Position::Latest).await.unwrap();
        it.publish("t", 8..9, 1).await;
        assert_eq!(consume(&consumer, 1).await, [8]);
    });
}

#[test]
fn a_seek_to_a_message_moves_only_its_partition() {
    run(async |it| {
        it.partition("t", 2);
        let ids = it.publish("t", 0..6, 1).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        consume(&consumer, 6).await;
        consumer.seek(Position::At(ids[3])).await.unwrap();
        assert_eq!(consume(&consumer, 2).await, [3, 5]);
    });
}

#[test]
fn unsubscribing_deletes_the_subscription_unless_it_has_other_consumers() {
    run(async |it| {
        let consumer = || it.consumer("t").subscription_type(SubscriptionType::Shared);
        let first = consumer().subscribe().await.unwrap();
        let second = consumer().subscribe().await.unwrap();
        first.unsubscribe().await.unwrap_err();
        second.close().await.unwrap();
        first.unsubscribe().await.unwrap();
        assert!(it.subscription("t").is_null());
        assert_eq!(first.receive().await.unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn a_non_persistent_topic_delivers_to_a_connected_consumer_and_reader() {
    run(async |it| {
        let topic = format!("non-{}", it.topic("t"));
        let consumer = consumer(&it.client, &topic).subscribe().await.unwrap();
        let reader = it.client.reader(&topic).open().await.unwrap();
        let producer = it.client.producer(&topic).create().await.unwrap();
        for expected in 0..3 {
            producer.send(expected.to_string()).await.unwrap();
            assert_eq!(consume(&consumer, 1).await, [expected]);
            assert_eq!(number(&reader.receive().await.unwrap()), expected);
        }
    });
}

#[test]
fn invalid_options_are_refused() {
    use hulse_client::DeadLetter;
    run(async |it| {
        let shared = || it.consumer("t").subscription_type(SubscriptionType::Shared);
        for consumer in [
            it.client.consumer("s"),
            it.client.consumer("").topic("t"),
            it.client.consumer("s").topic("a/b"),
            it.client.consumer("s").pattern("("),
            it.consumer("t").prefetch_messages(0),
            it.consumer("t").dead_letter(DeadLetter::after(1)),
            shared().read_compacted(true),
            shared()
                .decryption(keys())
                .dead_letter(DeadLetter::after(1)),
        ] {
            let error = consumer.subscribe().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        }
        let error = it.producer("t").max_pending_bytes(0).create().await;
        assert_eq!(error.unwrap_err().kind(), ErrorKind::InvalidInput);
    });
}

#[test]
fn a_quiet_topic_does_not_wait_behind_a_busy_one() {
    run(async |it| {
        it.partition("busy", 16);
        it.publish("busy", 1..40_001, 100).await;
        let consumer = it.consumer("busy").topic(it.topic("quiet"));
        let consumer = consumer.subscribe().await.unwrap();
        consume(&consumer, 16_000).await;
        it.publish("quiet", 0..1, 1).await;
        eventually(|| it.subscription("quiet")["msgOutCounter"] == 1).await;
        // Its receipt follows the message.
        consumer.flush().await.unwrap();
        // Only the open batch is ahead of it.
        assert!(consume(&consumer, 101).await.contains(&0));
    });
}

#[test]
fn messages_that_outgrow_the_budget_arrive_once_and_in_order() {
    use SubscriptionType::*;
    run(async |it| {
        let mut consumers = Vec::new();
        for kind in [Exclusive, Failover, Shared, KeyShared] {
            let consumer = it.client.consumer(format!("{kind:?}")).topic(it.topic("t"));
            let consumer = consumer.subscription_type(kind).prefetch_bytes(2_000_000);
            consumers.push((kind, consumer.subscribe().await.unwrap()));
        }
        let reader = it.client.reader(it.topic("t")).prefetch_bytes(2_000_000);
        let reader = reader.open().await.unwrap();
        // Small messages open the windows wide.
        it.publish("t", 0..1500, 1).await;
        for (_, consumer) in &consumers {
            consume(consumer, 1500).await;
        }
        assert_eq!(reader.clone().take(1500).count().await, 1500);
        let holds = |condition: fn(&serde_json::Value) -> bool| {
            let stats = it.stats("t")["subscriptions"].take();
            stats.as_object().unwrap().values().all(condition)
        };
        eventually(|| holds(|it| it["consumers"][0]["availablePermits"].as_u64() >= Some(300)))
            .await;
        publish_padded(it.producer("t").batching(None), 0..300, |_| 30_000).await;
        eventually(|| holds(|it| it["msgOutCounter"].as_u64() >= Some(1800))).await;
        for (kind, consumer) in &consumers {
            let mut numbers = Vec::new();
            for _ in 0..300 {
                let message = consumer.receive().await.unwrap();
                consumer.ack(&message).unwrap();
                assert_eq!(message.redelivery_count(), 0, "{kind:?}");
                numbers.push(number(&message));
            }
            let numbers = if *kind == Shared {
                sorted(numbers)
            } else {
                numbers
            };
            assert_eq!(numbers, all(0..300), "{kind:?}");
            consumer.flush().await.unwrap();
        }
        let numbers = reader.clone().take(300).map(|it| number(&it.unwrap()));
        assert_eq!(numbers.collect::<Vec<_>>().await, all(0..300));
        // What did not fit was dropped and sent again.
        assert!(holds(|it| it["msgOutCounter"].as_u64() > Some(2000)));
    });
}

#[test]
fn a_shared_consumer_that_holds_its_acks_gets_what_outgrew_the_budget() {
    run(async |it| {
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.prefetch_bytes(500_000).subscribe().await.unwrap();
        it.publish("t", 0..500, 1).await;
        let mut held = receive(&consumer, 500).await;
        eventually(|| {
            it.subscription("t")["consumers"][0]["availablePermits"].as_u64() >= Some(100)
        })
        .await;
        publish_padded(it.producer("t").batching(None), 500..600, |_| 30_000).await;
        eventually(|| it.subscription("t")["msgOutCounter"] == 600).await;
        held.extend(receive(&consumer, 100).await);
        assert_eq!(sorted(held.iter().map(number).collect()), all(0..600));
    });
}

#[test]
fn key_shared_consumers_with_small_windows_get_the_whole_backlog() {
    run(async |it| {
        it.partition("t", 16);
        let consumer = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::KeyShared)
        };
        let consumers = [(); 3].map(|()| consumer().prefetch_messages(2).subscribe());
        let consumers = futures_util::future::try_join_all(consumers).await.unwrap();
        consumers.iter().for_each(Consumer::pause);
        it.publish("t", 0..2400, 1).await;
        consumers.iter().for_each(Consumer::resume);
        let numbers = consume_together(&consumers, 2400, Duration::ZERO).await;
        let mut numbers = sorted(numbers);
        // Apache Pulsar sometimes dispatches an entry twice.
        numbers.dedup_by(|a, b| a == b && !it.is_hulse);
        assert_eq!(numbers, all(0..2400));
    });
}
