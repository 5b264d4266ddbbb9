//! A consumer whose partitions share a link of 10 Mbit/s.

use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::SubscriptionType;
use std::sync::atomic::Ordering::SeqCst;

const PARTITIONS: u32 = 8;
const CHUNK: usize = 256 * 1024;
const MESSAGE: usize = 6 * CHUNK;

/// Hulse sends about 1 MiB of a partition at a time, so each message waits seconds for the others.
#[test]
fn chunked_messages_on_many_partitions_cross_the_link_once() {
    run(async |it| {
        it.partition("t", PARTITIONS);
        let producer = it.producer("t").batching(None).max_chunk_bytes(CHUNK);
        publish_padded(producer, 0..PARTITIONS, |_| MESSAGE).await;
        let relay = Relay::start(it).await;
        relay.rate.store(1_250_000, SeqCst);
        let client = relay.client().connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t"));
        let consumer = consumer.subscription_type(SubscriptionType::Shared);
        let consumer = consumer.subscribe().await.unwrap();
        let numbers = consume(&consumer, PARTITIONS as usize).await;
        consumer.close().await.unwrap();
        let excess = relay.received_bytes.load(SeqCst) - PARTITIONS as usize * MESSAGE;
        assert!(excess < CHUNK, "{excess} bytes more than the messages");
        assert_eq!(sorted(numbers), all(0..PARTITIONS));
    });
}
