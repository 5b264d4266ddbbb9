//! The edge link between a standalone broker and a service.

use crate::process::regions::{
    RETAIN, Relay, TOPICS, admin, block_on, get, publish, publish_singly, receive_texts, stats,
    texts, wait_for, wait_for_reason,
};
use crate::support::{Broker, failure, hulse, run, standalone, text};
use hulse_admin_compare::http::call_with_headers;
use hulse_client::schema::Utf8;
use hulse_client::{Batching, Client};
use hulse_util::tls::test_certificates::TestCa;
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::TempDir;

const DEDUPLICATE: &str = "brokerDeduplicationEnabled=true";

/// The edge link's remote in a URL.
const REMOTE: &str = "%40edge";

fn cloud(folder: &TempDir, sets: &[&str]) -> Broker {
    Broker::start(&folder.path().join("cloud"), &[&RETAIN[..], sets].concat())
}

fn edge(folder: &TempDir, url: &str, sets: &[&str]) -> Broker {
    let url = format!("hulse.edge.serviceUrl={url}");
    let sets = [&[url.as_str(), "hulse.edge.name=shop"][..], sets].concat();
    Broker::start(&folder.path().join("edge"), &sets)
}

fn link(broker: &Broker, topic: &str) -> Value {
    stats(broker, topic)["replication"]["@edge"].take()
}

#[test]
fn forwarding_resumes_in_order_and_without_duplicates_after_kills_and_lost_receipts() {
    let folder = tempfile::tempdir().unwrap();
    let (service, relay) = (cloud(&folder, &[DEDUPLICATE]), Relay::start());
    let start = || edge(&folder, &relay.url, &["hulse.edge.forwardTopics=sales-*"]);
    let (broker, sent) = (start(), texts("m", 0..120));
    publish(&broker, "sales-1", &sent[..40], |producer| {
        producer.batching(Some(
            Batching::new()
                .max_messages(8)
                .max_delay(Duration::from_secs(3600)),
        ))
    });
    publish_singly(&broker, "private", &sent[..1]);
    assert_eq!(link(&broker, "sales-1")["replicationBacklog"], 5);
    assert_eq!(stats(&broker, "private")["replication"], json!({}));
    broker.kill();

    // A start without the link keeps its backlog.
    let broker = Broker::start(&folder.path().join("edge"), &[]);
    wait_for_reason(&broker, "sales-1", REMOTE, "replicator-stopped");
    broker.kill();

    relay.connect(Some(&service));
    let broker = start();
    wait_for(|| link(&broker, "sales-1")["msgOutCount"].take(), 40);
    relay.mute();
    publish_singly(&broker, "sales-1", &sent[40..80]);
    wait_for(|| stats(&service, "sales-1")["msgInCounter"].take(), 80);
    broker.kill();
    service.kill();

    let service = cloud(&folder, &[DEDUPLICATE]);
    relay.connect(Some(&service));
    let broker = start();
    publish_singly(&broker, "sales-1", &sent[80..]);
    assert_eq!(receive_texts(&service, "sales-1", 120), sent);
    let topics = get(&service, "/admin/v2/persistent/public/default");
    assert_eq!(topics, json!(["persistent://public/default/sales-1"]));

    // The positions of a new data directory repeat those of the old one.
    broker.kill();
    std::fs::remove_dir_all(folder.path().join("edge")).unwrap();
    let broker = start();
    publish_singly(&broker, "sales-1", &texts("new", 0..1));
    assert_eq!(receive_texts(&service, "sales-1", 121)[120], "new0");
}

/// The C++ and Python clients discard a message with a repeated chunk.
#[test]
fn a_kill_in_the_middle_of_a_chunked_message_repeats_no_chunk() {
    let folder = tempfile::tempdir().unwrap();
    let (service, relay) = (cloud(&folder, &[DEDUPLICATE]), Relay::start());
    relay.connect(Some(&service));
    let start = || edge(&folder, &relay.url, &["hulse.edge.forwardTopics=t"]);
    // One chunk fills the window of a link that was idle, so the next waits for its receipt.
    let (broker, sent) = (start(), ["a".repeat(250_000), "b".repeat(250_000)]);
    let publish = |texts| {
        publish(&broker, "t", texts, |it| {
            it.batching(None).max_chunk_bytes(100_000)
        })
    };
    let stored = || {
        get(
            &service,
            "/admin/v2/persistent/public/default/t/internalStats",
        )["numberOfEntries"]
            .take()
    };
    publish(&sent[..1]);
    wait_for(|| link(&broker, "t")["replicationBacklog"].take(), 0);

    relay.mute();
    publish(&sent[1..]);
    wait_for(stored, 4);
    broker.kill();

    relay.connect(Some(&service));
    let broker = start();
    wait_for(|| link(&broker, "t")["replicationBacklog"].take(), 0);
    assert_eq!(stored(), 6);
    assert_eq!(receive_texts(&service, "t", 2), sent);
}

#[test]
fn a_message_that_takes_several_keep_alive_intervals_is_pulled_and_consumed() {
    let folder = tempfile::tempdir().unwrap();
    let service = cloud(&folder, &["keepAliveIntervalSeconds=2"]);
    let large = ["x".repeat(700_000)];
    publish_singly(&service, "prices", &large);
    let relay = Relay::start();
    relay.connect(Some(&service));
    relay.slow_down();
    let sets = ["hulse.edge.pullTopics=prices", RETAIN[0], RETAIN[1]];
    let broker = edge(&folder, &relay.url, &sets);
    // Its ack needs the connection to have lasted.
    let arguments = ["consume", "prices", "-s", "cli", "-p", "earliest"];
    text(run(hulse(&arguments).args(["-n", "1", "--url", &relay.url])));
    assert_eq!(receive_texts(&broker, "prices", 1), large);
    for subscription in ["shop", "cli"] {
        let backlog =
            || stats(&service, "prices")["subscriptions"][subscription]["msgBacklog"].take();
        wait_for(backlog, 0);
    }
    assert_eq!(stats(&service, "prices")["msgOutCounter"], 2);
}

#[test]
fn pulling_resumes_and_a_topic_in_both_directions_does_not_loop() {
    let folder = tempfile::tempdir().unwrap();
    let (service, relay) = (cloud(&folder, &[]), Relay::start());
    admin(&service, "PUT", "namespaces/public/shops", ());
    admin(
        &service,
        "PUT",
        "persistent/public/shops/prices-eu/partitions",
        2,
    );
    let (prices, chat) = (texts("p", 0..60), "public/shops/chat");
    publish_singly(
        &service,
        "public/shops/prices-eu-partition-1",
        &prices[..30],
    );
    publish_singly(&service, "public/shops/other", &prices[..1]);
    relay.connect(Some(&service));
    let sets = [
        "hulse.edge.pullTopics=prices-*,chat",
        "hulse.edge.forwardTopics=chat",
        "hulse.edge.remoteNamespace=public/shops",
        "hulse.shards=3",
        DEDUPLICATE,
        RETAIN[0],
        RETAIN[1],
    ];
    let broker = edge(&folder, &relay.url, &sets);
    assert_eq!(receive_texts(&broker, "prices-eu", 30), prices[..30]);
    broker.kill();
    // An operator's reset asks for the messages again, although the edge deduplicates.
    let cursor =
        "/admin/v2/persistent/public/shops/prices-eu-partition-1/subscription/shop/resetcursor/0";
    let reset = || {
        hulse_admin_compare::http::call(&service.web, "POST", cursor, "")
            .unwrap()
            .status
    };
    wait_for(reset, 204);
    publish_singly(
        &service,
        "public/shops/prices-eu-partition-1",
        &prices[30..],
    );
    let broker = edge(&folder, &relay.url, &sets);
    let repeated = [&prices[..30], &prices].concat();
    assert_eq!(receive_texts(&broker, "prices-eu", 90), repeated);

    for (round, (from, to)) in [(&broker, &service), (&service, &broker)]
        .repeat(2)
        .into_iter()
        .enumerate()
    {
        let name = |broker: &Broker| {
            if broker.pid() == service.pid() {
                chat
            } else {
                "chat"
            }
        };
        let said = texts("c", 0..round as u32 + 1);
        publish_singly(from, name(from), &said[round..]);
        assert_eq!(receive_texts(to, name(to), round + 1), said);
    }
    let topics = get(&broker, "/admin/v2/persistent/public/default");
    assert_eq!(topics.as_array().unwrap().len(), 2, "{topics}");
}

#[test]
fn schemas_travel_both_ways_with_only_produce_and_consume_rights_over_tls() {
    const KEY: &str = "data:,a-key-of-at-least-thirty-two-bytes";
    let folder = tempfile::tempdir().unwrap();
    let ca = TestCa::new(&folder.path().join("ca"));
    let server = ca.server_settings();
    let service = cloud(
        &folder,
        &[
            "authenticationEnabled=true",
            "authorizationEnabled=true",
            "superUserRoles=admin",
            "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken",
            &format!("tokenSecretKey={KEY}"),
            "brokerServicePortTls=0",
            &format!("tlsCertificateFilePath={}", server.certificate.display()),
            &format!("tlsKeyFilePath={}", server.key.display()),
        ],
    );
    let token = |role| {
        text(run(&mut hulse(&[
            "tokens", "create", "-sk", KEY, "-s", role,
        ])))
        .trim()
        .to_owned()
    };
    let bearer = format!("Authorization: Bearer {}\r\n", token("admin"));
    let as_admin = |method, path: &str, body| {
        let path = format!("/admin/v2/{path}");
        call_with_headers(&service.web, method, &path, &bearer, body)
            .unwrap()
            .body
    };
    as_admin(
        "POST",
        "namespaces/public/default/permissions/shop",
        r#"["produce","consume"]"#,
    );
    as_admin("PUT", &format!("{TOPICS}/up/partitions"), "3");
    let url = service
        .urls
        .iter()
        .find(|it| it.starts_with("pulsar+ssl"))
        .unwrap();
    let broker = edge(
        &folder,
        url,
        &[
            "hulse.edge.forwardTopics=up",
            "hulse.edge.pullTopics=down",
            "hulse.edge.authPlugin=token",
            &format!("hulse.edge.authParams={}", token("shop")),
            &format!(
                "hulse.edge.tlsTrustCertsFilePath={}",
                ca.certificate_path().display()
            ),
        ],
    );
    block_on(async {
        let remote = Client::builder(&service.url)
            .credentials(hulse_client::Credentials::token(token("admin")));
        let clients = [
            (Client::connect(&broker.url).await, "up"),
            (remote.connect().await, "down"),
        ];
        for (client, topic) in clients {
            let client = client.unwrap();
            let producer = client.producer(topic).schema(Utf8).create().await.unwrap();
            producer.send("text").await.unwrap();
        }
    });
    wait_for(|| link(&broker, "up")["msgOutCount"].take(), 1);
    assert!(as_admin("GET", "schemas/public/default/up/schema", "").contains("STRING"));
    wait_for(|| stats(&broker, "down")["msgInCounter"].take(), 1);
    assert_eq!(
        get(&broker, "/admin/v2/schemas/public/default/down/schema")["type"],
        "STRING"
    );
    assert!(
        !get(&broker, "/admin/v2/brokers/configuration/runtime")
            .to_string()
            .contains(&token("shop"))
    );
}

#[test]
fn an_evicting_backlog_quota_drops_the_oldest_messages_while_offline() {
    let folder = tempfile::tempdir().unwrap();
    let (service, relay) = (cloud(&folder, &[]), Relay::start());
    let broker = edge(
        &folder,
        &relay.url,
        &[
            "hulse.edge.forwardTopics=t",
            "backlogQuotaDefaultLimitBytes=20000",
            "backlogQuotaDefaultRetentionPolicy=consumer_backlog_eviction",
            "backlogQuotaCheckIntervalInSeconds=1",
        ],
    );
    let sent = texts(&"x".repeat(1000), 0..100);
    publish_singly(&broker, "t", &sent);
    wait_for(
        || stats(&broker, "t")["backlogSize"].as_u64().unwrap() < 20_000,
        true,
    );
    let kept = link(&broker, "t")["replicationBacklog"].as_u64().unwrap() as usize;
    relay.connect(Some(&service));
    assert!(kept > 0 && receive_texts(&service, "t", kept) == sent[100 - kept..]);
}

#[test]
fn an_incomplete_edge_link_prevents_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let (url, name) = (
        "hulse.edge.serviceUrl=pulsar://127.0.0.1:1",
        "hulse.edge.name=shop",
    );
    let topics = "hulse.edge.forwardTopics=t";
    for (sets, expected) in [
        (vec![name, topics], "needs hulse.edge.serviceUrl"),
        (vec![url, topics], "needs hulse.edge.name"),
        (vec![url, name], "needs hulse.edge.forwardTopics or"),
        (
            vec!["hulse.edge.serviceUrl=http://a", name, topics],
            "of the form pulsar://",
        ),
        (
            vec![url, name, "hulse.edge.pullTopics=*/*/t"],
            "hulse.edge.pullTopics",
        ),
        (
            vec![url, name, topics, "hulse.edge.authPlugin=other"],
            "cannot set up the edge link",
        ),
    ] {
        let (_, error) = failure(run(&mut standalone(folder.path(), &sets)));
        assert!(error.contains(expected), "{error}");
    }
}
