//! The limits of `docs/reference/limits.md` from both sides, and the memory that it takes to reach them.

use crate::client::support::block_on;
use crate::hostile::resources::{MIB, TIMEOUT, cap_memory, peak_of_data};
use crate::peer::Peer;
use crate::support::Broker;
use crate::websocket_client::Socket;
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use hulse_admin_compare::http::call;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CommandSend, KeyValue, MessageMetadata};
use serde_json::{Value, json};
use std::time::Instant;

const TOPICS: &str = "persistent/public/default";

/// Runs a test, during which the broker's peak memory must grow by less than `growth_max`. Beyond a cap,
/// its allocations fail.
pub fn within(growth_max: u64, settings: &[&str], test: impl FnOnce(&Broker)) {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), settings);
    cap_memory(&broker);
    let before = peak_of_data(&broker);
    test(&broker);
    let grown = peak_of_data(&broker).saturating_sub(before);
    println!("the peak grew by {} MiB", grown / MIB);
    assert!(grown < growth_max, "the peak grew by {} MiB", grown / MIB);
}

/// The status, or 0 if the broker has closed the connection while the request was being sent.
fn status(broker: &Broker, method: &str, path: &str, body: impl ToString) -> u16 {
    call(&broker.web, method, path, &body.to_string()).map_or(0, |it| it.status)
}

fn properties(count: usize) -> Value {
    (0..count).map(|it| (format!("{it:x}"), "")).collect()
}

/// The close frame does not wait behind unsent data.
fn is_evicted(answer: &Value) -> bool {
    answer["closed"] == 1013 || answer["closed"] == 1006
}

fn avro(definition: &Value) -> String {
    json!({"type": "AVRO", "schema": BASE64_STANDARD.encode(definition.to_string())}).to_string()
}

#[test]
fn the_admin_api() {
    within(
        100 * MIB,
        &["transactionCoordinatorEnabled=true"],
        |broker| {
            let text = |bytes: usize| "x".repeat(bytes);
            let check =
                |row: &str,
                 [inside, beyond]: [usize; 2],
                 refusals: &[u16],
                 request: &dyn Fn(usize) -> (&'static str, String, String)| {
                    let send = |size| {
                        let (method, path, body) = request(size);
                        status(broker, method, &path, body)
                    };
                    let found = [send(beyond), send(inside)];
                    assert!(
                        refusals.contains(&found[0]) && (200..300).contains(&found[1]),
                        "{row}: {found:?}"
                    );
                };
            let admin = |path: &str| format!("/admin/v2/{path}");
            check("partitions", [100_000, 100_001], &[406], &|count| {
                (
                    "PUT",
                    admin("non-persistent/public/default/wide/partitions"),
                    count.to_string(),
                )
            });
            check("bundles", [10_000, 10_001], &[400, 412], &|count| {
                (
                    "PUT",
                    admin("namespaces/public/many"),
                    json!({"bundles": {"numBundles": count}}).to_string(),
                )
            });
            check(
                "policies of a namespace",
                [510 << 10, 512 << 10],
                &[412],
                &|bytes| {
                    (
                        "PUT",
                        admin("namespaces/public/default/properties"),
                        json!({"a": text(bytes)}).to_string(),
                    )
                },
            );
            check("metadata value", [999_000, 1_000_000], &[412], &|bytes| {
                (
                    "PUT",
                    admin("clusters/large"),
                    json!({"serviceUrl": "http://a:1", "authenticationParameters": text(bytes)})
                        .to_string(),
                )
            });
            check(
                "request body",
                [1 << 20, (1 << 20) + 1],
                &[413, 0],
                &|bytes| ("PUT", admin(&format!("{TOPICS}/t")), " ".repeat(bytes)),
            );
            check(
                "policies of a topic",
                [63 << 10, 64 << 10],
                &[412],
                &|bytes| {
                    (
                        "POST",
                        admin(&format!("{TOPICS}/t/offloadPolicies")),
                        json!({"offloadersDirectory": text(bytes)}).to_string(),
                    )
                },
            );
            check("parsed body", [29_000, 33_000], &[400], &|count| {
                (
                    "PUT",
                    admin(&format!("{TOPICS}/t/properties")),
                    properties(count).to_string(),
                )
            });
            check("name", [8128, 8129], &[412], &|bytes| {
                (
                    "PUT",
                    admin(&format!("clusters/{}", text(bytes))),
                    "{}".to_owned(),
                )
            });
            check("coordinators", [1024, 1025], &[422], &|count| {
                (
                    "POST",
                    "/admin/v3/transactions/transactionCoordinator/replicas".to_owned(),
                    count.to_string(),
                )
            });
            let produce = format!("/topics/{TOPICS}/t");
            check(
                "messages of a request",
                [10_000, 10_001],
                &[413],
                &|count| {
                    (
                        "POST",
                        produce.clone(),
                        json!({"messages": vec![json!({"payload": "", "key": "k"}); count]})
                            .to_string(),
                    )
                },
            );
            check(
                "properties of a message",
                [10_000, 10_001],
                &[400],
                &|count| {
                    (
                        "POST",
                        produce.clone(),
                        json!({"messages": [{"payload": "", "properties": properties(count)}]})
                            .to_string(),
                    )
                },
            );
            assert_eq!(
                status(
                    broker,
                    "POST",
                    &produce,
                    json!({"messages": vec![json!({}); 340_000]})
                ),
                413
            );
            let reason = broker
                .get(&admin(&format!("{TOPICS}/{}/stats", text(3000))))
                .1;
            assert!((900..1100).contains(&reason.len()), "{reason}");
        },
    );
}

#[test]
fn the_binary_protocol() {
    within(100 * MIB, &[], |broker| {
        let text = |bytes: usize| "x".repeat(bytes);
        let answer = |mut peer: Peer, line: String| {
            peer.send_text(&line);
            peer.receive()
                .map(|it| format!("{it:?}"))
                .unwrap_or_default()
        };
        for (bytes, is_taken) in [(63 << 10, true), (64 << 10, false)] {
            let connect = format!(
                r#"CONNECT client_version="t" protocol_version=21 auth_data="{}""#,
                text(bytes)
            );
            assert_eq!(
                answer(Peer::without_handshake(broker), connect).starts_with("Connected"),
                is_taken
            );
            let metadata = format!(
                r#"PRODUCER topic="t" producer_id=1 request_id=1 metadata=[{{key="k" value="{}"}}]"#,
                text(bytes + 10)
            );
            assert_eq!(
                answer(Peer::connected(broker), metadata).starts_with("ProducerSuccess"),
                is_taken
            );
        }
        for (bytes, is_taken) in [(1023 << 10, true), (1 << 20, false)] {
            let schema = format!(
                r#"schema={{name="s" type=Avro schema_data="\"int\"{}"}}"#,
                " ".repeat(bytes)
            );
            let command = format!(r#"PRODUCER topic="u" producer_id=1 request_id=1 {schema}"#);
            assert_eq!(
                answer(Peer::connected(broker), command).starts_with("ProducerSuccess"),
                is_taken
            );
        }
        // The second connection reaches the tenant's share of patterns.
        let mut peers = [(); 3].map(|()| Peer::connected(broker));
        for (first, peer) in (0..).step_by(1000).zip(&mut peers) {
            for id in first..=first + 1000 {
                let watch = format!(
                    r#"WATCH_TOPIC_LIST request_id={id} watcher_id={id} namespace="public/default" topics_pattern="public/default/a{id}.*""#
                );
                let is_taken = id < 2000 && id < first + 1000;
                peer.expect(
                    &watch,
                    if is_taken {
                        "WATCH_TOPIC_LIST_SUCCESS"
                    } else {
                        "ERROR"
                    },
                );
                if !is_taken {
                    break;
                }
            }
        }
    });
}

#[test]
fn a_large_schema_is_not_held_for_each_partition() {
    within(64 * MIB, &[], |broker| {
        assert_eq!(
            status(
                broker,
                "PUT",
                &format!("/admin/v2/{TOPICS}/t/partitions"),
                150
            ),
            204
        );
        let schema =
            avro(&json!({"type": "record", "name": "R", "doc": "x".repeat(700_000), "fields": []}));
        let body = json!({"valueSchema": schema, "messages": vec![json!({"payload": "{}"}); 150]});
        let answer = call(
            &broker.web,
            "POST",
            &format!("/topics/{TOPICS}/t"),
            &body.to_string(),
        )
        .unwrap();
        assert_eq!(
            answer.body.matches(r#""errorCode":0"#).count(),
            150,
            "{:.300}",
            answer.body
        );
    });
}

#[test]
fn small_json_objects_take_little_memory() {
    within(40 * MIB, &[], |broker| {
        assert_eq!(
            status(broker, "PUT", &format!("/admin/v2/{TOPICS}/t"), ""),
            204
        );
        let item = json!({"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"}]});
        let many = json!(vec![json!({"a": 0}); 100_000]);
        let post = |definition, payload: String| {
            let body = json!({"valueSchema": avro(definition), "messages": [{"payload": payload}]});
            status(broker, "POST", &format!("/topics/{TOPICS}/t"), body)
        };
        let (array, large) = (
            json!({"type": "array", "items": item}),
            json!(vec![json!({"a": 0}); 90_000]),
        );
        assert_eq!(post(&array, many.to_string()), 200);
        assert_eq!(post(&large, String::new()), 400);
    });
}

#[test]
fn sockets_with_many_properties_stay_within_their_memory() {
    within(
        96 * MIB,
        &["webSocketPulsarClientMemoryLimitInMB=16"],
        |broker| {
            block_on(async {
                let open = async |path: String| Socket::open(&broker.web, &path).await.unwrap();
                let mut readers =
                    join_all((0..40).map(|it| open(format!("v2/consumer/{TOPICS}/t/s{it}")))).await;
                let mut writers =
                    join_all((0..40).map(|_| open(format!("v2/producer/{TOPICS}/u")))).await;
                let [most, too_many] = [10_000, 100_000]
                    .map(|it| json!({"payload": "", "properties": properties(it)}).to_string());
                for (text, expected) in [(&most, "ok"), (&too_many, "send-error:3")] {
                    for answer in join_all(writers.iter_mut().map(|it| it.call(text))).await {
                        assert!(
                            answer["result"] == expected || is_evicted(&answer),
                            "{answer}"
                        );
                    }
                }
                // A client of the binary protocol has no such limit.
                let pair = |it| KeyValue {
                    key: Some(format!("{it:x}")),
                    value: Some(String::new()),
                };
                let metadata = MessageMetadata {
                    producer_name: Some("p".to_owned()),
                    sequence_id: Some(0),
                    publish_time: Some(1),
                    properties: (0..100_000).map(pair).collect(),
                    ..MessageMetadata::default()
                };
                let mut peer = Peer::connected(broker);
                peer.expect(
                    r#"PRODUCER topic="t" producer_id=1 request_id=1"#,
                    "SUCCESS",
                );
                let send = CommandSend {
                    producer_id: Some(1),
                    sequence_id: Some(0),
                    ..CommandSend::default()
                };
                peer.publish(send, &encode_entry(&metadata, b""));
                let received = join_all(readers.iter_mut().map(Socket::receive)).await;
                assert!(
                    received
                        .iter()
                        .all(|it| it["properties"].is_object() || is_evicted(it))
                );
                drop((readers, writers));
                // The others may still be closing.
                let started = Instant::now();
                let message = loop {
                    let path = format!("v2/reader/{TOPICS}/t?messageId=earliest");
                    let message = open(path).await.receive().await;
                    if !is_evicted(&message) || started.elapsed() > TIMEOUT {
                        break message;
                    }
                };
                assert_eq!(message["properties"], properties(100_000));
            });
        },
    );
}
