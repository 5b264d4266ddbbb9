//! Ack timeouts, acks by id, the end of a topic and key ranges.

use crate::client::support::*;
use futures_util::StreamExt;
use hulse_client::{ConsumerEvent, DeadLetter, ErrorKind, MessageId, Position, SubscriptionType};

#[test]
fn only_an_unanswered_message_is_redelivered_after_the_ack_timeout() {
    run(async |it| {
        it.publish("t", 0..6, 3).await;
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let policy = DeadLetter::after(1).initial_subscription("s");
        let consumer = consumer.ack_timeout(20 * SOON).dead_letter(policy);
        let consumer = consumer.subscribe().await.unwrap();
        for message in receive(&consumer, 6)
            .await
            .iter()
            .filter(|it| number(it) != 4)
        {
            consumer.ack(message).unwrap();
        }
        let again = consumer.receive().await.unwrap();
        assert_eq!((number(&again), again.redelivery_count()), (4, 1));
        tokio::select! {
            message = consumer.receive() => panic!("{message:?}"),
            () = it.wait_for_backlog("t", 0) => {}
        }
        assert_eq!(it.subscription("t-s-DLQ")["msgBacklog"], 1);
    });
}

#[test]
fn the_ack_timeout_rewinds_an_exclusive_subscription() {
    run(async |it| {
        it.publish("t", 0..4, 1).await;
        let consumer = it.consumer("t").ack_timeout(20 * SOON);
        let consumer = consumer.subscribe().await.unwrap();
        consumer
            .ack_cumulative(&receive(&consumer, 4).await[1])
            .unwrap();
        assert_eq!(consume(&consumer, 2).await, [2, 3]);
    });
}

#[test]
fn plain_batched_and_chunked_messages_are_acknowledged_by_their_stored_ids() {
    run(async |it| {
        it.partition("t", 2);
        it.publish("t", 0..2, 1).await;
        let sent = it.publish("t", 2..8, 3).await;
        let producer = it.producer("t").batching(None).max_chunk_bytes(100);
        publish_padded(producer, 8..10, |_| 350).await;
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.subscribe().await.unwrap();
        let messages = receive(&consumer, 10).await.into_iter();
        let stored = Vec::from_iter(messages.map(|it| (it.topic().to_owned(), it.id().to_bytes())));
        for (topic, id) in [(it.topic("t"), sent[0]), (it.topic("other"), sent[0])] {
            let error = consumer.ack_id(&topic, id).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        }
        for (topic, id) in stored {
            consumer
                .ack_id(&topic, MessageId::from_bytes(&id).unwrap())
                .unwrap();
        }
        consumer.flush().await.unwrap();
        assert_eq!(it.total_backlog("t"), 0);
    });
}

#[test]
fn the_end_of_a_terminated_topic_is_reported_after_its_last_message() {
    run(async |it| {
        it.publish("t", 0..4, 2).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let reader = it.client.reader(it.topic("t")).start(Position::Earliest);
        let reader = reader.open().await.unwrap();
        it.topic_admin("POST", "t/terminate", "");
        consume(&consumer, 3).await;
        consumer.flush().await.unwrap();
        assert!(!consumer.has_reached_end_of_topic());
        consume(&consumer, 1).await;
        let topic = it.topic("t");
        let end = consumer.events().next().await;
        assert_eq!(end, Some(ConsumerEvent::EndOfTopic { topic }));
        assert!(consumer.has_reached_end_of_topic());
        consumer.seek(Position::Earliest).await.unwrap();
        assert!(!consumer.has_reached_end_of_topic());
        for _ in 0..4 {
            assert!(!reader.has_reached_end_of_topic());
            reader.receive().await.unwrap();
        }
        eventually(|| reader.has_reached_end_of_topic()).await;
    });
}

#[test]
#[expect(clippy::single_range_in_vec_init, reason = "they are lists of ranges")]
fn key_ranges_select_keys_by_their_hash() {
    run(async |it| {
        let shared = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::KeyShared)
        };
        let low = shared().key_ranges([0..=9_999, 10_000..=32_767]);
        let low = low.subscribe().await.unwrap();
        let error = shared().key_ranges([32_000..=65_535]).subscribe().await;
        assert_eq!(error.unwrap_err().kind(), ErrorKind::NotAllowed);
        let high = shared()
            .key_ranges([32_768..=65_535])
            .subscribe()
            .await
            .unwrap();
        let producer = it.producer("t").batching(None).create().await.unwrap();
        for number in 0..40 {
            let message = producer.message(number.to_string());
            message.key(number.to_string()).send().await.unwrap();
        }
        let is_low =
            |key: &u32| hulse_model::hash::murmur3_32(key.to_string().as_bytes()) % 65_536 < 32_768;
        let (lower, higher): (Vec<_>, Vec<_>) = (0..40).partition(is_low);
        // Only messages of one key have an order, and Apache Pulsar does swap others.
        assert_eq!(sorted(consume(&low, lower.len()).await), lower);
        assert_eq!(sorted(consume(&high, higher.len()).await), higher);
        for invalid in [
            shared().key_ranges([]),
            shared().key_ranges([0..=5, 5..=9]),
            it.consumer("t").key_ranges([0..=5]),
        ] {
            let error = invalid.subscribe().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        }
    });
}
