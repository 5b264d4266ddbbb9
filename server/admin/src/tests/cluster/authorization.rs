//! Two brokers with tokens and permissions.

mod gateway;
mod stream_consumers;
mod transactions;

use super::test_stores::SharedStores;
use super::{NAMESPACE, TOPICS, eventually};
use bytes::BytesMut;
use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
use hulse_admin_compare::http::call_with_headers;
use hulse_broker::{Broker, BrokerSettings, NewCluster, initialize_cluster};
use hulse_model::{Bundles, TopicName};
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_transcript::{command::from_hex, node, parse_command, print_command};
use hulse_util::credentials::Secret;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SEND: &str = "SEND producer_id=1 sequence_id=0 + 0e01624d0a43000000080a0170100018e8076d30";
const WATCH: &str =
    r#"WATCH_TOPIC_LIST namespace="public/default" topics_pattern=".*" watcher_id=1 request_id=3"#;

fn secured() -> BrokerSettings {
    let all = settings();
    let get = |key: &str| {
        let value = all
            .iter()
            .find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        value.unwrap().to_owned()
    };
    let mut settings = BrokerSettings {
        cluster: "c".to_owned(),
        bind_address: "127.0.0.1".to_owned(),
        advertised_address: "127.0.0.1".to_owned(),
        binary_port: 0,
        web_port: 0,
        ..BrokerSettings::default()
    };
    let authentication = &mut settings.authentication;
    authentication.enabled = true;
    authentication.providers = vec![get("authenticationProviders")];
    authentication.token.secret_key = Secret::new(get("tokenSecretKey"));
    authentication.broker_client_plugin = get("brokerClientAuthenticationPlugin");
    authentication.broker_client_parameters =
        Secret::new(get("brokerClientAuthenticationParameters"));
    settings.authorization.is_enabled = true;
    settings.authorization.superuser_roles = [SUPERUSER.to_owned()].into();
    settings
}

/// Each broker owns one of the two bundles of `public/default`. Returns a topic in each.
async fn start() -> ([Broker; 2], [String; 2]) {
    start_with(secured(), None).await
}

async fn start_with(
    settings: BrokerSettings,
    coordinators: Option<u32>,
) -> ([Broker; 2], [String; 2]) {
    start_each([settings.clone(), settings], coordinators).await
}

async fn start_each(
    [first, second]: [BrokerSettings; 2],
    coordinators: Option<u32>,
) -> ([Broker; 2], [String; 2]) {
    let stores = SharedStores::default();
    let cluster = NewCluster {
        name: "c".to_owned(),
        data: json!({}),
        bundles: Some(2),
        coordinators,
        bookkeeper_instance: None,
    };
    initialize_cluster(stores.open().metadata, &cluster)
        .await
        .unwrap();
    let start = async |settings| {
        Broker::start_in_cluster(settings, stores.open(), crate::start)
            .await
            .unwrap()
    };
    let brokers = [start(first).await, start(second).await];
    let members = async || {
        call(&brokers[0], SUPERUSER, "GET", "/admin/v2/brokers/c", "")
            .await
            .1
    };
    eventually(async || members().await[1].is_string()).await;
    let bundles = Bundles::equal(2);
    for (range, broker) in bundles.ranges().zip(&brokers) {
        let path = format!(
            "{NAMESPACE}/{range}/unload?destinationBroker={}",
            broker.web_address()
        );
        change(&brokers[0], "PUT", &path, "").await;
    }
    let topics = [0, 1].map(|index| {
        let bundle_of = |name: &String| bundles.index_of(TopicName::parse(name).unwrap().as_str());
        (0..)
            .map(|number| format!("t{number}"))
            .find(|name| bundle_of(name) == index)
            .unwrap()
    });
    (brokers, topics)
}

async fn call(broker: &Broker, role: &str, method: &str, path: &str, body: &str) -> (u16, Value) {
    let header = format!("Authorization: Bearer {}\r\n", token(role));
    let web = broker.web_address().to_string();
    let [method, path, body] = [method, path, body].map(str::to_owned);
    let send = move || call_with_headers(&web, &method, &path, &header, &body);
    let response = tokio::task::spawn_blocking(send).await.unwrap().unwrap();
    (
        response.status,
        serde_json::from_str(&response.body).unwrap_or_default(),
    )
}

async fn change(broker: &Broker, method: &str, path: &str, body: &str) {
    let (status, reason) = call(broker, SUPERUSER, method, path, body).await;
    assert_eq!(status, 204, "{method} {path}: {reason}");
}

/// Changes permissions on one broker, and waits until the other lets `role` list the topics.
async fn grant(from: &Broker, to: &Broker, role: &str, path: &str, body: &str) {
    change(from, "POST", path, body).await;
    eventually(async || call(to, role, "GET", TOPICS, "").await.0 == 200).await;
}

struct Client(TcpStream, BytesMut);

impl Client {
    async fn connect(broker: &Broker, role: &str) -> Client {
        let socket = TcpStream::connect(broker.binary_address()).await.unwrap();
        let mut client = Client(socket, BytesMut::new());
        let credentials = format!(r#"auth_method_name="token" auth_data="{}""#, token(role));
        let connect = format!(r#"CONNECT client_version="test" protocol_version=21 {credentials}"#);
        client.expect(&connect, "CONNECTED").await;
        client
    }

    async fn send(&mut self, line: &str) {
        let (parts, mut bytes) = (node::parse(line).unwrap(), BytesMut::new());
        let command = parse_command(&parts).unwrap();
        match parts.entry.and_then(from_hex) {
            None => encode_command(&command, &mut bytes),
            Some(entry) => {
                encode_payload_header(&command, entry.len(), &mut bytes);
                bytes.extend_from_slice(&entry);
            }
        }
        self.0.write_all(&bytes).await.unwrap();
    }

    async fn receive(&mut self) -> String {
        loop {
            if let Some(frame) = decode_frame(&mut self.1, 1 << 20).unwrap() {
                return print_command(&frame.command);
            }
            let read = tokio::time::timeout(Duration::from_secs(20), self.0.read_buf(&mut self.1));
            if read.await.unwrap().unwrap() == 0 {
                return "closed".to_owned();
            }
        }
    }

    async fn expect(&mut self, line: &str, response: &str) {
        self.send(line).await;
        let received = self.receive().await;
        assert!(received.contains(response), "{line}: {received}");
    }
}

fn producer(topic: &str) -> String {
    format!(r#"PRODUCER topic="{topic}" producer_id=1 request_id=1"#)
}

fn subscribe(topic: &str) -> String {
    format!(
        r#"SUBSCRIBE topic="{topic}" subscription="s" subType=Shared consumer_id=1 request_id=2"#
    )
}

#[tokio::test]
async fn a_revocation_disconnects_clients_on_every_broker() {
    let (brokers, topics) = start().await;
    let on_namespace = format!("{NAMESPACE}/permissions/app");
    let tenant = "/admin/v2/tenants/public";
    let with_admin = r#"{"adminRoles":["app"],"allowedClusters":["c"]}"#;
    for (path, granted, method, revoked) in [
        (
            on_namespace.as_str(),
            r#"["produce","consume"]"#,
            "DELETE",
            "",
        ),
        (tenant, with_admin, "POST", r#"{"allowedClusters":["c"]}"#),
    ] {
        grant(&brokers[0], &brokers[1], "app", path, granted).await;
        let mut clients = Vec::new();
        for (broker, topic) in brokers.iter().zip(&topics) {
            for (request, closed) in [
                (producer(topic), "CLOSE_PRODUCER"),
                (subscribe(topic), "CLOSE_CONSUMER"),
            ] {
                let mut client = Client::connect(broker, "app").await;
                client.expect(&request, "SUCCESS").await;
                clients.push((client, request, closed));
            }
        }
        let mut watchers = Vec::new();
        for broker in &brokers {
            let mut watcher = Client::connect(broker, "app").await;
            watcher.expect(WATCH, "WATCH_TOPIC_LIST_SUCCESS").await;
            watchers.push(watcher);
        }
        change(&brokers[0], method, path, revoked).await;
        for (mut client, request, closed) in clients {
            assert!(client.receive().await.starts_with(closed), "{request}");
            client.expect(&request, "AuthorizationError").await;
        }
        for mut watcher in watchers {
            // A broker may report a new topic after it has listed it.
            while watcher.receive().await != "closed" {}
        }
    }
    let [first, second] = brokers;
    tokio::join!(first.stop(), second.stop());
}

#[tokio::test]
async fn only_superusers_can_act_as_a_broker() {
    let ([first, second], [source, target]) = start().await;
    let with_admin = r#"{"adminRoles":["app"],"allowedClusters":["c"]}"#;
    grant(
        &first,
        &second,
        "app",
        "/admin/v2/tenants/public",
        with_admin,
    )
    .await;
    let mut at_target = Client::connect(&second, "app").await;
    let marked = producer(&target) + r#" metadata=[{key="hulse.dead-letters" value="true"}]"#;
    at_target.expect(&marked, "AuthorizationError").await;
    assert_eq!(
        call(&second, "app", "POST", "/hulse/forwarded", "{}")
            .await
            .0,
        401
    );

    // The brokers do both on the client's behalf.
    at_target.expect(&subscribe(&target), "SUCCESS").await;
    let policy = format!(
        r#" subscription_properties=[{{key="hulse.dead-letter.max-deliveries" value="1"}} {{key="hulse.dead-letter.topic" value="{target}"}}]"#
    );
    let mut at_source = Client::connect(&first, "app").await;
    at_source
        .expect(&(subscribe(&source) + &policy), "SUCCESS")
        .await;
    at_source.expect(&producer(&source), "SUCCESS").await;
    at_source.expect(SEND, "SEND_RECEIPT").await;
    at_source
        .expect("FLOW consumer_id=1 messagePermits=10", "MESSAGE")
        .await;
    at_source
        .send("REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=1")
        .await;
    at_target
        .expect("FLOW consumer_id=1 messagePermits=10", "MESSAGE")
        .await;
    let clear = format!("{NAMESPACE}/clearBacklog");
    assert_eq!(call(&first, "app", "POST", &clear, "").await.0, 204);
    let (_, stats) = call(
        &second,
        "app",
        "GET",
        &format!("{TOPICS}/{target}/stats"),
        "",
    )
    .await;
    assert_eq!(stats["subscriptions"]["s"]["msgBacklog"], 0);
    drop((at_source, at_target));
    tokio::join!(first.stop(), second.stop());
}

/// The owner sees only the forwarding broker's role, so the first broker's check is the only one.
#[tokio::test]
async fn a_broker_forwards_messages_only_for_permitted_roles() {
    let ([first, second], [_, remote]) = start().await;
    change(&second, "PUT", &format!("{TOPICS}/{remote}"), "").await;
    for (role, action) in [("writer", "produce"), ("reader", "consume")] {
        let path = format!("{NAMESPACE}/permissions/{role}");
        change(&first, "POST", &path, &format!("[\"{action}\"]")).await;
    }
    let topic = format!("persistent/public/default/{remote}");
    let [publish, peek] = ["publish", "peek"].map(|route| format!("/hulse/{route}/{topic}"));
    for (role, statuses) in [("writer", (200, 401)), ("reader", (401, 200))] {
        let published = call(&first, role, "POST", &publish, r#"{"payload":""}"#).await;
        let peeked = call(&first, role, "GET", &peek, "").await;
        assert_eq!((published.0, peeked.0), statuses, "{role}");
    }
    tokio::join!(first.stop(), second.stop());
}
