//! The guards and limits of the WebSocket API. `client::websocket` has its features.

use crate::client::support::{block_on, eventually, publish_padded, run_with};
use crate::peer::WRITE_STALL_TIMEOUT;
use crate::support::{Broker, standalone};
use crate::websocket_client::{Socket, payload};
use futures_util::{SinkExt, StreamExt};
use hulse_admin_compare::authorization::{SUPERUSER, expiring_token, settings, token};
use hulse_client::Compression;
use serde_json::json;
use std::process::Stdio;
use tokio::time::timeout;
use tokio_websockets::Message;

const PRODUCER: &str = "v2/producer/persistent/public/default/t";
const CONSUMER: &str = "v2/consumer/persistent/public/default/t/s";

fn with_broker(settings: &[&str], test: impl AsyncFnOnce(Broker)) {
    let folder = tempfile::tempdir().unwrap();
    block_on(test(Broker::start(folder.path(), settings)));
}

#[test]
fn a_page_needs_the_same_origin_or_an_allowed_one() {
    with_broker(
        &["hulse.webSocketAllowedOrigins=https://app.test/"],
        async |broker| {
            for (origin, status) in [
                ("https://app.test.other", Some(403)),
                ("http://app.test", Some(403)),
                ("null", Some(403)),
                ("https://app.test", None),
                (&format!("http://{}", broker.web), None),
            ] {
                let opened =
                    Socket::open_with(&broker.web, PRODUCER, &[("origin", origin)], None).await;
                assert_eq!(opened.err(), status, "{origin}");
                assert_eq!(
                    broker.get("/admin/v2/persistent/public/default").1 == "[]",
                    status.is_some()
                );
            }
            assert_eq!(broker.get(&format!("/ws/{CONSUMER}")).0, 400);
        },
    );
    with_broker(&["webSocketServiceEnabled=false"], async |broker| {
        assert_eq!(Socket::open(&broker.web, PRODUCER).await.err(), Some(404));
    });
}

#[test]
fn a_socket_ends_with_its_token_which_is_not_logged() {
    let (folder, settings) = (tempfile::tempdir().unwrap(), settings());
    let settings = Vec::from_iter(settings.iter().map(String::as_str));
    let mut broker = Broker::spawn(standalone(folder.path(), &settings).stderr(Stdio::piped()));
    block_on(async {
        let open =
            async |token| Socket::open(&broker.web, &format!("{PRODUCER}?token={token}")).await;
        assert_eq!(open(token("guest")).await.err(), Some(403));
        let closed = open(expiring_token(SUPERUSER, 5))
            .await
            .unwrap()
            .receive()
            .await;
        assert_eq!(
            closed,
            json!({"closed": 1008, "reason": "the credentials have expired"})
        );
    });
    let stderr = broker.stderr();
    broker.signal("TERM");
    let log = std::io::read_to_string(stderr).unwrap();
    assert!(log.contains("token=...") && !log.contains("eyJ"), "{log}");
}

#[test]
fn limits_close_a_socket_with_their_code() {
    with_broker(
        &[
            "webSocketMaxTextFrameSize=100",
            "webSocketPingDurationSeconds=1",
        ],
        async |broker| {
            let mut socket = Socket::open(&broker.web, PRODUCER).await.unwrap();
            assert!(socket.0.next().await.unwrap().unwrap().is_ping());
            socket.send(" ".repeat(101)).await;
            let close = socket
                .0
                .filter_map(async |it| Some(u16::from(it.ok()?.as_close()?.0)));
            assert_eq!(close.collect::<Vec<_>>().await, [1009]);
        },
    );
    with_broker(&["webSocketSessionIdleTimeoutMillis=100"], async |broker| {
        let mut socket = Socket::open(&broker.web, CONSUMER).await.unwrap();
        assert_eq!(socket.receive().await["closed"], 1001);
    });
}

#[test]
fn a_close_stores_the_acks_and_frees_the_subscription() {
    with_broker(&[], async |broker| {
        let mut producer = Socket::open(&broker.web, PRODUCER).await.unwrap();
        for number in (0..20).map(|it| it.to_string()) {
            let mut consumer = Socket::open(&broker.web, CONSUMER).await.unwrap();
            assert_eq!(producer.publish(&number).await, "ok");
            assert_eq!(consumer.consume().await, number);
            consumer.0.close().await.unwrap();
        }
        assert_eq!(broker.signal("TERM").0, Some(0));
        assert_eq!(producer.receive().await["closed"], 1001);
    });
}

#[test]
fn a_message_that_times_out_frees_its_place() {
    with_broker(&[], async |broker| {
        let query =
            "subscriptionType=Shared&ackTimeoutMillis=100&maxRedeliverCount=1&receiverQueueSize=1";
        let mut silent = Socket::open(&broker.web, &format!("{CONSUMER}?{query}"))
            .await
            .unwrap();
        let mut letters = Socket::open(&broker.web, &CONSUMER.replace("/t/", "/t-s-DLQ/"))
            .await
            .unwrap();
        for text in ["a", "b"] {
            broker.produce("t", &[text]);
            for _ in 0..2 {
                assert_eq!(payload(&silent.receive().await), text);
            }
            assert_eq!(letters.consume().await, text);
        }
    });
}

#[test]
fn a_misspelled_nack_acknowledges_nothing() {
    with_broker(&[], async |broker| {
        let mut socket = Socket::open(&broker.web, &format!("{CONSUMER}?subscriptionType=Shared"))
            .await
            .unwrap();
        broker.produce("t", &["a", "b"]);
        for kind in ["ACK", "negativeAck"] {
            let id = socket.receive().await["messageId"].take();
            socket.send(json!({"type": kind, "messageId": id})).await;
        }
        assert_eq!(socket.receive().await["closed"], 1007);
        assert_eq!(
            broker.consume("t", 1, &["-s", "s", "--type", "shared"]),
            ["b"]
        );
    });
}

#[test]
fn only_an_ack_removes_a_message_of_an_earlier_socket() {
    with_broker(&[], async |broker| {
        let mut earlier = Socket::open(&broker.web, CONSUMER).await.unwrap();
        let mut answers = Vec::new();
        for kind in ["ack", "negativeAcknowledge"] {
            broker.produce("t", &[kind]);
            answers.push(json!({"type": kind, "messageId": earlier.receive().await["messageId"]}));
        }
        earlier.0.close().await.unwrap();
        let paused = format!("{CONSUMER}?pullMode=true");
        let mut later = Socket::open(&broker.web, &paused).await.unwrap();
        for answer in answers {
            later.send(answer).await;
        }
        later.0.close().await.unwrap();
        broker.produce("t", &["last"]);
        assert_eq!(
            broker.consume("t", 1, &["-s", "s"]),
            ["negativeAcknowledge"]
        );
    });
}

#[test]
fn a_producer_that_returns_is_deduplicated_on_a_partitioned_topic() {
    run_with(&["brokerDeduplicationEnabled=true"], async |it| {
        it.partition("t", 4);
        it.topic_admin("PUT", "t/subscription/s", "");
        let path = format!(
            "v2/producer/persistent/{}/t?producerName=p&initialSequenceId=0",
            it.namespace
        );
        for _ in 0..8 {
            let mut producer = Socket::open(&it.web, &path).await.unwrap();
            assert_eq!(producer.publish("m").await, "ok");
            producer.0.close().await.unwrap();
        }
        assert_eq!(it.total_backlog("t"), 1);
    });
}

#[test]
fn new_messages_are_not_batched_with_duplicates() {
    with_broker(&["brokerDeduplicationEnabled=true"], async |broker| {
        let mut consumer = Socket::open(&broker.web, CONSUMER).await.unwrap();
        let query =
            "producerName=p&initialSequenceId=0&batchingEnabled=true&batchingMaxPublishDelay=200";
        for (payloads, new) in [(&["YQ=="][..], "a"), (&["YQ==", "Yg=="], "b")] {
            let mut producer = Socket::open(&broker.web, &format!("{PRODUCER}?{query}"))
                .await
                .unwrap();
            for payload in payloads {
                producer.send(json!({"payload": payload})).await;
            }
            assert_eq!(consumer.consume().await, new);
            producer.0.close().await.unwrap();
        }
    });
}

#[test]
fn sockets_count_as_client_connections_and_leave_the_admin_api_free() {
    with_broker(&["brokerMaxConnections=270"], async |broker| {
        let mut sockets = Vec::new();
        let status = loop {
            match Socket::open(&broker.web, PRODUCER).await {
                Ok(socket) => sockets.push(socket),
                Err(status) => break status,
            }
        };
        assert_eq!((sockets.len(), status), (270, 503));
        drop(sockets);
        eventually(|| broker.metric("pulsar_active_connections") == Some(0.0)).await;
    });
}

#[test]
fn a_producer_does_not_wait_for_the_backlog_quota() {
    run_with(&[], async |it| {
        it.consumer("t")
            .subscribe()
            .await
            .unwrap()
            .close()
            .await
            .unwrap();
        it.publish("t", 0..9, 1).await;
        let quota = r#"{"limitSize": 1, "policy": "producer_request_hold"}"#;
        it.admin(
            "POST",
            &format!("namespaces/{}/backlogQuota", it.namespace),
            quota,
        );
        let path = format!("v2/producer/persistent/{}/t", it.namespace);
        assert_eq!(Socket::open(&it.web, &path).await.err(), Some(503));
    });
}

#[test]
fn a_large_message_is_delivered_and_one_beyond_the_limit_is_kept_for_another_client() {
    run_with(&["webSocketPulsarClientMemoryLimitInMB=8"], async |it| {
        for name in ["compressed", "chunked"] {
            let producer = || match name {
                "compressed" => it.producer(name).compression(Compression::Zstd),
                _ => it.producer(name).max_chunk_bytes(100_000),
            };
            let path = format!(
                "v2/consumer/persistent/{}/{name}/s?cryptoFailureAction=DISCARD",
                it.namespace
            );
            let mut socket = Socket::open(&it.web, &path).await.unwrap();
            publish_padded(producer(), 0..1, |_| 4 << 20).await;
            assert_eq!(socket.consume().await.len(), 4 << 20);
            eventually(|| it.subscription(name)["msgBacklog"] == 0).await;
            let path = format!("/hulse/warnings/persistent/{}/{name}", it.namespace);
            let warnings = || {
                hulse_admin_compare::http::call(&it.web, "GET", &path, "")
                    .unwrap()
                    .body
            };
            assert_eq!(warnings(), "[]");
            publish_padded(producer(), 1..2, |_| 6 << 20).await;
            assert_eq!(socket.receive().await["closed"], 1009);
            assert!(warnings().contains("oversized-message"));
            eventually(|| it.subscription(name)["consumers"] == json!([])).await;
            let message = it.consumer(name).subscribe().await.unwrap().receive().await;
            assert_eq!(message.unwrap().payload().len(), 6 << 20);
        }
    });
}

#[test]
fn sockets_that_are_not_read_take_a_bounded_part_of_a_backlog() {
    run_with(&["webSocketPulsarClientMemoryLimitInMB=24"], async |it| {
        publish_padded(it.producer("t"), 0..40, |_| 1 << 20).await;
        let open = async |name: String| {
            let path = format!(
                "v2/consumer/persistent/{}/t/{name}?subscriptionInitialPosition=Earliest",
                it.namespace
            );
            Socket::open(&it.web, &path).await.unwrap()
        };
        let mut stalled = Vec::new();
        for number in 0..30 {
            stalled.push(open(number.to_string()).await);
        }
        let subscriptions = || {
            Vec::from_iter(
                it.stats("t")["subscriptions"]
                    .as_object()
                    .unwrap()
                    .values()
                    .cloned(),
            )
        };
        // Each holds a message of 1 MiB in Base64.
        eventually(|| {
            subscriptions()
                .iter()
                .filter(|it| it["consumers"] != json!([]))
                .count()
                <= 18
        })
        .await;
        let mut reading = open("s".to_owned()).await;
        for number in 0..40 {
            assert_eq!(reading.consume().await.trim_end(), number.to_string());
        }
        it.wait_for_backlog("t", 0).await;
        let is_held_back = |it: &serde_json::Value| {
            it["msgBacklog"] == 40 && it["msgOutCounter"].as_u64() < Some(15)
        };
        assert_eq!(subscriptions().into_iter().filter(is_held_back).count(), 30);
    });
}

#[test]
fn a_socket_is_not_read_while_its_answers_are_not() {
    with_broker(&[], async |broker| {
        let text = json!({"payload": "", "context": "c".repeat(10_000)}).to_string();
        for message in [Message::text(text), Message::ping(vec![0; 125])] {
            let mut socket = Socket::open(&broker.web, PRODUCER).await.unwrap();
            let tcp = socket.0.get_ref().tcp();
            rustix::net::sockopt::set_socket_send_buffer_size(tcp, 64 * 1024).unwrap();
            let mut accepted = 0;
            while let Ok(sent) = timeout(WRITE_STALL_TIMEOUT, socket.0.feed(message.clone())).await
            {
                sent.unwrap();
                accepted += message.as_payload().len();
                // More than the kernel's buffers hold.
                assert!(accepted < 96 << 20, "the broker applied no backpressure");
            }
        }
    });
}

#[test]
fn a_busy_worker_holds_no_job_that_a_free_one_could_take() {
    run_with(&[], async |it| {
        it.partition("wide", 3);
        for (topic, name, query) in [
            ("plain", "a", "pullMode=true&receiverQueueSize=0"),
            ("plain", "b", "pullMode=true"),
            ("plain", "c", "receiverQueueSize=1"),
            ("wide", "d", "pullMode=true"),
            ("wide", "e", "receiverQueueSize=1"),
        ] {
            let path = format!(
                "v2/consumer/persistent/{}/{topic}/{name}?subscriptionType=Shared",
                it.namespace
            );
            let mut busy = Socket::open(&it.web, &format!("{path}&{query}"))
                .await
                .unwrap();
            busy.send(json!({"type": "permit", "permitMessages": 1}))
                .await;
            publish_padded(it.producer(topic).batching(None), 0..6, |_| 2).await;
            let first = busy.receive().await;
            let mut free = Socket::open(&it.web, &path).await.unwrap();
            for _ in 0..5 {
                let message = free.receive().await;
                assert_ne!(message["payload"], first["payload"]);
                assert!(
                    topic == "wide" || message["redeliveryCount"] == 0,
                    "{query}: {message}"
                );
            }
        }
    });
}
