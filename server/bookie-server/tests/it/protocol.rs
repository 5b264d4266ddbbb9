//! The data path over real sockets and files.

mod client;

use std::io::ErrorKind;
use std::time::Duration;

use client::{Client, KEY, TestBookie, entry, v3};
use hulse_bookie_server::{DataDirectory, ReadOnlyReason, Settings};
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::{Response, Status, start_tls};
use hulse_util::tls::test_certificates::TestCa;
use hulse_util::tls::{Connector, ServerSettings};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(60);

/// A long poll of ledger 1 for a LAC above 0 that wants entry 1. `timeout_ms` is a varint.
fn long_poll(timeout_ms: &[u8]) -> Vec<u8> {
    let last_entry = [
        0x10, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1,
    ];
    let fields: [&[u8]; 5] = [
        &[8, 1],
        &last_entry,
        &[0x20, 0, 0x28],
        timeout_ms,
        &[0xa0, 6, 2],
    ];
    v3(1, [0xa2, 6], &fields.concat())
}

#[tokio::test]
async fn entries_and_fences_survive_a_restart() {
    let bookie = TestBookie::start(|_| {}).await;
    let mut client = bookie.connect().await;
    // The largest needs several reads of the socket.
    let sizes = [(0, 0), (2, 100), (3, 60_000), (5, 1000)];
    for (id, bytes) in sizes {
        assert_eq!(client.add(1, id, bytes, false).await, Ok(()));
    }
    let last = client.read(1, LAST_ENTRY, Some(KEY)).await;
    assert_eq!(last, Ok(entry(1, 5, 1000).to_bytes()));
    let text = bookie.handle().metrics_text();
    for line in [
        "bookkeeper_server_ADD_ENTRY_count{success=\"true\"} 4",
        "bookkeeper_server_READ_ENTRY_count{success=\"true\"} 1",
        "bookie_WRITE_BYTES 61244",
        "bookie_journal_JOURNAL_QUEUE_SIZE{journalIndex=\"0\"} 0",
        "bookie_SERVER_STATUS 1",
        "bookie_ledgers_count 1",
    ] {
        assert!(text.lines().any(|it| it == line), "no {line} in {text}");
    }
    let bookie = bookie.restart().await;
    let (mut client, handle) = (bookie.connect().await, bookie.handle());
    for (id, bytes) in sizes {
        let expected = entry(1, id, bytes).to_bytes();
        assert_eq!(client.read(1, id, None).await, Ok(expected));
    }
    assert_eq!(client.read(1, 1, None).await, Err(Status::NO_ENTRY));
    assert_eq!(client.add(1, 6, 1, false).await, Err(Status::FENCED));
    assert_eq!(handle.ledgers(), [1]);
    handle.delete_ledgers(vec![1]).await;
    assert_eq!(client.read(1, 0, None).await, Err(Status::NO_LEDGER));
    assert!(handle.ping().await);
    bookie.stop().await;
    assert!(!handle.ping().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fence_sees_every_add_that_another_connection_gets_confirmed() {
    let bookie = TestBookie::start(|_| {}).await;
    let mut recoverer = bookie.connect().await;
    for ledger in 0..10 {
        let mut writer = bookie.connect().await;
        writer.add(ledger, 0, 10, false).await.unwrap();
        let writing = tokio::spawn(async move {
            let mut next = 1;
            while writer.add(ledger, next, 10, false).await.is_ok() {
                next += 1;
            }
            next - 1
        });
        let seen = recoverer.read(ledger, LAST_ENTRY, Some(KEY)).await;
        let confirmed = writing.await.unwrap();
        assert_eq!(seen, Ok(entry(ledger, confirmed, 10).to_bytes()));
    }
    bookie.stop().await;
}

#[tokio::test]
async fn a_client_that_reads_no_responses_holds_little_and_delays_no_other() {
    let bookie = TestBookie::start(|settings| settings.reader_threads = 1).await;
    let (mut slow, mut other) = (bookie.connect().await, bookie.connect().await);
    slow.add(1, 0, 60_000, false).await.unwrap();
    for _ in 0..1000 {
        slow.send(&client::read(1, 0, None)).await;
    }
    for _ in 0..100 {
        assert_eq!(other.read(1, 1, None).await, Err(Status::NO_ENTRY));
    }
    let text = bookie.handle().metrics_text();
    let read = text
        .lines()
        .find_map(|it| it.strip_prefix("bookie_READ_BYTES "));
    assert!(
        read.unwrap().parse::<u64>().unwrap() < 30_000_000,
        "{read:?}"
    );
    for _ in 0..1000 {
        let response = slow.receive().await;
        assert!(matches!(response, Response::Read { result: Ok(_), .. }));
    }
    bookie.stop().await;
}

#[tokio::test]
async fn a_long_poll_ends_with_a_new_lac_or_its_timeout() {
    let bookie = TestBookie::start(|_| {}).await;
    let (mut writer, mut poller) = (bookie.connect().await, bookie.connect().await);
    for id in 0..2 {
        writer.add(1, id, 10, false).await.unwrap();
    }
    // Over an hour, then a millisecond: the first is waiting once the second is answered.
    poller.send_bytes(&long_poll(&[0x80, 0x80, 0x80, 2])).await;
    poller.send_bytes(&long_poll(&[1])).await;
    assert!(poller.frame().await.unwrap().ends_with(&[0x28, 0]));
    writer.add(1, 2, 10, false).await.unwrap();
    let answer = timeout(DEADLINE, poller.frame()).await.unwrap().unwrap();
    assert!(answer.ends_with(&entry(1, 1, 10).to_bytes()));
    bookie.stop().await;
}

#[tokio::test]
async fn a_full_disk_stops_ordinary_adds_until_ledgers_are_deleted() {
    let bookie = TestBookie::start(|settings| {
        settings.disk_bytes_max = 12 * u64::from(settings.segment_bytes);
        settings.disk_check_interval = Duration::from_millis(5);
    })
    .await;
    let (mut client, handle) = (bookie.connect().await, bookie.handle());
    let mut next = 0;
    while client.add(1, next, 30_000, false).await.is_ok() {
        next += 1;
    }
    let mut reason = handle.read_only();
    let is_full = reason.wait_for(|reason| *reason == Some(ReadOnlyReason::DiskFull));
    drop(timeout(DEADLINE, is_full).await.unwrap());
    let last = client.read(1, LAST_ENTRY, Some(KEY)).await;
    assert_eq!(last, Ok(entry(1, next - 1, 30_000).to_bytes()));
    handle.delete_ledgers(vec![1]).await;
    let is_writable = reason.wait_for(Option::is_none);
    drop(timeout(DEADLINE, is_writable).await.unwrap());
    assert_eq!(client.add(2, 0, 10, false).await, Ok(()));
    bookie.stop().await;
}

#[tokio::test]
async fn a_read_only_bookie_serves_recovery() {
    let bookie = TestBookie::start(|_| {}).await;
    let (mut client, handle) = (bookie.connect().await, bookie.handle());
    handle.set_read_only(true);
    assert_eq!(client.add(1, 0, 1, false).await, Err(Status::READ_ONLY));
    assert_eq!(client.add(1, 0, 1, true).await, Ok(()));
    assert!(handle.metrics_text().contains("bookie_SERVER_STATUS 0\n"));
    handle.set_read_only(false);
    assert_eq!(client.add(1, 1, 1, false).await, Ok(()));
    bookie.stop().await;
}

#[tokio::test]
async fn required_tls_admits_only_clients_with_a_certificate() {
    let secrets = tempfile::tempdir().unwrap();
    let ca = TestCa::new(secrets.path());
    let bookie = TestBookie::start(|settings| {
        settings.requires_tls = true;
        settings.tls = Some(ServerSettings {
            require_client_certificate: true,
            ..ca.server_settings()
        });
    })
    .await;
    let mut plain = bookie.connect().await;
    assert_eq!(plain.add(1, 0, 1, false).await, Err(Status::UNAUTHORIZED));
    assert_eq!(plain.read(1, 0, None).await, Err(Status::UNAUTHORIZED));
    let connector = |name| Connector::new(&ca.client_settings(name)).unwrap();
    let mut known = Client::connect_tls(&bookie, &connector(Some("broker"))).await;
    assert_eq!(known.add(1, 0, 50_000, false).await, Ok(()));
    let stored = entry(1, 0, 50_000).to_bytes();
    assert_eq!(known.read(1, 0, None).await, Ok(stored));
    // In TLS 1.3 the client learns of the refusal after its handshake.
    let mut unknown = Client::connect_tls(&bookie, &connector(None)).await;
    assert!(unknown.frame().await.is_err());
    bookie.stop().await;
}

#[tokio::test]
async fn required_tls_closes_a_connection_that_stays_plain() {
    let secrets = tempfile::tempdir().unwrap();
    let bookie = TestBookie::start(|settings| {
        settings.requires_tls = true;
        settings.tls = Some(TestCa::new(secrets.path()).server_settings());
        settings.tls_timeout = Duration::from_millis(50);
    })
    .await;
    let mut plain = bookie.connect().await;
    assert!(timeout(DEADLINE, plain.frame()).await.unwrap().is_err());
    bookie.stop().await;
}

#[tokio::test]
async fn tls_without_a_certificate_is_refused() {
    let bookie = TestBookie::start(|_| {}).await;
    let mut client = bookie.connect().await;
    client.send_bytes(&start_tls::request()).await;
    assert!(!start_tls::is_accepted(&client.frame().await.unwrap()));
    bookie.stop().await;
}

#[tokio::test]
async fn a_bad_frame_or_one_connection_too_many_ends_only_that_connection() {
    let bookie = TestBookie::start(|_| {}).await;
    for frame in [
        &b"\x7f\0\0\0"[..],
        b"\0\0\0\x04\x02\x09\0\0",
        b"\0\0\0\x02\x0a\x7f",
    ] {
        let mut client = bookie.connect().await;
        client.send_bytes(frame).await;
        assert!(client.frame().await.is_err());
    }
    assert_eq!(bookie.connect().await.add(1, 0, 1, false).await, Ok(()));
    bookie.stop().await;

    let bookie = TestBookie::start(|settings| settings.connections_max = 1).await;
    let (mut first, mut second) = (bookie.connect().await, bookie.connect().await);
    let closed = second.frame().await.map_err(|error| error.kind());
    assert_eq!(closed, Err(ErrorKind::UnexpectedEof));
    assert_eq!(first.add(1, 0, 1, false).await, Ok(()));
    bookie.stop().await;
}

#[test]
fn the_directories_of_other_programs_are_refused_untouched() {
    let standalone = |path: &std::path::Path| {
        let disk = std::sync::Arc::new(hulse_os_io::OsDisk::new(path).unwrap());
        hulse_bookie::Bookie::open(disk, hulse_disk_log::LogSettings::new("log", [1; 16])).unwrap();
    };
    for (name, message) in [
        ("log", "belongs to `hulse standalone`"),
        ("current", "Apache bookie"),
        ("thesis", "contains thesis"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        match name {
            "log" => standalone(directory.path()),
            _ => std::fs::create_dir(directory.path().join(name)).unwrap(),
        }
        let settings = Settings {
            data_directory: directory.path().to_owned(),
            ..Settings::default()
        };
        let error = DataDirectory::lock(&settings).err().unwrap().to_string();
        assert!(error.contains(message), "{error}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
