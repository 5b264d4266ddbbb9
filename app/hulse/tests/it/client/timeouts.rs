//! Calls whose request the broker never answers.

use crate::client::fault_proxy::FaultProxy;
use crate::client::support::*;
use futures_util::FutureExt;
use futures_util::future::join_all;
use hulse_client::{AccessMode, Client, ErrorKind, Memory, Position, Result, Staging};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);

async fn connect(proxy: &FaultProxy) -> Client {
    let client = proxy.client().operation_timeout(TIMEOUT);
    client.connect().await.unwrap()
}

fn assert_timeout<T>(command: &str, result: Result<T>) {
    let error = result.err().unwrap_or_else(|| panic!("{command}"));
    assert_eq!(error.kind(), ErrorKind::Timeout, "{command}: {error}");
}

#[test]
fn creating_a_producer_consumer_or_reader_times_out() {
    run(async |it| {
        let check = async |commands: &[&str]| {
            let rules = commands.iter().map(|it| format!("drop {it}\n"));
            let proxy = FaultProxy::start(it, &String::from_iter(rules), 0);
            let (client, topic) = (connect(&proxy).await, it.topic(commands[0]));
            let staging = Staging::new(Memory::limit(1 << 40));
            let exclusive = client
                .producer(&topic)
                .access_mode(AccessMode::WaitForExclusive);
            let results = tokio::join!(
                client.producer(&topic).create().map(|it| it.map(drop)),
                exclusive.create().map(|it| it.map(drop)),
                consumer(&client, &topic).subscribe().map(|it| it.map(drop)),
                (consumer(&client, &topic).staging(staging).subscribe()).map(|it| it.map(drop)),
                client.reader(&topic).open().map(|it| it.map(drop)),
                client.table_view(&topic).open().map(|it| it.map(drop)),
            );
            for result in <[_; 6]>::from(results) {
                assert_timeout(commands[0], result);
            }
            client.close().await;
        };
        let all = ["PRODUCER", "SUBSCRIBE", "CLOSE_PRODUCER", "CLOSE_CONSUMER"];
        join_all([&["PARTITIONED_METADATA"][..], &["LOOKUP"], &all].map(check)).await;
    });
}

#[test]
fn a_timeout_during_a_retry_names_the_error_before_it() {
    run(async |it| {
        let rules =
            "refuse PARTITIONED_METADATA error=TooManyRequests times=1\ndrop PARTITIONED_METADATA";
        let proxy = FaultProxy::start(it, rules, 0);
        let result = connect(&proxy).await.producer(it.topic("t")).create().await;
        let text = result.map(drop).unwrap_err().to_string();
        assert!(
            text.contains("within 2s; the client's latest error: "),
            "{text}"
        );
    });
}

#[test]
fn the_operations_of_a_consumer_time_out() {
    run(async |it| {
        let check = async |command: &str| {
            it.publish(command, 0..1, 1).await;
            let proxy = FaultProxy::start(it, &format!("drop {command}"), 0);
            let client = connect(&proxy).await;
            let consumer = consumer(&client, &it.topic(command))
                .subscribe()
                .await
                .unwrap();
            consume(&consumer, 1).await;
            let result = match command {
                "ACK" => consumer.flush().await,
                "SEEK" => consumer.seek(Position::Earliest).await,
                "UNSUBSCRIBE" => consumer.unsubscribe().await,
                _ => consumer.close().await,
            };
            assert_timeout(command, result);
            client.close().await;
        };
        join_all(["ACK", "SEEK", "UNSUBSCRIBE", "CLOSE_CONSUMER"].map(check)).await;
    });
}

#[test]
fn a_producer_that_waits_for_exclusive_access_does_not_time_out() {
    run(async |it| {
        let first = it.producer("t").access_mode(AccessMode::Exclusive);
        let first = first.create().await.unwrap();
        let client = builder(&it.url).operation_timeout(TIMEOUT);
        let second = client.connect().await.unwrap().producer(it.topic("t"));
        let mut second = Box::pin(second.access_mode(AccessMode::WaitForExclusive).create());
        let waited = tokio::time::timeout(TIMEOUT * 3 / 2, &mut second).await;
        assert!(waited.is_err(), "{waited:?}");
        first.close().await.unwrap();
        second.await.unwrap();
    });
}
