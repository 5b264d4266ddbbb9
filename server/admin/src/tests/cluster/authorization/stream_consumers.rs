//! Stream consumers of the v5 client API on two brokers.

use super::*;

async fn join(broker: &Broker, role: &str, subscription: &str) -> Client {
    let mut client = Client::connect(broker, role).await;
    let fields = r#"request_id=1 topic="p" consumer_name="c" consumer_id=1 consumer_type=STREAM"#;
    client
        .send(&format!(
            r#"SCALABLE_TOPIC_SUBSCRIBE {fields} subscription="{subscription}""#
        ))
        .await;
    client
}

/// The digits of the partitions in the next assignment.
async fn assigned(client: &mut Client) -> String {
    let text = client.receive().await;
    assert!(text.contains("assignment="), "{text}");
    text.split("-partition-")
        .skip(1)
        .map(|rest| &rest[..1])
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_consumers_of_a_subscription_divide_its_partitions_while_they_are_permitted() {
    let (brokers, _) = start().await;
    change(&brokers[0], "PUT", &format!("{TOPICS}/p/partitions"), "3").await;
    let permission = format!("{NAMESPACE}/permissions/app");
    grant(
        &brokers[0],
        &brokers[1],
        "app",
        &permission,
        r#"["consume"]"#,
    )
    .await;
    let mut first = join(&brokers[0], SUPERUSER, "s").await;
    assert_eq!(assigned(&mut first).await, "012");
    assert!(
        join(&brokers[1], "guest", "s")
            .await
            .receive()
            .await
            .contains("AuthorizationError")
    );
    let mut unrelated = join(&brokers[1], "app", "u").await;
    assert_eq!(assigned(&mut unrelated).await, "012");
    for end in ["unsubscribe", "disconnect", "revoke"] {
        let mut second = join(&brokers[1], "app", "s").await;
        let mut shares = [assigned(&mut first).await, assigned(&mut second).await];
        shares.sort();
        assert_eq!(shares, ["02", "1"]);
        match end {
            "unsubscribe" => {
                second
                    .expect(
                        "SCALABLE_TOPIC_UNSUBSCRIBE request_id=2 consumer_id=1",
                        "SUCCESS",
                    )
                    .await
            }
            "disconnect" => drop(second),
            _ => change(&brokers[0], "DELETE", &permission, "").await,
        }
        assert_eq!(assigned(&mut first).await, "012", "{end}");
    }
    futures_util::future::join_all(brokers.map(Broker::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_refuses_stream_consumers_beyond_its_limit_until_one_leaves() {
    let (brokers, _) = start().await;
    change(&brokers[0], "PUT", &format!("{TOPICS}/p/partitions"), "1").await;
    let mut client = Client::connect(&brokers[0], SUPERUSER).await;
    let subscribe = |id| {
        let fields = r#"topic="p" consumer_name="c" consumer_type=STREAM"#;
        format!(
            r#"SCALABLE_TOPIC_SUBSCRIBE request_id={id} consumer_id={id} subscription="s{id}" {fields}"#
        )
    };
    for first in (0..3000).step_by(500) {
        for id in first..first + 500 {
            client.send(&subscribe(id)).await;
        }
        for _ in 0..500 {
            assert!(client.receive().await.contains("assignment="));
        }
    }
    client.send(&subscribe(3000)).await;
    assert!(
        client
            .receive()
            .await
            .contains("may have 3000 stream consumers")
    );
    // The same id replaces the first consumer.
    client.send(&subscribe(0)).await;
    assert!(client.receive().await.contains("assignment="));
}
