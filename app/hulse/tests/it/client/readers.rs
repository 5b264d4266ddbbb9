//! Readers and table views.

use crate::client::fault_proxy::FaultProxy;
use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::schema::Utf8;
use hulse_client::{ErrorKind, MessageId, Position, Reader};
use std::collections::HashMap;
use std::time::SystemTime;

async fn read_all(reader: &Reader) -> Vec<u32> {
    let mut numbers = Vec::new();
    while let Some(message) = reader.receive_available().await.unwrap() {
        numbers.push(number(&message));
    }
    numbers
}

#[test]
fn a_reader_starts_and_seeks_at_any_position() {
    run(async |it| {
        let open = |position| it.client.reader(it.topic("t")).start(position).open();
        let empty = open(Position::Earliest).await.unwrap();
        assert!(read_all(&empty).await.is_empty());
        let mut ids = it.publish("t", 0..6, 3).await;
        let time = SystemTime::now() + SOON / 2;
        eventually(|| SystemTime::now() > time).await;
        ids.extend(it.publish("t", 6..8, 1).await);
        let stored = MessageId::from_bytes(&ids[4].to_bytes()).unwrap();
        for (position, first) in [
            (Position::Earliest, 0),
            (Position::Latest, 8),
            (Position::At(stored), 4),
            (Position::After(ids[4]), 5),
            (Position::After(ids[5]), 6),
            (Position::At(ids[7]), 7),
            (Position::After(ids[7]), 8),
            (Position::Time(time), 6),
        ] {
            let reader = open(position).await.unwrap();
            assert_eq!(read_all(&reader).await, all(first..8), "{position:?}");
            reader.close().await.unwrap();
            empty.seek(position).await.unwrap();
            assert_eq!(read_all(&empty).await, all(first..8), "seek {position:?}");
        }
    });
}

#[test]
fn a_reader_covers_all_partitions_and_chunked_messages() {
    run(async |it| {
        it.partition("t", 3);
        let producer = it.producer("t").max_chunk_bytes(1).create().await.unwrap();
        let ids = publish(&producer, 100..106).await;
        let open = |name, position| it.client.reader(it.topic(name)).start(position).open();
        let reader = open("t", Position::Earliest).await.unwrap();
        assert_eq!(sorted(read_all(&reader).await), all(100..106));
        let error = open("t", Position::At(ids[0])).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        let partition = format!("t-partition-{}", ids[0].partition().unwrap());
        let reader = open(&partition, Position::At(ids[0])).await.unwrap();
        assert_eq!(read_all(&reader).await, [100, 103]);
        reader.seek(Position::After(ids[0])).await.unwrap();
        assert_eq!(read_all(&reader).await, [103]);
    });
}

#[test]
fn a_table_view_has_the_latest_value_of_each_key() {
    run(async |it| {
        it.partition("t", 2);
        let producer = it.producer("t").schema(Utf8).create().await.unwrap();
        for (key, value) in [("a", "1"), ("b", "2"), ("a", "3"), ("c", "4")] {
            producer.message(value).key(key).enqueue().await.unwrap();
        }
        producer.message("no key").enqueue().await.unwrap();
        producer.tombstone("c").enqueue().await.unwrap();
        producer.flush().await.unwrap();
        let view = it.client.table_view(it.topic("t")).schema(Utf8);
        let mut view = view.open().await.unwrap();
        let expected = [("a", "3"), ("b", "2")].map(|(key, it)| (key.to_owned(), it.to_owned()));
        assert_eq!(view.snapshot().unwrap(), HashMap::from(expected));

        producer.message("5").key("b").send().await.unwrap();
        view.changed().await.unwrap();
        assert_eq!(view.get("b").unwrap().as_deref(), Some("5"));
        producer.tombstone("a").send().await.unwrap();
        view.refresh().await.unwrap();
        assert_eq!(view.get("a").unwrap(), None);

        it.client.close().await;
        eventually(|| {
            view.get("b")
                .is_err_and(|it| it.kind() == ErrorKind::Closed)
        })
        .await;
    });
}

#[test]
fn a_table_view_and_a_consumer_read_a_compacted_topic() {
    run(async |it| {
        let producer = it
            .producer("t")
            .batching(batches(3))
            .create()
            .await
            .unwrap();
        for (number, key) in ["a", "b", "a", "c", "b", "d"].into_iter().enumerate() {
            let message = producer.message(number.to_string()).key(key);
            message.enqueue().await.unwrap();
        }
        producer.tombstone("d").enqueue().await.unwrap();
        producer.flush().await.unwrap();
        it.topic_admin("PUT", "t/compaction", "");
        eventually(|| {
            it.topic_admin("GET", "t/compaction", "")
                .contains("SUCCESS")
        })
        .await;
        let view = it.client.table_view(it.topic("t")).open().await.unwrap();
        assert_eq!(view.snapshot().unwrap().len(), 3);
        assert_eq!(view.get("b").unwrap().unwrap(), "4");
        let consumer = it.consumer("t").read_compacted(true);
        assert_eq!(
            consume(&consumer.subscribe().await.unwrap(), 3).await,
            [2, 3, 4]
        );
    });
}

#[test]
fn a_reader_at_the_end_of_a_new_topic_gets_what_is_stored_while_it_is_away() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let reader = client.reader(it.topic("t")).start(Position::Latest);
        let reader = reader.open().await.unwrap();
        relay.set_down(true);
        eventually(|| !it.stats("t").to_string().contains("reader-")).await;
        it.publish("t", 0..1, 1).await;
        relay.set_down(false);
        eventually(|| it.stats("t").to_string().contains("reader-")).await;
        it.publish("t", 1..2, 1).await;
        assert_eq!(number(&reader.receive().await.unwrap()), 0);
    });
}

#[test]
fn a_reader_that_is_cut_off_just_after_a_seek_by_time_seeks_again() {
    // The third SUCCESS answers the SUBSCRIBE that follows the seek.
    for fault in [
        "cut GET_LAST_MESSAGE_ID times=1",
        "cut SUCCESS after=2 times=1",
    ] {
        run(async |it| {
            it.publish("t", 0..2, 1).await;
            let time = SystemTime::now() + SOON / 2;
            eventually(|| SystemTime::now() > time).await;
            let proxy = FaultProxy::start(it, fault, 0);
            let client = proxy.client().connect().await.unwrap();
            let reader = client.reader(it.topic("t")).start(Position::Time(time));
            let reader = reader.open().await.unwrap();
            it.publish("t", 2..3, 1).await;
            assert_eq!(number(&reader.receive().await.unwrap()), 2, "{fault}");
        });
    }
}
