//! A message with a receipt is stored whole, whichever cluster the producer has moved to.

use crate::client::clusters::run_with_other;
use crate::client::relay::Relay;
use crate::client::support::*;
use crate::support::Broker;
use futures_util::future::try_join_all;
use hulse_client::{Client, Position, Producer};
use hulse_pulsar_wire::proto::base_command::Type;
use serde_json::json;

/// Runs a test with two Hulse clusters that deduplicate and replicate a namespace.
fn run_replicated(test: impl AsyncFnOnce(&Fixture, &Fixture)) {
    let names = ["east", "west"];
    let folders = names.map(|_| tempfile::tempdir().unwrap());
    let start =
        |at: usize| Broker::start(folders[at].path(), &[&format!("clusterName={}", names[at])]);
    let brokers = [0, 1].map(start);
    block_on(async {
        let mut clusters = Vec::new();
        for (broker, remote) in [(&brokers[0], 1), (&brokers[1], 0)] {
            let namespace = "public/replicated".to_owned();
            let it = Fixture::new(broker.url.clone(), &broker.web, namespace, true).await;
            let urls = json!({
                "serviceUrl": format!("http://{}", brokers[remote].web),
                "brokerServiceUrl": brokers[remote].url,
            });
            it.admin(
                "PUT",
                &format!("clusters/{}", names[remote]),
                &urls.to_string(),
            );
            let tenant = json!({"adminRoles": [], "allowedClusters": names});
            it.admin("POST", "tenants/public", &tenant.to_string());
            it.deduplicate();
            clusters.push(it);
        }
        for it in &clusters {
            let path = format!("namespaces/{}/replication", it.namespace);
            it.admin("POST", &path, &json!(names).to_string());
        }
        test(&clusters[0], &clusters[1]).await;
    });
}

async fn named(client: &Client, it: &Fixture, batch: u32) -> Producer {
    let producer = client.producer(it.topic("t")).name("p");
    producer.batching(batches(batch)).create().await.unwrap()
}

async fn stored(it: &Fixture) -> Vec<u32> {
    it.read_all("t").await.iter().map(number).collect()
}

#[test]
fn a_named_producer_that_restarts_in_the_west_and_returns_loses_nothing() {
    for batch in [1, 10] {
        run_replicated(async |east, west| {
            let first = named(&east.client, east, batch).await;
            publish(&first, 0..100).await;
            first.close().await.unwrap();
            let client = builder(&west.url).connect().await.unwrap();
            let second = named(&client, west, batch).await;
            publish(&second, 100..150).await;
            client.switch_cluster(&east.url).await.unwrap();
            let ids = publish(&second, 150..200).await;
            assert!(ids.iter().all(|id| id.entry() >= 0), "{ids:?}");
            publish(&second, 200..250).await;
            for it in [east, west] {
                let reader = it.client.reader(it.topic("t")).start(Position::Earliest);
                let (reader, mut numbers) = (reader.open().await.unwrap(), Vec::new());
                while numbers.len() < 250 {
                    numbers.push(number(&reader.receive().await.unwrap()));
                }
                assert_eq!(sorted(numbers), all(0..250));
            }
        });
    }
}

#[test]
fn a_producer_goes_on_above_the_ids_that_its_name_has_used_during_an_outage() {
    run(async |it| {
        it.deduplicate();
        let relay = Relay::start(it).await;
        let producer = named(&relay.client().connect().await.unwrap(), it, 1).await;
        publish(&producer, 0..5).await;
        relay.set_down(true);
        eventually(|| it.stats("t")["publishers"] == json!([])).await;
        let other = named(&it.client, it, 1).await;
        publish(&other, 5..20).await;
        other.close().await.unwrap();
        let waiting = producer.try_send("20").unwrap();
        relay.set_down(false);
        waiting.await.unwrap();
        publish(&producer, 21..25).await;
        assert_eq!(stored(it).await, all(0..25));
    });
}

#[test]
fn a_batch_with_own_ids_that_the_other_cluster_has_in_part_is_stored() {
    run_with_other(async |west, east| {
        let send = async |producer: &Producer, numbers: std::ops::Range<u32>| {
            let message = |it: u32| producer.message(it.to_string()).sequence_id(it.into());
            let receipts = Vec::from_iter(numbers.map(|it| message(it).try_send().unwrap()));
            producer.flush().await.unwrap();
            try_join_all(receipts).await.unwrap();
        };
        west.deduplicate();
        let earlier = named(&west.client, west, 1).await;
        send(&earlier, 0..6).await;
        earlier.close().await.unwrap();
        let client = builder(&east.url).connect().await.unwrap();
        let producer = named(&client, east, 4).await;
        client.switch_cluster(&west.url).await.unwrap();
        send(&producer, 0..12).await;
        // The first batch is a duplicate, and the second is stored whole.
        assert_eq!(stored(west).await, [all(0..6), all(4..12)].concat());
    });
}

#[test]
fn a_chunked_message_starts_again_in_the_other_cluster() {
    const CHUNK: usize = 10_000;
    for has_earlier_ids in [false, true] {
        run_with_other(async |west, east| {
            let first = if has_earlier_ids { 5 } else { 0 };
            if has_earlier_ids {
                west.deduplicate();
                let earlier = named(&west.client, west, 1).await;
                publish(&earlier, 0..first).await;
                earlier.close().await.unwrap();
            }
            let relay = Relay::start(east).await;
            let client = relay.client().connect().await.unwrap();
            let producer = client.producer(east.topic("t")).name("p");
            let producer = producer.max_chunk_bytes(CHUNK).create().await.unwrap();
            relay.stall_after(CHUNK * 7 / 2);
            let payloads = [first, first + 1].map(|number| padded(number, 10 * CHUNK));
            let receipts = payloads.clone().map(|it| producer.try_send(it).unwrap());
            eventually(|| relay.received(Type::SendReceipt) == 3).await;
            client.switch_cluster(&west.url).await.unwrap();
            let ids = try_join_all(receipts).await.unwrap();
            let messages = west.read_all("t").await;
            assert_eq!(
                Vec::from_iter(messages.iter().map(number)),
                all(0..first + 2)
            );
            for (message, payload) in messages[first as usize..].iter().zip(payloads) {
                assert!(message.payload()[..] == payload);
            }
            // The id must name the first chunk of this cluster.
            let reader = client.reader(west.topic("t")).start(Position::At(ids[0]));
            let message = reader.open().await.unwrap().receive().await.unwrap();
            assert_eq!(number(&message), first);
        });
    }
}

#[test]
fn messages_that_follow_one_with_its_own_id_are_not_dropped() {
    run_with_other(async |east, west| {
        west.deduplicate();
        let earlier = named(&west.client, west, 1).await;
        earlier.message("0").sequence_id(1000).send().await.unwrap();
        earlier.close().await.unwrap();
        let client = builder(&east.url).connect().await.unwrap();
        let producer = named(&client, east, 1).await;
        producer.message("0").sequence_id(5).send().await.unwrap();
        client.switch_cluster(&west.url).await.unwrap();
        publish(&producer, 1..20).await;
        assert_eq!(stored(west).await, all(0..20));
    });
}

#[test]
fn batches_follow_the_size_limit_of_the_new_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let small = Broker::start(folder.path(), &["maxMessageSize=50000"]);
    run_with(&[], async |east| {
        let namespace = east.namespace.clone();
        let west = Fixture::new(small.url.clone(), &small.web, namespace, true).await;
        let client = builder(&east.url).connect().await.unwrap();
        let producer = named(&client, east, 200).await;
        client.switch_cluster(&west.url).await.unwrap();
        for count in [1, 200] {
            for _ in 0..count {
                drop(producer.message(vec![b'x'; 1000]).enqueue().await.unwrap());
            }
            producer.flush().await.unwrap();
        }
        assert_eq!(west.read_all("t").await.len(), 201);
    });
}
