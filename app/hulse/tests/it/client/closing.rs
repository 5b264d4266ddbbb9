//! Every call ends, and its result is true.

use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::{AccessMode, DeadLetter, ErrorKind, SubscriptionType};
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

#[test]
fn closing_the_client_moves_the_waiting_dead_letters() {
    run(async |it| {
        it.publish("t", 0..20, 1).await;
        let client = builder(&it.url).connect().await.unwrap();
        let consumer =
            consumer(&client, &it.topic("t")).subscription_type(SubscriptionType::Shared);
        let consumer = consumer
            .dead_letter(DeadLetter::after(0))
            .subscribe()
            .await
            .unwrap();
        receive(&consumer, 20)
            .await
            .iter()
            .for_each(|it| consumer.nack(it));
        client.close().await;
        consumer.close().await.unwrap();
        assert_eq!(it.read_all("t-s-DLQ").await.len(), 20);
        assert_eq!(it.subscription("t")["msgBacklog"], 0);
    });
}

#[test]
fn closes_end_without_a_broker_and_report_what_is_lost() {
    run(async |it| {
        it.publish("t", 0..2, 1).await;
        for is_stalled in [false, true] {
            let relay = Relay::start(it).await;
            let client = relay.client().operation_timeout(Duration::from_secs(2));
            let client = client.connect().await.unwrap();
            let producer = client.producer(it.topic("u")).send_timeout(None);
            let producer = producer.create().await.unwrap();
            let consumer =
                consumer(&client, &it.topic("t")).subscription_type(SubscriptionType::Shared);
            let consumer = consumer
                .dead_letter(DeadLetter::after(0))
                .subscribe()
                .await
                .unwrap();
            let messages = receive(&consumer, 2).await;
            relay.is_stalled.store(is_stalled, SeqCst);
            relay.set_down(!is_stalled);
            let receipt = producer.try_send("0").unwrap();
            consumer.ack(&messages[0]).unwrap();
            consumer.nack(&messages[1]);
            let (closed, ()) = tokio::join!(producer.close(), client.close());
            assert_eq!([kind(closed), kind(receipt.await)], [ErrorKind::Timeout; 2]);
            assert!(consumer.close().await.unwrap_err().is_retryable());
            relay.cut();
        }
    });
}

#[test]
fn a_close_reports_acks_that_were_lost_with_the_connection() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        consume(&consumer, 1).await;
        it.wait_for_backlog("t", 0).await;
        relay.set_down(true);
        eventually(|| client.stats().connections == 0).await;
        assert_eq!(kind(consumer.close().await), ErrorKind::Unavailable);
    });
}

#[test]
fn a_close_leaves_out_the_acks_from_before_a_reconnect() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        consume(&consumer, 1).await;
        it.wait_for_backlog("t", 0).await;
        relay.cut();
        it.publish("t", 1..2, 1).await;
        assert_eq!(consume(&consumer, 1).await, [1]);
        consumer.close().await.unwrap();
    });
}

#[test]
fn a_send_under_a_full_quota_names_it_and_the_producer_recovers() {
    run_with(&["backlogQuotaCheckIntervalInSeconds=1"], async |it| {
        it.topic_admin("PUT", "t/subscription/s", "");
        let producer = it.producer("t").send_timeout(None).create().await.unwrap();
        producer.send(padded(0, 5000)).await.unwrap();
        let path = format!("namespaces/{}/backlogQuota", it.namespace);
        it.admin(
            "POST",
            &path,
            r#"{"limitSize":1000,"limitTime":-1,"policy":"producer_exception"}"#,
        );
        // Apache Pulsar checks connected producers only once a minute.
        it.topic_admin("PUT", "t/unload", "");
        while producer.send("1").await.is_ok() {
            it.topic_admin("PUT", "t/unload", "");
        }
        for _ in 0..3 {
            assert_eq!(kind(producer.send("2").await), ErrorKind::QuotaExceeded);
        }
        it.admin("DELETE", &path, "");
        while let Err(error) = producer.send("3").await {
            assert_eq!(error.kind(), ErrorKind::QuotaExceeded);
        }
    });
}

#[test]
fn an_exclusive_producer_or_consumer_that_is_dropped_at_any_moment_makes_room() {
    run(async |it| {
        for round in 0..24 {
            let (topic, wait) = (
                &format!("t{}", round / 2),
                Duration::from_micros(round * 400),
            );
            let create = || {
                it.producer(topic)
                    .access_mode(AccessMode::Exclusive)
                    .create()
            };
            drop(tokio::time::timeout(wait, create()).await);
            create().await.unwrap().send("0").await.unwrap();
            drop(tokio::time::timeout(wait, it.consumer(topic).subscribe()).await);
            drop(it.consumer(topic).subscribe().await.unwrap());
        }
    });
}
