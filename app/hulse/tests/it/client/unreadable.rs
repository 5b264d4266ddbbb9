//! Entries that a consumer cannot read become dead letters as they are.

use crate::client::support::*;
use hulse_client::{
    Compression, ConsumerBuilder, DeadLetter, ErrorKind, Message, OnUnreadable, ProducerBuilder,
    SubscriptionType,
};

fn encrypting(it: &Fixture) -> ProducerBuilder {
    it.producer("t").encryption(keys(), ["k"])
}

/// It has no keys.
fn moving(it: &Fixture, redeliveries: u32) -> ConsumerBuilder {
    let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
    let consumer = consumer.dead_letter(DeadLetter::after(redeliveries));
    (consumer.nack_backoff(SOON, SOON)).on_unreadable(OnUnreadable::DeadLetter)
}

/// Receives until the backlog is gone, and returns the number of errors.
async fn move_all(it: &Fixture, redeliveries: u32) -> u32 {
    let (consumer, mut errors) = (moving(it, redeliveries).subscribe().await.unwrap(), 0);
    loop {
        tokio::select! {
            result = consumer.receive() => assert_eq!(kind(result), ErrorKind::Encryption),
            () = it.wait_for_backlog("t", 0) => return errors,
        }
        errors += 1;
    }
}

async fn dead_letters(it: &Fixture, count: usize) -> Vec<Message> {
    let consumer = it.consumer("t-s-DLQ").decryption(keys());
    let mut messages = receive(&consumer.subscribe().await.unwrap(), count).await;
    messages.sort_by_key(number);
    messages
}

#[test]
fn encrypted_messages_and_batches_move_after_their_redeliveries() {
    run(async |it| {
        let single = encrypting(it).batching(None).create().await.unwrap();
        let message = single.message("0").key("k").property("a", "b");
        message.send().await.unwrap();
        let batching = encrypting(it).batching(batches(5));
        let batching = batching.compression(Compression::Lz4);
        publish(&batching.create().await.unwrap(), 1..6).await;
        assert_eq!(move_all(it, 2).await, 2 * 3);
        let letters = dead_letters(it, 6).await;
        assert_eq!(Vec::from_iter(letters.iter().map(number)), all(0..6));
        let first = &letters[0];
        assert_eq!((first.key(), first.property("a")), (Some("k"), Some("b")));
        assert_eq!(first.property("REAL_TOPIC"), Some(&*it.topic("t")));
    });
}

#[test]
fn encrypted_chunks_move_together() {
    for partitions in [0, 3] {
        run(async |it| {
            it.deduplicate();
            if partitions > 0 {
                it.partition("t-s-DLQ", partitions);
            }
            publish_padded(encrypting(it).max_chunk_bytes(1000), 0..4, |_| 4500).await;
            move_all(it, 1).await;
            for (number, letter) in (0..).zip(dead_letters(it, 4).await) {
                assert!(letter.payload()[..] == padded(number, 4500), "{number}");
            }
        });
    }
}

#[test]
fn chunks_of_the_largest_size_move_although_they_get_more_properties() {
    const SIZE: usize = 11 << 20;
    run(async |it| {
        publish_padded(encrypting(it).chunking(true), 0..1, |_| SIZE).await;
        assert_eq!(move_all(it, 0).await, 1);
        assert!(dead_letters(it, 1).await[0].payload()[..] == padded(0, SIZE));
    });
}

#[test]
fn it_needs_a_dead_letter_policy() {
    run(async |it| {
        let consumer = it.consumer("t").on_unreadable(OnUnreadable::DeadLetter);
        assert_eq!(kind(consumer.subscribe().await), ErrorKind::InvalidInput);
    });
}
