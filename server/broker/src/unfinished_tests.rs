use crate::running::open_metadata;
use crate::{Broker, BrokerSettings, Stopped};
use bytes::{Bytes, BytesMut};
use hulse_managed_ledger::forms::ledger_list::LedgerList;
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
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

async fn start(folder: &Path) -> Broker {
    let broker = Broker::start(BrokerSettings {
        data_directory: folder.to_owned(),
        bind_address: "127.0.0.1".to_owned(),
        binary_port: 0,
        web_port: 0,
        ..BrokerSettings::default()
    });
    broker.await.unwrap()
}

async fn start_and_stop(folder: &Path) {
    let broker = start(folder).await;
    assert_eq!(broker.stop().await, Stopped::Cleanly);
}

/// What a page about a topic says.
async fn call(broker: &Broker, method: &str, path: &str, body: &str) -> String {
    call_page(
        broker,
        method,
        &format!("persistent/public/default/{path}"),
        body,
    )
    .await
}

async fn call_page(broker: &Broker, method: &str, path: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(broker.web_address()).await.unwrap();
    let request = format!(
        "{method} /admin/v2/{path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut said = String::new();
    socket.read_to_string(&mut said).await.unwrap();
    said
}

fn ask(folder: &Path, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
    let mut store = open_metadata(&OsDisk::new(folder).unwrap(), true).unwrap();
    store.turn(WallTime(1), requests)
}

fn log_of(topic: &str) -> String {
    format!("/managed-ledgers/public/default/persistent/{topic}")
}

fn note_of(topic: &str) -> String {
    let name = format!("persistent://public/default/{topic}");
    format!("/hulse/deletions/{}", url_encode(&name))
}

#[tokio::test]
async fn deletions_that_were_interrupted_are_finished_at_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    start_and_stop(folder.path()).await;
    // As a process leaves them that dies: half is being deleted, whole was about to be, the partitions of parted are.
    let marked = LedgerList {
        properties: vec![("hulse.deleting".to_owned(), String::new())],
        ..LedgerList::default()
    };
    let parted = "/admin/partitioned-topics/public/default/persistent/parted".to_owned();
    let left = [
        (log_of("half"), marked.encode()),
        (note_of("half"), Bytes::new()),
        (log_of("whole"), Bytes::new()),
        (note_of("whole"), Bytes::new()),
        (log_of("parted-partition-1"), Bytes::new()),
        (
            parted.clone(),
            Bytes::from_static(br#"{"partitions":2,"deleted":true}"#),
        ),
        (note_of("parted"), Bytes::new()),
        (note_of("gone"), Bytes::new()),
    ];
    let put = |(path, value)| MetadataRequest::Put {
        ticket: 0,
        path,
        value,
        expect: Expect::Absent,
        kind: KeyKind::Persistent,
    };
    ask(folder.path(), left.into_iter().map(put).collect());
    start_and_stop(folder.path()).await;
    let below = |path: &str| MetadataRequest::Children {
        ticket: 0,
        path: path.to_owned(),
    };
    let (topics, parted) = (log_of(""), parted.trim_end_matches("/parted").to_owned());
    let asked = [topics.trim_end_matches('/'), &parted, "/hulse/deletions"];
    let left: Vec<Vec<String>> = ask(folder.path(), asked.into_iter().map(below).collect())
        .into_iter()
        .map(|reply| match reply {
            MetadataReply::Children { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(left, [vec!["whole".to_owned()], vec![], vec![]]);
}

#[tokio::test]
async fn a_topic_that_was_growing_has_its_subscriptions_on_all_partitions_after_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    for (path, body) in [
        ("wide/partitions", "1"),
        ("wide-partition-0/subscription/s", ""),
    ] {
        let said = call(&broker, "PUT", path, body).await;
        assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    }
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    // As a process leaves it that dies before it has written the new number.
    let left = vec![
        put(log_of("wide-partition-1"), b""),
        put(note_of("wide"), br#"{"partitions":2}"#),
    ];
    ask(folder.path(), left);
    let broker = start(folder.path()).await;
    let said = call(&broker, "GET", "wide-partition-1/subscriptions", "").await;
    assert!(said.ends_with(r#"["s"]"#), "{said}");
    let said = call(&broker, "GET", "wide/partitions", "").await;
    assert!(said.contains(r#""partitions":2"#), "{said}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
}

#[tokio::test]
async fn new_partitions_count_when_they_have_their_subscriptions() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let said = call(&broker, "PUT", "wide/partitions", "1").await;
    assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    // Nobody can say which subscriptions there are.
    let first = log_of("wide-partition-0");
    ask(folder.path(), vec![put(first.clone(), b"\xff")]);
    let broker = start(folder.path()).await;
    let said = call(&broker, "POST", "wide/partitions", "2").await;
    assert!(said.starts_with("HTTP/1.1 5"), "{said}");
    let said = call(&broker, "GET", "wide/partitions", "").await;
    assert!(said.contains(r#""partitions":1"#), "{said}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    ask(folder.path(), vec![put(first, b"")]);
    let broker = start(folder.path()).await;
    let said = call(&broker, "GET", "wide/partitions", "").await;
    assert!(said.contains(r#""partitions":2"#), "{said}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
}

fn get(folder: &Path, path: String) -> Option<Bytes> {
    match ask(folder, vec![MetadataRequest::Get { ticket: 0, path }]).pop() {
        Some(MetadataReply::Got { result, .. }) => result.unwrap().map(|(value, _)| value),
        other => panic!("{other:?}"),
    }
}

fn put(path: String, value: &'static [u8]) -> MetadataRequest {
    MetadataRequest::Put {
        ticket: 0,
        path,
        value: Bytes::from_static(value),
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    }
}

#[tokio::test]
async fn a_deletion_that_stops_halfway_is_not_forgotten_whatever_is_asked_then() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let said = call(&broker, "PUT", "parted/partitions", "2").await;
    assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    // The second partition cannot be opened, so only the first is deleted.
    ask(
        folder.path(),
        vec![put(log_of("parted-partition-1"), b"\xff")],
    );
    let broker = start(folder.path()).await;
    let said = call(&broker, "DELETE", "parted/partitions", "").await;
    assert!(said.starts_with("HTTP/1.1 500"), "{said}");
    for (method, path, body) in [("POST", "parted/partitions", "3"), ("DELETE", "parted", "")] {
        let said = call(&broker, method, path, body).await;
        assert!(said.starts_with("HTTP/1.1 409"), "{said}");
    }
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    let record = "/admin/partitioned-topics/public/default/persistent/parted";
    let marked = get(folder.path(), record.to_owned()).unwrap();
    assert_eq!(marked, r#"{"deleted":true,"partitions":2}"#);
    assert!(get(folder.path(), note_of("parted")).is_some());
    ask(folder.path(), vec![put(log_of("parted-partition-1"), b"")]);
    start_and_stop(folder.path()).await;
    assert_eq!(get(folder.path(), record.to_owned()), None);
    assert_eq!(get(folder.path(), note_of("parted")), None);
}

#[tokio::test]
async fn two_who_delete_the_same_topic_do_not_spoil_it_for_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let said = call(&broker, "PUT", "parted/partitions", "50").await;
    assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    let delete = || call(&broker, "DELETE", "parted/partitions", "");
    let (one, other) = tokio::join!(delete(), delete());
    let (done, other) = match one.starts_with("HTTP/1.1 204") {
        true => (one, other),
        false => (other, one),
    };
    assert!(done.starts_with("HTTP/1.1 204"), "{done}");
    // It came while the first was at it, or after that; it did not begin.
    let refused = ["is being deleted, or gets more partitions", "not found"];
    assert!(refused.iter().any(|text| other.contains(text)), "{other}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    let record = "/admin/partitioned-topics/public/default/persistent/parted";
    assert_eq!(get(folder.path(), record.to_owned()), None);
}

#[tokio::test]
async fn the_end_of_a_topic_does_not_take_what_belongs_to_one_that_was_made_since() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let said = call(&broker, "PUT", "anew", "").await;
    assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    let page = "schemas/public/default/anew/schema";
    let schema = r#"{"type":"STRING","schema":"","properties":{}}"#;
    let said = call_page(&broker, "POST", page, schema).await;
    assert!(said.starts_with("HTTP/1.1 200"), "{said}");
    let said = call(&broker, "POST", "anew/maxConsumers", "3").await;
    assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    // Who asked for the end found no topic, and comes to what belonged to it only now.
    let topic = TopicName::parse("public/default/anew").unwrap();
    broker.pages.forget_belongings(&topic).await.unwrap();
    let said = call_page(&broker, "GET", page, "").await;
    assert!(said.starts_with("HTTP/1.1 200"), "{said}");
    let said = call(&broker, "GET", "anew/maxConsumers", "").await;
    assert!(said.ends_with('3'), "{said}");
    assert_eq!(broker.stop().await, Stopped::Cleanly);
}

/// A consumer that stays as long as its socket.
async fn consumer(broker: &Broker, topic: &str) -> TcpStream {
    let address = (Ipv4Addr::LOCALHOST, broker.binary_address().port());
    let mut socket = TcpStream::connect(address).await.unwrap();
    let mut said = BytesMut::new();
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
        encode_command(&BaseCommand::new(command), &mut said);
    }
    socket.write_all(&said).await.unwrap();
    let mut heard = BytesMut::new();
    loop {
        match decode_frame(&mut heard, 1_000_000).unwrap() {
            Some(frame) if matches!(frame.command.cmd, Some(Cmd::Success(_))) => return socket,
            Some(_) => {}
            None => assert_ne!(socket.read_buf(&mut heard).await.unwrap(), 0),
        }
    }
}

/// The next start would take a mark for a deletion that had begun, and nobody is there then.
#[tokio::test]
async fn a_topic_in_use_is_not_even_marked_as_being_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path()).await;
    let said = call(&broker, "PUT", "parted/partitions", "2").await;
    assert!(said.starts_with("HTTP/1.1 204"), "{said}");
    let consumer = consumer(&broker, "parted-partition-1").await;
    let said = call(&broker, "DELETE", "parted/partitions", "").await;
    assert!(said.contains("active producers/subscriptions"), "{said}");
    drop(consumer);
    assert_eq!(broker.stop().await, Stopped::Cleanly);
    let path = "admin/partitioned-topics/public/default/persistent/parted".to_owned();
    let record = ask(
        folder.path(),
        vec![MetadataRequest::Get { ticket: 0, path }],
    )
    .pop();
    let Some(MetadataReply::Got { result, .. }) = record else {
        panic!("{record:?}")
    };
    let (_, stat) = result.unwrap().unwrap();
    assert_eq!(stat.version, 0, "it was not touched since it was made");
}
