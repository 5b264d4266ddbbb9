//! Transactions across restarts, under authorization, and on the ways out of a broker.

use crate::process::entry_metadata::{self, indexes};
use crate::process::regions::{
    RETAIN, TOPICS, admin, block_on, get, publish, receive_texts, record, stats, texts, wait_for,
};
use crate::process::replicators::{region, replicate};
use crate::support::{Broker, hulse, run, text};
use hulse_admin_compare::http::call_with_headers;
use hulse_client::{
    Batching, Client, Consumer, Credentials, ErrorKind, InitialPosition, Result, Transaction,
    TransactionId,
};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

const ENABLED: &str = "transactionCoordinatorEnabled=true";
const HOUR: Duration = Duration::from_secs(3600);

fn start(data: &Path, sets: &[&str]) -> Broker {
    Broker::start(data, &[&[ENABLED][..], &RETAIN, sets].concat())
}

fn with_client<T>(broker: &Broker, action: impl AsyncFnOnce(&Client) -> Result<T>) -> T {
    block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let result = action(&client).await.unwrap();
        client.close().await;
        result
    })
}

async fn send(client: &Client, transaction: &Transaction, text: &'static str) -> Result<()> {
    let producer = client.producer("t").create().await?;
    producer
        .message(text)
        .transaction(transaction)
        .send()
        .await
        .map(drop)
}

async fn subscribe(client: &Client, topic: &str) -> Result<Consumer> {
    let consumer = client.consumer("s").topic(topic);
    consumer
        .initial_position(InitialPosition::Earliest)
        .subscribe()
        .await
}

/// Acknowledges the first message of the topic `in`.
async fn ack(client: &Client, transaction: &Transaction) -> Result<()> {
    let consumer = subscribe(client, "in").await?;
    let result = consumer
        .ack_in(&consumer.receive().await?, transaction)
        .await;
    consumer.close().await.and(result)
}

/// Leaves two transactions open on `t`, of which [`finish`] aborts the first.
fn begin(broker: &Broker) -> [TransactionId; 2] {
    let ids = ["aborted", "first", "aborted later", "second"].map(|text| {
        with_client(broker, async |client| {
            let transaction = client.transaction(HOUR).await?;
            send(client, &transaction, text).await?;
            Ok(transaction.id())
        })
    });
    broker.produce("t", &["plain"]);
    finish(broker, [ids[0], ids[1]]);
    [ids[2], ids[3]]
}

fn finish(broker: &Broker, [aborted, committed]: [TransactionId; 2]) {
    with_client(broker, async |client| {
        client.resume_transaction(committed).commit().await?;
        client.resume_transaction(aborted).abort().await
    });
}

const COMMITTED: [&str; 3] = ["first", "second", "plain"];

#[test]
fn open_transactions_survive_a_kill_and_another_client_ends_them() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path(), &["hulse.shards=2"]);
    broker.produce("in", &["returned", "taken", "free"]);
    let ids = begin(&broker);
    for id in ids {
        with_client(&broker, async |client| {
            ack(client, &client.resume_transaction(id)).await
        });
    }
    broker.kill();
    let mut broker = start(data.path(), &["hulse.shards=3"]);
    assert_eq!(receive_texts(&broker, "in", 1), ["free"]);
    for _ in 0..2 {
        finish(&broker, ids);
        broker.kill();
        broker = start(data.path(), &[]);
        assert_eq!(receive_texts(&broker, "t", 3), COMMITTED);
        wait_for(|| receive_texts(&broker, "in", 1), ["returned"]);
        wait_for(
            || stats(&broker, "in")["subscriptions"]["s"]["msgBacklog"].take(),
            2,
        );
    }
}

#[test]
fn a_plain_ack_completes_a_partly_committed_batch_without_batch_index_acks() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(
        data.path(),
        &["acknowledgmentAtBatchIndexLevelEnabled=false"],
    );
    let batching = Some(Batching::new().max_delay(HOUR));
    publish(&broker, "in", &texts("m", 0..2), |it| it.batching(batching));
    with_client(&broker, async |client| {
        let transaction = client.transaction(HOUR).await?;
        ack(client, &transaction).await?;
        transaction.commit().await
    });
    assert_eq!(broker.consume("in", 1, &["-s", "s"]), ["m1"]);
    assert_eq!(stats(&broker, "in")["subscriptions"]["s"]["msgBacklog"], 0);
}

#[test]
fn a_broker_without_transactions_says_so() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path(), &[]);
    let error = with_client(&broker, async |it| {
        Ok(it.transaction(HOUR).await.unwrap_err())
    });
    assert_eq!(error.kind(), ErrorKind::NotAllowed, "{error}");
}

#[test]
fn only_its_owner_and_a_superuser_can_use_a_transaction() {
    const KEY: &str = "data:,a-key-of-at-least-thirty-two-bytes";
    let data = tempfile::tempdir().unwrap();
    let sets = [
        "authenticationEnabled=true",
        "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken",
        &format!("tokenSecretKey={KEY}"),
        "authorizationEnabled=true",
        "superUserRoles=root",
    ];
    let broker = start(data.path(), &sets);
    let token = |role: &str| {
        text(run(&mut hulse(&[
            "tokens", "create", "-sk", KEY, "-s", role,
        ])))
    };
    let bearer = format!("Authorization: Bearer {}\r\n", token("root").trim());
    for (namespace, roles) in [
        ("public/default", ["ann", "bob", "no-system"]),
        ("pulsar/system", ["ann", "bob", "no-topics"]),
    ] {
        for role in roles {
            let path = format!("/admin/v2/namespaces/{namespace}/permissions/{role}");
            let response = call_with_headers(
                &broker.web,
                "POST",
                &path,
                &bearer,
                r#"["produce","consume"]"#,
            );
            assert_eq!(response.unwrap().status, 204);
        }
    }
    let connect = async |role: &str| {
        let credentials = Credentials::token(token(role).trim());
        Client::builder(&broker.url)
            .credentials(credentials)
            .connect()
            .await
            .unwrap()
    };
    let kind = |result: Result<()>| result.unwrap_err().kind();
    block_on(async {
        let (ann, bob, root) = (
            connect("ann").await,
            connect("bob").await,
            connect("root").await,
        );
        let input = ann.producer("in").create().await.unwrap();
        input.send("input").await.unwrap();
        let refused = connect("no-system").await.transaction(HOUR).await;
        assert_eq!(kind(refused.map(drop)), ErrorKind::Authorization);
        // The handle's client adds the participant, and the other one sends or acknowledges.
        let without_topics = connect("no-topics").await.transaction(HOUR).await.unwrap();
        assert_eq!(
            kind(send(&root, &without_topics, "x").await),
            ErrorKind::Authorization
        );
        assert_eq!(
            kind(ack(&root, &without_topics).await),
            ErrorKind::Authorization
        );

        let id = ann.transaction(HOUR).await.unwrap().id();
        let of = |client: &Client| client.resume_transaction(id);
        send(&ann, &of(&ann), "ann").await.unwrap();
        assert_eq!(kind(send(&ann, &of(&bob), "x").await), ErrorKind::NotFound);
        assert_eq!(kind(ack(&ann, &of(&bob)).await), ErrorKind::NotFound);
        // A handle with a failed send aborts when it is dropped.
        let failed = of(&ann);
        assert_eq!(kind(send(&bob, &failed, "x").await), ErrorKind::NotAllowed);
        assert_eq!(kind(ack(&bob, &failed).await), ErrorKind::NotFound);
        assert_eq!(kind(of(&bob).commit().await), ErrorKind::NotFound);
        assert_eq!(kind(of(&bob).abort().await), ErrorKind::NotFound);

        send(&root, &of(&root), "root").await.unwrap();
        ack(&root, &of(&root)).await.unwrap();
        of(&root).commit().await.unwrap();
        let consumer = subscribe(&ann, "t").await.unwrap();
        for text in ["ann", "root"] {
            assert_eq!(consumer.receive().await.unwrap().payload(), text);
        }
    });
}

const OFFLOAD: [&str; 2] = [
    "managedLedgerOffloadDriver=filesystem",
    "managedLedgerOffloadDeletionLagMs=0",
];

/// Leaves the first ledger of `t` only in the object store.
fn offload(broker: &Broker) {
    admin(broker, "PUT", &format!("{TOPICS}/t/unload"), ());
    admin(
        broker,
        "PUT",
        &format!("{TOPICS}/t/offload"),
        json!({"ledgerId": i64::MAX, "entryId": 0}),
    );
    let info = format!("/admin/v2/{TOPICS}/t/internal-info");
    wait_for(
        || get(broker, &info)["ledgers"][0]["bookkeeperDeleted"].take(),
        true,
    );
}

#[test]
fn an_offloaded_ledger_delivers_only_what_is_committed() {
    let [data, objects] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let uri = format!("fileSystemURI=file://{}", objects.path().display());
    let sets = [&OFFLOAD[..], &[&uri]].concat();
    let broker = start(data.path(), &sets);
    let ids = begin(&broker);
    offload(&broker);
    broker.kill();

    let broker = start(data.path(), &sets);
    with_client(&broker, async |client| {
        let consumer = subscribe(client, "t").await?;
        assert_eq!(consumer.receive().await?.payload(), COMMITTED[0]);
        client.resume_transaction(ids[1]).commit().await?;
        client.resume_transaction(ids[0]).abort().await?;
        for text in &COMMITTED[1..] {
            assert_eq!(consumer.receive().await?.payload(), text);
        }
        Ok(())
    });
    assert!(broker.metric("pulsar_ledgeroffloader_read_bytes") > Some(0.0));
}

/// `target` has transactions off, so it would refuse an entry that still names one.
fn expect_only_committed(source: &Broker, ids: [TransactionId; 2], target: &Broker) {
    assert_eq!(receive_texts(target, "t", 1), COMMITTED[..1]);
    assert_eq!(stats(target, "t")["msgInCounter"], 1);
    finish(source, ids);
    assert_eq!(receive_texts(target, "t", 3), COMMITTED);
}

#[test]
fn only_what_is_committed_is_replicated() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (region(&folder, "a", &[ENABLED]), region(&folder, "b", &[]));
    replicate(&a, "b", record(&b));
    replicate(&b, "a", record(&a));
    expect_only_committed(&a, begin(&a), &b);
}

#[test]
fn indexes_survive_an_offload_and_each_region_has_its_own() {
    let [folder, objects] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let uri = format!("fileSystemURI=file://{}", objects.path().display());
    let sets = [entry_metadata::SETTINGS, OFFLOAD, [ENABLED, &uri]].concat();
    let a = region(&folder, "a", &sets);
    let [interceptors, exposed] = entry_metadata::SETTINGS;
    let b = region(
        &folder,
        "b",
        &[interceptors, exposed, "brokerDeduplicationEnabled=true"],
    );
    replicate(&a, "b", record(&b));
    replicate(&b, "a", record(&a));
    let ids = begin(&a);
    offload(&a);
    a.kill();
    let a = region(&folder, "a", &sets);
    finish(&a, ids);
    assert_eq!(receive_texts(&b, "t", 3), COMMITTED);
    // The aborted messages have the indexes 0 and 2.
    assert_eq!(indexes(&a, true, 3), [1, 3, 4].map(Some));
    assert_eq!(indexes(&b, true, 3), [0, 1, 2].map(Some));
}

#[test]
fn the_edge_link_forwards_only_what_is_committed() {
    let [cloud, edge] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let service = Broker::start(cloud.path(), &RETAIN);
    let url = format!("hulse.edge.serviceUrl={}", service.url);
    let broker = start(
        edge.path(),
        &[&url, "hulse.edge.name=shop", "hulse.edge.forwardTopics=t"],
    );
    expect_only_committed(&broker, begin(&broker), &service);
}

#[test]
fn the_edge_link_pulls_only_what_is_committed() {
    let [cloud, edge] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let service = start(cloud.path(), &[]);
    let (ids, url) = (
        begin(&service),
        format!("hulse.edge.serviceUrl={}", service.url),
    );
    let sets = [
        &url,
        "hulse.edge.name=shop",
        "hulse.edge.pullTopics=t",
        RETAIN[0],
        RETAIN[1],
    ];
    expect_only_committed(&service, ids, &Broker::start(edge.path(), &sets));
}

#[test]
fn a_metadata_backup_keeps_its_commits_after_several_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let (data, backup) = (folder.path().join("data"), folder.path().join("backup"));
    for round in 0..6 {
        // The log's first summary comes early, so it has only some of the outcomes.
        let broker = start(&data, &["transactionBufferSnapshotMinTimeInMillis=1"]);
        finish(&broker, begin(&broker));
        broker.signal("TERM");
        if round == 0 {
            std::fs::copy(data.join("metadata.redb"), &backup).unwrap();
        }
    }
    std::fs::copy(backup, data.join("metadata.redb")).unwrap();
    // The coordinator's ledger is gone, so only the topic's log has the outcomes.
    let broker = start(&data, &[]);
    let received = with_client(&broker, async |client| {
        let consumer = subscribe(client, "t").await?;
        let mut received = Vec::new();
        for _ in 0..3 {
            received.push(consumer.receive().await?.payload().clone());
        }
        Ok(received)
    });
    assert_eq!(received, ["first", "second", "plain"]);
}
