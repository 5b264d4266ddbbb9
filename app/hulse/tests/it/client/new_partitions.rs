//! Calls that speak of the whole topic include the partitions that discovery has not found yet.

use crate::client::support::*;
use hulse_client::{Client, Position};

/// A client that never looks for partitions by itself, and a topic with one partition.
async fn connect(it: &Fixture) -> Client {
    it.partition("t", 1);
    let client = builder(&it.url).discovery_interval(NEVER);
    client.connect().await.unwrap()
}

/// Adds four partitions, and publishes 20 keys to all five.
async fn grow(it: &Fixture) {
    it.topic_admin("POST", "t/partitions", "5");
    let producer = it.producer("t").create().await.unwrap();
    for number in 0..20_u32 {
        let message = producer.message(number.to_string()).key(number.to_string());
        message.partition(number % 5).send().await.unwrap();
    }
}

#[test]
fn a_refreshed_view_has_the_keys_of_new_partitions() {
    run(async |it| {
        let client = connect(it).await;
        let view = client.table_view(it.topic("t")).open().await.unwrap();
        grow(it).await;
        view.refresh().await.unwrap();
        assert_eq!(view.snapshot().unwrap().len(), 20);
    });
}

#[test]
fn a_reader_has_the_messages_of_new_partitions_available() {
    run(async |it| {
        let client = connect(it).await;
        let reader = client.reader(it.topic("t")).open().await.unwrap();
        grow(it).await;
        let mut numbers = Vec::new();
        while let Some(message) = reader.receive_available().await.unwrap() {
            numbers.push(number(&message));
        }
        assert_eq!(sorted(numbers), all(0..20));
    });
}

#[test]
fn a_seek_to_the_end_reaches_new_partitions() {
    run(async |it| {
        let client = connect(it).await;
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        grow(it).await;
        consumer.seek(Position::Latest).await.unwrap();
        assert!(it.is_subscribed("t", 5));
        assert_eq!(it.total_backlog("t"), 0);
    });
}
