//! Following the service: to another cluster, to new topics and to a listener.

use crate::client::relay::Relay;
use crate::client::support::*;
use crate::support::Broker;
use hulse_client::schema::{Dynamic, Int32, Json};
use hulse_client::{ErrorKind, Failover, Position};
use serde_json::json;
use std::time::Duration;

/// Runs a test with a second broker, which is always Hulse and has the same namespace.
pub fn run_with_other(test: impl AsyncFnOnce(&Fixture, &Fixture)) {
    let (folder, settings) = (
        tempfile::tempdir().unwrap(),
        ["transactionCoordinatorEnabled=true"],
    );
    let broker = Broker::start(folder.path(), &settings);
    run_with(&settings, async |it| {
        let other = Fixture::new(broker.url.clone(), &broker.web, it.namespace.clone(), true).await;
        test(it, &other).await;
    });
}

#[test]
fn a_client_fails_over_and_returns_without_taking_positions_along() {
    run_with_other(async |it, other| {
        it.publish("t", 0..3, 1).await;
        other.publish("t", 10..15, 1).await;
        let relay = Relay::start(it).await;
        let failover = Failover::to(["pulsar://127.0.0.1:1", &other.url]).check_interval(SOON);
        let failover = failover.delay(SOON).switch_back_delay(Some(SOON));
        let client = relay
            .client()
            .failover(failover.clone())
            .connect()
            .await
            .unwrap();
        let consumer = consumer(&client, &it.topic("t"))
            .ack_delay(NEVER)
            .subscribe()
            .await
            .unwrap();
        let reader = client
            .reader(it.topic("t"))
            .start(Position::Earliest)
            .open()
            .await
            .unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        let old = receive(&consumer, 3).await;
        consumer.ack_cumulative(&old[1]).unwrap();
        assert_eq!(number(&reader.receive().await.unwrap()), 0);

        relay.set_down(true);
        producer.send("15").await.unwrap();
        assert_eq!(client.service_url(), other.url);
        assert_eq!(kind(consumer.ack_cumulative(&old[2])), ErrorKind::Revoked);
        assert_eq!(
            kind(consumer.ack_id(old[2].topic(), old[2].id())),
            ErrorKind::Revoked
        );
        assert_eq!(kind(consumer.flush().await), ErrorKind::Unavailable);
        assert_eq!(consume(&consumer, 6).await, all(10..16));
        assert_eq!(number(&reader.receive().await.unwrap()), 10);
        let late = relay.client().failover(failover).connect().await.unwrap();
        assert_eq!(late.service_url(), other.url);

        relay.set_down(false);
        assert_eq!(consume(&consumer, 3).await, all(0..3));
        assert_eq!(other.subscription("t")["msgBacklog"], 0);
        eventually(|| other.stats("t")["publishers"] == json!([])).await;
        assert_eq!(
            (client.service_url(), client.stats().cluster_switches),
            (relay.url.clone(), 2)
        );
    });
}

#[test]
fn each_cluster_has_its_own_schema_versions() {
    run_with_other(async |it, other| {
        let definition = |name| {
            let field = json!({"name": name, "type": "long", "default": 0});
            json!({"type": "record", "name": "R", "fields": [field]}).to_string()
        };
        let schema = |name| Json::<serde_json::Value>::new(&definition(name)).unwrap();
        drop(
            other
                .producer("t")
                .schema(schema("other"))
                .create()
                .await
                .unwrap(),
        );
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client
            .producer(it.topic("t"))
            .schema(schema("own"))
            .create()
            .await
            .unwrap();
        let consumer = consumer(&client, &it.topic("t"))
            .schema(Dynamic::any())
            .subscribe()
            .await
            .unwrap();
        let receive_own = async || {
            let message = consumer.receive().await.unwrap();
            let written = str::from_utf8(message.writer_schema().unwrap().definition()).unwrap();
            assert!(written.contains("own"), "{written}");
        };
        producer.send(json!({})).await.unwrap();
        receive_own().await;
        relay.set_down(true);
        drop(producer.try_send(json!({})).unwrap());
        assert_eq!(
            kind(client.switch_cluster("pulsar://127.0.0.1:1").await),
            ErrorKind::Unreachable
        );
        assert_eq!(
            kind(client.switch_cluster("pulsar+ssl://127.0.0.1:1").await),
            ErrorKind::InvalidInput
        );
        client.switch_cluster(&other.url).await.unwrap();
        receive_own().await;
    });
}

#[test]
fn ids_and_keys_of_one_cluster_count_for_nothing_in_another() {
    run_with_other(async |it, other| {
        let client = builder(&format!("http://{}", it.web))
            .connect()
            .await
            .unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        for key in ["both", "both", "old"] {
            producer.message("0").key(key).send().await.unwrap();
        }
        let sent = producer.send("0").await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        let received = receive(&consumer, 4).await[3].id();
        let mut view = client.table_view(it.topic("t")).open().await.unwrap();
        let in_other = other.producer("t").create().await.unwrap();
        in_other.message("1").key("both").send().await.unwrap();

        client.switch_cluster(&other.url).await.unwrap();
        for id in [sent, received] {
            assert_eq!(
                kind(consumer.seek(Position::At(id)).await),
                ErrorKind::InvalidInput
            );
            let reader = client.reader(it.topic("t")).start(Position::After(id));
            assert_eq!(
                number(&reader.open().await.unwrap().receive().await.unwrap()),
                1
            );
        }
        let message = consumer.receive().await.unwrap();
        let of_another_client = other.consumer("t").subscribe();
        consumer.close().await.unwrap();
        of_another_client
            .await
            .unwrap()
            .ack_id(message.topic(), message.id())
            .unwrap();
        while view.get("old").unwrap().is_some() {
            view.changed().await.unwrap();
        }
        assert_eq!(
            view.snapshot().unwrap(),
            [("both".to_owned(), "1".into())].into()
        );
    });
}

#[test]
fn a_consumer_outlasts_a_cluster_that_lacks_its_topic() {
    run_with_other(async |it, other| {
        it.partition("t", 2);
        other.admin("DELETE", &format!("namespaces/{}", other.namespace), "");
        let url = format!("http://{}", it.web);
        let client = builder(&url).connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        let producer = client
            .producer(it.topic("t"))
            .send_timeout(Some(Duration::from_secs(2)));
        let producer = producer.create().await.unwrap();
        client.switch_cluster(&other.url).await.unwrap();
        assert_eq!(kind(producer.send("0").await), ErrorKind::Timeout);
        client.switch_cluster(url).await.unwrap();
        while let Err(error) = producer.send("1").await {
            assert!(error.is_retryable(), "{error}");
        }
        assert_eq!(consume(&consumer, 1).await, [1]);
    });
}

#[test]
fn a_transaction_stays_in_its_cluster() {
    run_with_other(async |it, other| {
        let client = builder(&other.url).connect().await.unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        let [used, empty] = [
            client.transaction(NEVER).await.unwrap(),
            client.transaction(NEVER).await.unwrap(),
        ];
        producer
            .message("0")
            .transaction(&used)
            .send()
            .await
            .unwrap();
        client
            .switch_cluster(format!("http://{}", it.web))
            .await
            .unwrap();
        assert_eq!(
            kind(producer.message("1").transaction(&used).send().await),
            ErrorKind::NotAllowed
        );
        assert_eq!(kind(used.commit().await), ErrorKind::Aborted);
        // Its id may be that of another transaction in the new cluster, so the client must not ask.
        let error = empty.commit().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
        assert!(error.to_string().contains("the client has left"), "{error}");
        producer.send("2").await.unwrap();
        assert_eq!(
            Vec::from_iter(it.read_all("t").await.iter().map(number)),
            [2]
        );
    });
}

#[test]
fn producers_and_drained_consumers_follow_a_migrated_namespace() {
    run_with_other(async |it, other| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client
            .producer(it.topic("t"))
            .schema(Int32)
            .create()
            .await
            .unwrap();
        let consumer = client
            .consumer("s")
            .topic(it.topic("t"))
            .schema(Dynamic::any());
        let consumer = consumer.subscribe().await.unwrap();
        let urls =
            json!({"serviceUrl": format!("http://{}", other.web), "brokerServiceUrl": other.url});
        producer.send(0).await.unwrap();
        it.admin(
            "POST",
            "clusters/standalone/migrate?migrated=false",
            &urls.to_string(),
        );
        it.admin(
            "POST",
            &format!("namespaces/{}/migration", it.namespace),
            "true",
        );
        let (mut sent, list) = (1, format!("persistent/{}", it.namespace));
        while other.admin("GET", &list, "") == "[]" || other.stats("t")["msgInCounter"] == 0 {
            producer.send(sent).await.unwrap();
            sent += 1;
            tokio::time::sleep(SOON).await;
        }
        let late = client
            .producer(it.topic("t"))
            .schema(Int32)
            .create()
            .await
            .unwrap();
        let mut expected = 0;
        while expected < sent {
            let message = consumer.receive().await.unwrap();
            // The send that met the migration may be in both clusters.
            let value = message.value().unwrap().as_i64().unwrap() as i32;
            assert!(value <= expected, "{value} came before {expected}");
            expected = value + 1;
            consumer.ack(&message).unwrap();
        }
        relay.set_down(true);
        other.topic_admin("PUT", "t/unload", "");
        late.send(-1).await.unwrap();
        while consumer.receive().await.unwrap().value().unwrap() != -1 {}
    });
}

#[test]
fn a_pattern_finds_a_topic_without_polling_also_after_a_reconnect() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay
            .client()
            .discovery_interval(NEVER)
            .connect()
            .await
            .unwrap();
        let consumer = client
            .consumer("s")
            .pattern(it.topic("a.*"))
            .subscribe()
            .await
            .unwrap();
        for number in 0..4 {
            if number == 2 {
                consumer.flush().await.unwrap();
                relay.cut();
                it.partition("a2", 2);
            }
            it.publish(&format!("b{number}"), 9..10, 1).await;
            it.publish(&format!("a{number}"), number..number + 1, 1)
                .await;
            assert_eq!(consume(&consumer, 1).await, [number]);
        }
    });
}

#[test]
fn every_kind_of_lookup_names_the_listener() {
    run_with_other(async |it, other| {
        let connect = async |url: &str| {
            // The refusal is retried until then, and a busy Apache Pulsar takes seconds for the first.
            let client = builder(url).operation_timeout(Duration::from_secs(10));
            client.listener_name("no where").connect().await.unwrap()
        };
        let create = async |url: &str| {
            connect(url)
                .await
                .producer(it.topic("t"))
                .create()
                .await
                .map(drop)
        };
        let open = async { connect(&other.url).await.transaction(NEVER).await.map(drop) };
        let web = format!("http://{}", it.web);
        for result in <[_; 3]>::from(tokio::join!(create(&it.url), create(&web), open)) {
            let text = result.unwrap_err().to_string();
            assert!(
                text.contains("no where") && text.contains(" listener"),
                "{text}"
            );
        }
    });
}
