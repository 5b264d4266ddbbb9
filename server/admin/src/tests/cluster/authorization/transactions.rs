//! Transactions whose coordinator and topic are on different brokers.

use super::{Client, call, change, producer, secured, start_with};
use crate::tests::cluster::{NAMESPACE, TOPICS, eventually};
use hulse_admin_compare::authorization::{SUPERUSER, token};
use hulse_admin_compare::http::call_with_headers;
use hulse_broker::Broker;
use hulse_model::{Bundles, TopicName};
use serde_json::{Value, json};

const V3: &str = "/admin/v3/transactions";
const SYSTEM: &str = "/admin/v2/persistent/pulsar/system";
const COORDINATOR: &str = "pulsar/system/transaction_coordinator_assign-partition-0";
const CONNECT: &str = "TC_CLIENT_CONNECT_REQUEST request_id=1 tc_id=0";
const BEGIN: &str = "NEW_TXN request_id=1 tc_id=0 txn_ttl_millis=600000";

/// Coordinator 0 is on the first broker, and the topic on the second. `app` may use both, `other`
/// only the coordinator, and `reader` only the topic.
async fn start() -> ([Broker; 2], String) {
    let mut settings = secured();
    settings.topics.transactions.is_enabled = true;
    settings.allows_forced_namespace_deletion = true;
    settings.allows_forced_tenant_deletion = true;
    let (brokers, [_, topic]) = start_with(settings, Some(2)).await;
    move_to(&brokers[0], COORDINATOR, 16).await;
    change(
        &brokers[1],
        "PUT",
        &format!("{TOPICS}/{topic}/subscription/s"),
        "",
    )
    .await;
    let system = "/admin/v2/namespaces/pulsar/system";
    for (namespace, role) in [
        (system, "app"),
        (system, "other"),
        (NAMESPACE, "app"),
        (NAMESPACE, "reader"),
    ] {
        let path = format!("{namespace}/permissions/{role}");
        change(&brokers[0], "POST", &path, r#"["produce","consume"]"#).await;
        let topics = format!("{namespace}/topics");
        eventually(async || call(&brokers[1], role, "GET", &topics, "").await.0 == 200).await;
    }
    (brokers, topic)
}

async fn move_to(broker: &Broker, topic: &str, bundles: u32) {
    let bundle = Bundles::equal(bundles).bundle_of(&TopicName::parse(topic).unwrap());
    let web = broker.web_address();
    let path = format!("/admin/v2/namespaces/{bundle}/unload?destinationBroker={web}");
    let headers = format!("Authorization: Bearer {}\r\n", token(SUPERUSER));
    let mut url = Some(format!("http://{web}{path}"));
    while let Some(next) = url {
        let reply = crate::tests::cluster::send("PUT", &next, &headers, "").await;
        assert!(matches!(reply.status, 204 | 307), "{reply:?}");
        url = reply.location;
    }
}

async fn get(broker: &Broker, path: &str) -> Value {
    let (status, body) = call(broker, SUPERUSER, "GET", path, "").await;
    assert_eq!(status, 200, "{path}: {body}");
    body
}

fn field(text: &str, name: &str) -> u64 {
    let rest = text.split_once(&format!("{name}=")).expect(text).1;
    rest.split([' ', '}']).next().unwrap().parse().unwrap()
}

fn with_id(command: &str, id: u64) -> String {
    format!("{command} request_id=9 txnid_most_bits=0 txnid_least_bits={id}")
}

fn add_topic(topic: &str, id: u64) -> String {
    with_id(
        &format!(r#"ADD_PARTITION_TO_TXN partitions=["{topic}"]"#),
        id,
    )
}

fn add_subscription(topic: &str, id: u64) -> String {
    with_id(
        &format!(r#"ADD_SUBSCRIPTION_TO_TXN subscription=[{{topic="{topic}" subscription="s"}}]"#),
        id,
    )
}

fn commit(id: u64) -> String {
    with_id("END_TXN txn_action=COMMIT", id)
}

impl Client {
    async fn succeed(&mut self, line: &str) -> String {
        self.send(line).await;
        let response = self.receive().await;
        assert!(
            !response.contains("error=") && response != "closed",
            "{line}: {response}"
        );
        response
    }

    async fn begin(&mut self, topic: &str) -> u64 {
        let id = field(&self.succeed(BEGIN).await, "txnid_least_bits");
        self.succeed(&add_topic(topic, id)).await;
        id
    }

    /// Returns the entry's ledger.
    async fn send_in(&mut self, id: u64) -> u64 {
        let fields = format!(" txnid_most_bits=0 txnid_least_bits={id} +");
        field(
            &self.succeed(&super::SEND.replace(" +", &fields)).await,
            "ledgerId",
        )
    }

    async fn subscribe(broker: &Broker, topic: &str) -> Client {
        let mut client = Client::connect(broker, "app").await;
        let fields = r#"subscription="s" subType=Exclusive consumer_id=1 request_id=2"#;
        client
            .succeed(&format!(r#"SUBSCRIBE topic="{topic}" {fields}"#))
            .await;
        client.send("FLOW consumer_id=1 messagePermits=9").await;
        client
    }
}

/// The connections of `app` to the coordinator and, with a producer, to the topic.
async fn connect([first, second]: &[Broker; 2], topic: &str) -> (Client, Client) {
    let mut sender = Client::connect(second, "app").await;
    sender.succeed(&producer(topic)).await;
    (Client::connect(first, "app").await, sender)
}

async fn all_finish(broker: &Broker) {
    eventually(async || get(broker, &format!("{V3}/slowTransactions/0")).await == json!({})).await;
}

#[tokio::test]
async fn a_transaction_commits_after_its_coordinator_and_topic_trade_brokers() {
    let (brokers, topic) = start().await;
    let (mut app, mut sender) = connect(&brokers, &topic).await;
    let (aborted, committed) = (app.begin(&topic).await, app.begin(&topic).await);
    sender.send_in(aborted).await;
    sender.send_in(committed).await;
    // A topic that does not exist must not keep the commit unfinished.
    app.succeed(&add_topic("missing", committed)).await;
    move_to(&brokers[1], COORDINATOR, 16).await;
    move_to(&brokers[0], &topic, 2).await;
    app.expect(&commit(committed), "TransactionCoordinatorNotFound")
        .await;

    let mut consumer = Client::subscribe(&brokers[0], &topic).await;
    let stats = get(&brokers[0], &format!("{TOPICS}/{topic}/stats")).await;
    assert_eq!(stats["ongoingTxnCount"], 2);
    assert_eq!(stats["oldestTransaction"]["owner"], "app");
    let mut admin = Client::connect(&brokers[1], SUPERUSER).await;
    admin.succeed(&add_topic("public/gone/t", committed)).await;
    admin.succeed(&commit(committed)).await;
    change(
        &brokers[0],
        "POST",
        &format!("{V3}/abortTransaction/0/{aborted}"),
        "",
    )
    .await;
    assert_eq!(field(&consumer.receive().await, "entryId"), 1);
    all_finish(&brokers[0]).await;
    let stats = get(&brokers[0], &format!("{TOPICS}/{topic}/stats")).await;
    let counts = ["ongoing", "committed", "aborted"].map(|it| &stats[format!("{it}TxnCount")]);
    assert_eq!(json!(counts), json!([0, 1, 1]));
}

#[tokio::test]
async fn commands_and_aborts_need_their_permissions() {
    let (brokers, topic) = start().await;
    let (mut app, _sender) = connect(&brokers, &topic).await;
    let id = app.begin(&topic).await;
    let mut reader = Client::connect(&brokers[0], "reader").await;
    let mut other = Client::connect(&brokers[0], "other").await;
    let own = field(&other.succeed(BEGIN).await, "txnid_least_bits");
    for command in [
        CONNECT,
        BEGIN,
        &commit(id),
        &add_topic(&topic, id),
        &add_subscription(&topic, id),
    ] {
        reader.expect(command, "AuthorizationError").await;
    }
    for command in [add_topic(&topic, own), add_subscription(&topic, own)] {
        other.expect(&command, "AuthorizationError").await;
    }
    other.expect(&commit(id), "TransactionNotFound").await;
    let abort = format!("abortTransaction/0/{id}");
    let buffer = format!("transactionBufferStats/public/default/{topic}");
    let status = async |role, method, path: &str| {
        call(&brokers[1], role, method, &format!("{V3}/{path}"), "")
            .await
            .0
    };
    assert_eq!(status("app", "POST", &abort).await, 401);
    assert_eq!(status("app", "GET", "slowTransactions/0").await, 401);
    assert_eq!(status("other", "GET", &buffer).await, 401);
    assert_eq!(status("reader", "GET", &buffer).await, 200);
    app.succeed(&commit(id)).await;
    assert_eq!(status(SUPERUSER, "POST", &abort).await, 409);
    for path in [
        "abortTransaction/0/1",
        "abortTransaction/2/1",
        "abortTransaction/-1/x",
    ] {
        assert_eq!(status(SUPERUSER, "POST", path).await, 404);
    }
}

#[tokio::test]
async fn routes_and_metrics_describe_a_transaction() {
    let (brokers, topic) = start().await;
    let (mut app, mut sender) = connect(&brokers, &topic).await;
    sender.succeed(super::SEND).await;
    let mut consumer = Client::subscribe(&brokers[1], &topic).await;
    consumer.receive().await;
    let id = app.begin(&topic).await;
    let ledger = sender.send_in(id).await;
    app.succeed(&add_subscription(&topic, id)).await;
    let ack = format!(
        "ACK consumer_id=1 ack_type=Cumulative message_id=[{{ledgerId={ledger} entryId=0}}]"
    );
    consumer.succeed(&with_id(&ack, id)).await;

    let fill = |text: &str| {
        text.replace("$T", &format!("public/default/{topic}"))
            .replace("$N", &topic)
            .replace("$I", &id.to_string())
            .replace("$L", &ledger.to_string())
    };
    let check = async |rows: &[(&str, &str, &str)]| {
        for (path, pointer, expected) in rows {
            let body = get(&brokers[1], &format!("{V3}/{}", fill(path))).await;
            let expected: Value = serde_json::from_str(&fill(expected)).unwrap();
            assert_eq!(
                body.pointer(&fill(pointer)),
                Some(&expected),
                "{path}: {body}"
            );
        }
    };
    let url = format!(r#""pulsar://{}""#, brokers[0].binary_address());
    #[rustfmt::skip]
    let while_open = [
        ("coordinators", "/0/brokerServiceUrl", url.as_str()),
        ("coordinatorStats", "/0/ongoingTxnSize", "1"),
        ("coordinatorStats", "/1/ongoingTxnSize", "0"),
        ("coordinatorStats?coordinatorId=0", "/leastSigBits", "$I"),
        ("coordinatorInternalStats/0", "/transactionLogStats/managedLedgerInternalStats/numberOfEntries", "0"),
        ("transactionMetadata/0/$I", "/owner", r#""app""#),
        ("transactionMetadata/0/$I", "/timeoutAt", "600000"),
        ("transactionMetadata/0/$I", "/producedPartitions", r#"{"$N": {"startPosition": "$L:1", "aborted": false}}"#),
        ("transactionMetadata/0/$I", "/ackedPartitions", r#"{"$N": {"s": {"cumulativeAckPosition": "$L:0"}}}"#),
        ("slowTransactions/0", "/(0,$I)/status", r#""OPEN""#),
        ("slowTransactions/0?coordinatorId=1", "", "{}"),
        ("slowTransactions/600000", "", "{}"),
        ("transactionBufferStats/$T", "/maxReadPosition", r#""$L:0""#),
        ("transactionBufferInternalStats/$T", "/snapshotType", r#""Single""#),
        ("transactionInBufferStats/$T/0/$I", "/startPosition", r#""$L:1""#),
        ("pendingAckStats/$T/s", "/ongoingTxnSize", "1"),
        ("pendingAckInternalStats/$T/s", "/pendingAckLogStats/managedLedgerInternalStats/numberOfEntries", "2"),
        ("transactionInPendingAckStats/$T/s/0/$I", "/cumulativeAckPosition", r#""$L:0""#),
        ("transactionInPendingAckStats/$T/s/0/1", "", "{}"),
        ("positionStatsInPendingAck/$T/s/$L/0?batchIndex=0", "/state", r#""PendingAck""#),
        ("positionStatsInPendingAck/$T/s/$L/1", "/state", r#""NotInPendingAck""#),
    ];
    check(&while_open).await;
    change(
        &brokers[1],
        "POST",
        &format!("{V3}/abortTransaction/0/{id}"),
        "",
    )
    .await;
    all_finish(&brokers[1]).await;
    #[rustfmt::skip]
    let after_abort = [
        ("coordinatorStats?coordinatorId=0", "/lowWaterMark", "$I"),
        ("transactionBufferStats/$T", "/maxReadPosition", r#""$L:1""#),
        ("transactionInBufferStats/$T/0/$I", "", r#"{"aborted": true}"#),
        ("pendingAckStats/$T/s", "/ongoingTxnSize", "0"),
    ];
    check(&after_abort).await;
    for path in ["transactionMetadata/0/$I", "pendingAckStats/$T/missing"] {
        let path = format!("{V3}/{}", fill(path));
        assert_eq!(call(&brokers[1], SUPERUSER, "GET", &path, "").await.0, 404);
    }
    for (broker, name, sum) in [
        (0, "execution_latency_le_", 1),
        (0, "execution_latency_le_", 0),
        (0, r#"aborted_total{cluster="c",coordinator_id="0"}"#, 1),
        (0, "created_total", 1),
        (1, "tb_aborted_total", 1),
    ] {
        let (web, prefix) = (
            brokers[broker].web_address().to_string(),
            format!("pulsar_txn_{name}"),
        );
        let scrape = move || {
            call_with_headers(&web, "GET", "/metrics", "", "")
                .unwrap()
                .body
        };
        let text = tokio::task::spawn_blocking(scrape).await.unwrap();
        let values = text.lines().filter_map(|line| {
            line.strip_prefix(&prefix)?
                .rsplit(' ')
                .next()?
                .parse::<u64>()
                .ok()
        });
        assert_eq!(values.sum::<u64>(), sum, "{name}");
    }
}

#[tokio::test]
async fn coordinators_are_hidden_and_only_grow() {
    let ([broker, _other], _) = start().await;
    let topic = format!("{SYSTEM}/transaction_coordinator_assign");
    let (partitions, replicas) = (
        format!("{topic}/partitions"),
        format!("{V3}/transactionCoordinator/replicas"),
    );
    let kept = format!("{SYSTEM}/kept/partitions");
    for (method, path, body, status) in [
        ("PUT", kept.as_str(), "1", 204),
        ("DELETE", &format!("{partitions}?force=true"), "", 412),
        (
            "DELETE",
            &format!("{topic}-partition-0?force=true"),
            "",
            412,
        ),
        (
            "DELETE",
            "/admin/v2/namespaces/pulsar/system?force=true",
            "",
            412,
        ),
        ("DELETE", "/admin/v2/tenants/pulsar?force=true", "", 412),
        ("DELETE", &kept, "", 204),
        ("PUT", &partitions, "5", 400),
        ("POST", &replicas, "2", 406),
        ("POST", &replicas, "1025", 422),
        ("POST", &partitions, "1025", 422),
        ("POST", &partitions, "1", 422),
        ("POST", &replicas, "3", 204),
    ] {
        let (found, reason) = call(&broker, SUPERUSER, method, path, body).await;
        assert_eq!(found, status, "{method} {path}: {reason}");
    }
    assert_eq!(
        get(&broker, &format!("{V3}/coordinators")).await[2]["id"],
        2
    );
    for (path, count) in [
        ("/admin/v2/namespaces/pulsar/system/topics", 0),
        (&format!("{SYSTEM}?includeSystemTopic=true"), 0),
        (&format!("{SYSTEM}/partitioned"), 0),
        (&format!("{SYSTEM}/partitioned?includeSystemTopic=true"), 1),
    ] {
        assert_eq!(
            get(&broker, path).await.as_array().unwrap().len(),
            count,
            "{path}"
        );
    }
}
