//! A full disk blocks producers, consumers continue, and consuming frees space.

use crate::client::support::block_on;
use crate::support::{Broker, hulse, wait_for_exit};
use crate::websocket_client::Socket;
use hulse_admin_compare::http::call;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

/// Small segments and ledgers, with space for sixteen segments.
const SMALL: [&str; 5] = [
    "hulse.segmentSizeMb=1",
    "hulse.diskSpaceMb=16",
    "maxMessageSize=200000",
    "managedLedgerMaxSizePerLedgerMbytes=1",
    "managedLedgerMinLedgerRolloverTimeMinutes=0",
];

/// Publishes ten messages (1 MB). Returns the producer process if it is blocked, or `None` if all
/// were stored.
fn publish(broker: &Broker) -> Option<Child> {
    let message = "x".repeat(100_000);
    let mut command = hulse(&["produce", "flood", "--url", &broker.url]);
    for _ in 0..10 {
        command.args(["-m", &message]);
    }
    let mut child = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = String::new();
    let mut errors = BufReader::new(child.stderr.take().unwrap());
    errors.read_line(&mut output).unwrap();
    if output.is_empty() {
        assert!(child.wait().unwrap().success());
        return None;
    }
    assert!(output.contains("disk is nearly full"), "{output}");
    Some(child)
}

#[test]
fn much_more_than_the_disk_holds_passes_through_it() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &SMALL);
    let subscription = "/admin/v2/persistent/public/default/flood/subscription/s";
    let created = call(&broker.web, "PUT", subscription, "").unwrap();
    assert_eq!(created.status, 204, "{created:?}");
    let mut megabytes = 0;
    for _ in 0..4 {
        let mut round = 0;
        let mut waiting = loop {
            if let Some(waiting) = publish(&broker) {
                break waiting;
            }
            round += 1;
            assert!(round < 16, "the disk never filled up");
        };
        // Stored messages can still be consumed and acknowledged.
        broker.consume("flood", round * 10, &["-s", "s"]);
        assert!(waiting.wait().unwrap().success());
        broker.consume("flood", 10, &["-s", "s"]);
        megabytes += round + 1;
    }
    assert!(megabytes > 20, "{megabytes} MB went through");
}

#[test]
fn a_tenant_that_fills_the_disk_leaves_the_reserve_to_its_neighbour() {
    let folder = tempfile::tempdir().unwrap();
    // Segments of 8 MB, which exceed the reserve's percentage, and one ledger that stays open.
    let settings = ["hulse.diskSpaceMb=128"];
    let broker = Broker::start(folder.path(), &settings);
    for line in [
        "tenants create neighbour",
        "namespaces create neighbour/n",
        "topics create neighbour/n/t",
        "subscriptions create neighbour/n/t s",
        "produce neighbour/n/t -m first",
        "topics create flood",
        "subscriptions create flood s",
    ] {
        broker.run(line);
    }
    let mut megabytes = 0;
    let waiting = loop {
        if let Some(waiting) = publish(&broker) {
            break waiting;
        }
        megabytes += 1;
        assert!(megabytes < 128, "the disk never filled up");
    };
    assert!(broker.run("why flood").contains("kept for other tenants"));
    let message = "x".repeat(100_000);
    broker.produce("neighbour/n/t", &[message.as_str(); 10]);

    let skip = "/admin/v2/persistent/public/default/flood/subscription/s/skip_all";
    assert_eq!(call(&broker.web, "POST", skip, "").unwrap().status, 204);
    assert!(wait_for_exit(waiting).status.success());
}

#[test]
fn a_socket_waits_for_space_and_new_http_producers_are_refused() {
    const TOPIC: &str = "persistent/public/default/flood";
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &SMALL);
    block_on(async {
        let open = async |path: String| Socket::open(&broker.web, &path).await;
        let mut consumer = open(format!("v2/consumer/{TOPIC}/s")).await.unwrap();
        let mut producer = open(format!("v2/producer/{TOPIC}")).await.unwrap();
        let blocked = (1..=16).find_map(|round| Some((round, publish(&broker)?)));
        let (rounds, mut waiting) = blocked.expect("the disk fills up");
        assert_eq!(open(format!("v2/producer/{TOPIC}")).await.err(), Some(503));
        let body = r#"{"messages": [{"payload": "refused"}]}"#;
        let refused = call(&broker.web, "POST", &format!("/topics/{TOPIC}"), body).unwrap();
        assert_eq!(refused.status, 503);
        assert!(refused.body.contains("disk is nearly full"), "{refused:?}");

        producer.send(r#"{"payload": "YQ=="}"#).await;
        let mut bytes = 0;
        for _ in 0..=rounds * 10 {
            bytes += consumer.consume().await.len();
        }
        assert_eq!(bytes, rounds * 1_000_000 + 1);
        assert_eq!(producer.receive().await["result"], "ok");
        assert!(waiting.wait().unwrap().success());
    });
}

/// The ledgers of these topics are neither full nor old: they would stay open for hours.
#[test]
fn consuming_frees_space_in_open_ledgers() {
    let folder = tempfile::tempdir().unwrap();
    let sets = [
        "hulse.segmentSizeMb=1",
        "hulse.diskSpaceMb=16",
        "maxMessageSize=200000",
    ];
    let broker = Broker::start(folder.path(), &sets);
    let subscription = "/admin/v2/persistent/public/default/flood/subscription/s";
    let created = call(&broker.web, "PUT", subscription, "").unwrap();
    assert_eq!(created.status, 204, "{created:?}");
    let mut waiting = loop {
        if let Some(waiting) = publish(&broker) {
            break waiting;
        }
    };
    // Some of the last ten messages may have been stored, and the ledger is deleted only when fully
    // consumed.
    let stats = call(
        &broker.web,
        "GET",
        "/admin/v2/persistent/public/default/flood/stats",
        "",
    );
    let stats: serde_json::Value = serde_json::from_str(&stats.unwrap().body).unwrap();
    let stored = stats["subscriptions"]["s"]["msgBacklog"].as_u64().unwrap();
    broker.consume("flood", stored as usize, &["-s", "s"]);
    assert!(waiting.wait().unwrap().success());
}

/// Waits for the broker's reserve file, then creates a foreign file as large as the free space plus
/// `more`.
fn fill_disk(data: &Path, more: u64) {
    let reserved = || fs::metadata(data.join("reserve")).map_or(0, |found| found.len());
    while reserved() < 5 << 19 {
        std::thread::yield_now();
    }
    let others = File::create(data.join("others")).unwrap();
    others
        .set_len((16 << 20) - bytes_below(data) + more)
        .unwrap();
}

fn bytes_below(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        Ok(found) => found.len(),
        // Deleted concurrently.
        Err(_) => 0,
    };
    entries.map(bytes).sum()
}

/// Creates a topic and returns the HTTP status.
fn create_topic(broker: &Broker, number: u32) -> u16 {
    let topic = format!("/admin/v2/persistent/public/default/t{number}");
    call(&broker.web, "PUT", &topic, "").unwrap().status
}

/// Another process fills the disk while the broker is running.
#[test]
fn consumers_continue_when_other_files_fill_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    let broker = Broker::start(data, &SMALL);
    let subscription = "/admin/v2/persistent/public/default/flood/subscription/";
    let subscribe = |broker: &Broker, name: &str| {
        let created = call(&broker.web, "PUT", &format!("{subscription}{name}"), "").unwrap();
        assert_eq!(created.status, 204, "{created:?}");
    };
    subscribe(&broker, "s");
    assert!(publish(&broker).is_none());
    fill_disk(data, 0);
    let mut stored = 10;
    let mut waiting = loop {
        match publish(&broker) {
            Some(waiting) => break waiting,
            None => stored += 10,
        }
    };
    subscribe(&broker, "empty");
    // A new subscription can be created and reads stored messages.
    broker.consume("flood", 1, &["-s", "late"]);
    for number in 0..100 {
        assert_eq!(create_topic(&broker, number), 204, "topic {number}");
    }
    let gone = "/admin/v2/persistent/public/default/t7";
    let gone = call(&broker.web, "DELETE", gone, "").unwrap();
    assert_eq!(gone.status, 204, "{gone:?}");
    broker.consume("flood", stored / 2, &["-s", "s"]);
    // Consuming also works after a kill while the disk is full.
    let _ = waiting.kill();
    waiting.wait().unwrap();
    broker.kill();
    let broker = Broker::start(data, &SMALL);
    broker.consume("flood", stored - stored / 2, &["-s", "s"]);
    broker.consume("flood", stored - 1, &["-s", "late"]);
    let mut waiting = publish(&broker).expect("the disk is still full");
    fs::remove_file(data.join("others")).unwrap();
    assert!(waiting.wait().unwrap().success());
    broker.consume("flood", 10, &["-s", "s"]);
}

/// When the reserve is not enough, a request fails but later ones may succeed.
#[test]
fn exhausted_reserve_fails_requests_without_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    let broker = Broker::start(data, &SMALL);
    let subscription = "/admin/v2/persistent/public/default/kept/subscription/s";
    assert_eq!(
        call(&broker.web, "PUT", subscription, "").unwrap().status,
        204
    );
    broker.produce("kept", &["a", "b"]);
    fill_disk(data, 16 << 20);
    let rejected = (0..5000).find(|number| create_topic(&broker, *number) != 204);
    let rejected = rejected.expect("metadata eventually needs more space");
    assert!(create_topic(&broker, rejected) >= 500);
    assert_eq!(broker.consume("kept", 2, &["-s", "s"]).len(), 2);
    fs::remove_file(data.join("others")).unwrap();
    assert_eq!(create_topic(&broker, rejected), 204);
    assert_eq!(create_topic(&broker, 0), 409, "the confirmed topic exists");
    broker.kill();
    let broker = Broker::start(data, &SMALL);
    assert_eq!(create_topic(&broker, rejected), 409);
}

/// The default segment size and ledger size are both larger than this disk can afford.
#[test]
fn twice_its_size_passes_through_the_smallest_disk() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["hulse.diskSpaceMb=128"]);
    let subscription = "/admin/v2/persistent/public/default/flood/subscription/s";
    assert_eq!(
        call(&broker.web, "PUT", subscription, "").unwrap().status,
        204
    );
    let message = "x".repeat(100_000);
    let produce = [
        "produce",
        "flood",
        "-m",
        &message,
        "-n",
        "320",
        "--url",
        &broker.url,
    ];
    for _ in 0..8 {
        let mut producer = hulse(&produce).stdout(Stdio::null()).spawn().unwrap();
        assert_eq!(broker.consume("flood", 320, &["-s", "s"]).len(), 320);
        assert!(producer.wait().unwrap().success());
    }
}
