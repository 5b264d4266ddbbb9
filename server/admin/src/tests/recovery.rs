use crate::authorization::AllowAll;
use crate::workflows::{Condition, LeasedTopic};
use bytes::{Bytes, BytesMut};
use hulse_broker::{Broker, BrokerSettings, ShutdownOutcome};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::{EmbeddedStore, Settings};
use hulse_metadata_store::{Expect, KeyKind, MetadataReply, MetadataRequest};
use hulse_model::name::url_encode;
use hulse_model::{TopicName, WallTime};
use hulse_os_io::OsDisk;
use hulse_pulsar_wire::frame::{decode_frame, encode_command};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{BaseCommand, CommandConnect, CommandSubscribe};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

async fn start(folder: &Path) -> Broker {
    start_with_api(folder).await.0
}

pub(super) async fn start_with_api(folder: &Path) -> (Broker, crate::Api) {
    let (sender, api) = tokio::sync::oneshot::channel();
    let broker = Broker::start(
        BrokerSettings {
            data_directory: folder.to_owned(),
            bind_address: "127.0.0.1".to_owned(),
            binary_port: 0,
            web_port: 0,
            ..BrokerSettings::default()
        },
        async |broker, listener| {
            let api = crate::start_api(broker, listener, Arc::new(AllowAll), None, None);
            drop(sender.send(api.await));
        },
    );
    (broker.await.unwrap(), api.await.unwrap())
}

async fn start_and_stop(folder: &Path) {
    let broker = start(folder).await;
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
}

/// Calls a topic endpoint and returns the raw HTTP response.
async fn call(broker: &Broker, method: &str, path: &str, body: &str) -> String {
    call_admin(
        broker,
        method,
        &format!("persistent/public/default/{path}"),
        body,
    )
    .await
}

async fn call_admin(broker: &Broker, method: &str, path: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(broker.web_address()).await.unwrap();
    let request = format!(
        "{method} /admin/v2/{path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response
}

fn run_metadata(folder: &Path, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
    let mut store =
        EmbeddedStore::open(&OsDisk::new(folder).unwrap(), &Settings::default()).unwrap();
    store.step(WallTime(1), requests)
}

fn log_path(topic: &str) -> String {
    format!("/managed-ledgers/public/default/persistent/{topic}")
}

fn intent_path(topic: &str) -> String {
    let name = format!("persistent://public/default/{topic}");
    format!("/hulse/deletions/{}", url_encode(&name))
}

#[tokio::test]
async fn deletions_that_were_interrupted_are_finished_at_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    start_and_stop(folder.path()).await;
    // State after a crash: `half` was being deleted, `whole` was about to be, and `parted` had lost
    // some partitions.
    let marked = LedgerList {
        properties: vec![("hulse.deleting".to_owned(), String::new())],
        ..LedgerList::default()
    };
    let parted = "/admin/partitioned-topics/public/default/persistent/parted".to_owned();
    let left = [
        (log_path("half"), marked.encode()),
        (intent_path("half"), Bytes::new()),
        (log_path("whole"), Bytes::new()),
        (intent_path("whole"), Bytes::new()),
        (log_path("parted-partition-1"), Bytes::new()),
        (
            parted.clone(),
            Bytes::from_static(br#"{"partitions":2,"deleted":true}"#),
        ),
        (intent_path("parted"), Bytes::new()),
        (intent_path("gone"), Bytes::new()),
    ];
    let put = |(path, value)| MetadataRequest::Put {
        op_id: 0,
        path,
        value,
        expect: Expect::Absent,
        kind: KeyKind::Persistent,
    };
    run_metadata(folder.path(), left.into_iter().map(put).collect());
    start_and_stop(folder.path()).await;
    let children = |path: &str| MetadataRequest::Children {
        op_id: 0,
        path: path.to_owned(),
    };
    let (topics, parted) = (log_path(""), parted.trim_end_matches("/parted").to_owned());
    let paths = [topics.trim_end_matches('/'), &parted, "/hulse/deletions"];
    let left: Vec<Vec<String>> =
        run_metadata(folder.path(), paths.into_iter().map(children).collect())
            .into_iter()
            .map(|reply| match reply {
                MetadataReply::Children { result, .. } => result.unwrap(),
                other => panic!("{other:?}"),
            })
            .collect();
    assert_eq!(left, [vec!["whole".to_owned()], vec![], vec![]]);
}

#[tokio::test]
async fn interrupted_expansion_is_finished_at_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    for (path, body) in [
        ("wide/partitions", "1"),
        ("wide-partition-0/subscription/s", ""),
    ] {
        let response = call(&broker, "PUT", path, body).await;
        assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    }
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    // State after a crash before the new partition count was written.
    let left = vec![
        put(log_path("wide-partition-1"), b""),
        put(intent_path("wide"), br#"{"partitions":2}"#),
    ];
    run_metadata(folder.path(), left);
    let broker = start(folder.path()).await;
    let response = call(&broker, "GET", "wide-partition-1/subscriptions", "").await;
    assert!(response.ends_with(r#"["s"]"#), "{response}");
    let response = call(&broker, "GET", "wide/partitions", "").await;
    assert!(response.contains(r#""partitions":2"#), "{response}");
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
}

#[tokio::test]
async fn partition_count_changes_only_after_subscriptions_are_copied() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let response = call(&broker, "PUT", "wide/partitions", "1").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    // Corrupt the first partition so that its subscriptions cannot be listed.
    let first = log_path("wide-partition-0");
    run_metadata(folder.path(), vec![put(first.clone(), b"\xff")]);
    let broker = start(folder.path()).await;
    let response = call(&broker, "POST", "wide/partitions", "2").await;
    assert!(response.starts_with("HTTP/1.1 5"), "{response}");
    let response = call(&broker, "GET", "wide/partitions", "").await;
    assert!(response.contains(r#""partitions":1"#), "{response}");
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    run_metadata(folder.path(), vec![put(first, b"")]);
    let broker = start(folder.path()).await;
    let response = call(&broker, "GET", "wide/partitions", "").await;
    assert!(response.contains(r#""partitions":2"#), "{response}");
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
}

fn get(folder: &Path, path: String) -> Option<Bytes> {
    match run_metadata(folder, vec![MetadataRequest::Get { op_id: 0, path }]).pop() {
        Some(MetadataReply::Got { result, .. }) => result.unwrap().map(|(value, _)| value),
        other => panic!("{other:?}"),
    }
}

fn put(path: String, value: &'static [u8]) -> MetadataRequest {
    MetadataRequest::Put {
        op_id: 0,
        path,
        value: Bytes::from_static(value),
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    }
}

#[tokio::test]
async fn partial_deletion_intent_survives_later_requests() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let response = call(&broker, "PUT", "parted/partitions", "2").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    // The second partition cannot be opened, so only the first is deleted.
    run_metadata(
        folder.path(),
        vec![put(log_path("parted-partition-1"), b"\xff")],
    );
    let broker = start(folder.path()).await;
    let response = call(&broker, "DELETE", "parted/partitions", "").await;
    assert!(response.starts_with("HTTP/1.1 500"), "{response}");
    for (method, path, body) in [("POST", "parted/partitions", "3"), ("DELETE", "parted", "")] {
        let response = call(&broker, method, path, body).await;
        assert!(response.starts_with("HTTP/1.1 409"), "{response}");
    }
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    let record = "/admin/partitioned-topics/public/default/persistent/parted";
    let marked = get(folder.path(), record.to_owned()).unwrap();
    assert_eq!(marked, r#"{"deleted":true,"partitions":2}"#);
    assert!(get(folder.path(), intent_path("parted")).is_some());
    run_metadata(
        folder.path(),
        vec![put(log_path("parted-partition-1"), b"")],
    );
    start_and_stop(folder.path()).await;
    assert_eq!(get(folder.path(), record.to_owned()), None);
    assert_eq!(get(folder.path(), intent_path("parted")), None);
}

#[tokio::test]
async fn concurrent_deletions_do_not_interfere() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let response = call(&broker, "PUT", "parted/partitions", "50").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    let delete = || call(&broker, "DELETE", "parted/partitions", "");
    let (one, other) = tokio::join!(delete(), delete());
    let (done, other) = match one.starts_with("HTTP/1.1 204") {
        true => (one, other),
        false => (other, one),
    };
    assert!(done.starts_with("HTTP/1.1 204"), "{done}");
    // The second request arrived during or after the first and changed nothing.
    let rejections = [
        "is being deleted or its partitions are being updated",
        "not found",
    ];
    assert!(
        rejections.iter().any(|text| other.contains(text)),
        "{other}"
    );
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    let record = "/admin/partitioned-topics/public/default/persistent/parted";
    assert_eq!(get(folder.path(), record.to_owned()), None);
}

#[tokio::test]
async fn cleanup_keeps_policies_and_schemas_of_a_recreated_topic() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, api) = start_with_api(folder.path()).await;
    let response = call(&broker, "PUT", "anew", "").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    let path = "schemas/public/default/anew/schema";
    let schema = r#"{"type":"STRING","schema":"","properties":{}}"#;
    let response = call_admin(&broker, "POST", path, schema).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let response = call(&broker, "POST", "anew/maxConsumers", "3").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    // Simulate the delayed cleanup of a deletion that found no topic.
    let topic = TopicName::parse("public/default/anew").unwrap();
    let leased = LeasedTopic::acquire(&api.broker, &topic).await.unwrap();
    assert!(!leased.delete_if(Condition::Empty).await.unwrap());
    let response = call_admin(&broker, "GET", path, "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let response = call(&broker, "GET", "anew/maxConsumers", "").await;
    assert!(response.ends_with('3'), "{response}");
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
}

/// Subscribes a consumer that lives until the socket is dropped.
pub async fn consumer(broker: &Broker, topic: &str) -> Result<TcpStream, String> {
    let address = (Ipv4Addr::LOCALHOST, broker.binary_address().port());
    let mut socket = TcpStream::connect(address).await.unwrap();
    let mut outgoing = BytesMut::new();
    let connect = CommandConnect {
        client_version: Some("test".to_owned()),
        protocol_version: Some(21),
        ..CommandConnect::default()
    };
    let subscribe = CommandSubscribe {
        topic: Some(topic.to_owned()),
        subscription: Some("s".to_owned()),
        sub_type: Some(SubType::Shared as i32),
        consumer_id: Some(1),
        request_id: Some(1),
        ..CommandSubscribe::default()
    };
    for command in [Cmd::Connect(connect), Cmd::Subscribe(subscribe)] {
        encode_command(&BaseCommand::new(command), &mut outgoing);
    }
    socket.write_all(&outgoing).await.unwrap();
    let mut incoming = BytesMut::new();
    loop {
        match decode_frame(&mut incoming, 1_000_000).unwrap() {
            Some(frame) => match frame.command.cmd {
                Some(Cmd::Success(_)) => return Ok(socket),
                Some(Cmd::Error(error)) => return Err(error.message.unwrap_or_default()),
                _ => {}
            },
            None => assert_ne!(socket.read_buf(&mut incoming).await.unwrap(), 0),
        }
    }
}

/// After a crash, recovery would see the marker and no clients, and delete the topic.
#[tokio::test]
async fn a_topic_in_use_is_not_even_marked_as_being_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let response = call(&broker, "PUT", "parted/partitions", "2").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    let consumer = consumer(&broker, "parted-partition-1").await.unwrap();
    let response = call(&broker, "DELETE", "parted/partitions", "").await;
    assert!(
        response.contains("active producers/subscriptions"),
        "{response}"
    );
    drop(consumer);
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
    let path = "/admin/partitioned-topics/public/default/persistent/parted".to_owned();
    let record = run_metadata(folder.path(), vec![MetadataRequest::Get { op_id: 0, path }]).pop();
    let Some(MetadataReply::Got { result, .. }) = record else {
        panic!("{record:?}")
    };
    let (_, stat) = result.unwrap().unwrap();
    assert_eq!(stat.version, 0, "the metadata must be unmodified");
}

#[tokio::test]
async fn an_interrupted_deletion_for_inactivity_is_taken_back() {
    let folder = tempfile::tempdir().unwrap();
    start_and_stop(folder.path()).await;
    let mut left = vec![(log_path("back-partition-1"), "")];
    for name in ["back", "gone"] {
        let path = format!("/admin/partitioned-topics/public/default/persistent/{name}");
        left.push((path, r#"{"partitions":2,"deleted":true}"#));
        left.push((intent_path(name), r#"{"inactive":true}"#));
    }
    let put = |(path, value): (String, &'static str)| MetadataRequest::Put {
        op_id: 0,
        path,
        value: value.into(),
        expect: Expect::Absent,
        kind: KeyKind::Persistent,
    };
    run_metadata(folder.path(), left.into_iter().map(put).collect());
    let broker = start(folder.path()).await;
    for name in ["back", "gone"] {
        let response = call(&broker, "GET", &format!("{name}/partitions"), "").await;
        assert!(response.contains(r#""partitions":2"#), "{response}");
    }
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
}

#[tokio::test]
async fn a_partition_without_its_topic_opens_and_only_a_remote_cluster_takes_it_over() {
    let folder = tempfile::tempdir().unwrap();
    start_and_stop(folder.path()).await;
    let orphan = MetadataRequest::Put {
        op_id: 0,
        path: log_path("t-partition-1"),
        value: Bytes::new(),
        expect: Expect::Absent,
        kind: KeyKind::Persistent,
    };
    run_metadata(folder.path(), vec![orphan]);
    let broker = start(folder.path()).await;
    assert!(consumer(&broker, "t-partition-1").await.is_ok());
    let local = "t/partitions?createLocalTopicOnly=true";
    for (path, count, status) in [
        ("t/partitions", "2", 409),
        (local, "1", 409),
        (local, "2", 204),
    ] {
        let response = call(&broker, "PUT", path, count).await;
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{response}"
        );
    }
    assert_eq!(broker.stop().await, ShutdownOutcome::Clean);
}
