//! Starting on an older copy of `metadata.redb` deletes nothing until the operator says so.

use crate::support::{Broker, failure, hulse, run, standalone, text};
use hulse_admin_compare::http::call;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Output, Stdio};

/// Small segments and ledgers, so that deleting messages deletes files.
const SMALL: [&str; 4] = [
    "hulse.segmentSizeMb=1",
    "maxMessageSize=200000",
    "managedLedgerMaxSizePerLedgerMbytes=1",
    "managedLedgerMinLedgerRolloverTimeMinutes=0",
];

const MESSAGES: usize = 30;

/// Stores a backlog of 3 MB for subscription `s`.
fn publish(broker: &Broker, topic: &str) {
    let path = format!("/admin/v2/persistent/public/default/{topic}/subscription/s");
    assert_eq!(call(&broker.web, "PUT", &path, "").unwrap().status, 204);
    let (message, times) = ("x".repeat(100_000), MESSAGES.to_string());
    let arguments = [
        "produce",
        topic,
        "-m",
        &message,
        "-n",
        &times,
        "--url",
        &broker.url,
    ];
    text(run(&mut hulse(&arguments)));
}

/// Runs a broker for `work` and returns its log.
fn run_broker(data: &Path, work: impl FnOnce(&Broker)) -> String {
    let mut broker = Broker::spawn(standalone(data, &SMALL).stderr(Stdio::piped()));
    let mut output = broker.stderr();
    work(&broker);
    assert_eq!(broker.signal("TERM").0, Some(0));
    let mut log = String::new();
    output.read_to_string(&mut log).unwrap();
    log
}

fn discard(data: &Path) -> Output {
    run(hulse(&["discard-orphan-ledgers", "--data-dir"]).arg(data))
}

#[test]
fn messages_survive_any_number_of_starts_on_older_metadata() {
    let folder = tempfile::tempdir().unwrap();
    let (data, store) = (folder.path(), folder.path().join("metadata.redb"));
    let (older, newer) = (data.join("older"), data.join("newer"));
    run_broker(data, |broker| {
        publish(broker, "old");
        // A copy from a running broker has the same ledger id counter as the newer metadata.
        fs::copy(&store, &older).unwrap();
        publish(broker, "new");
    });
    fs::rename(&store, &newer).unwrap();
    fs::rename(&older, &store).unwrap();
    let log = run_broker(data, |broker| {
        publish(broker, "third");
        let delete = "/admin/v2/persistent/public/default/old?force=true";
        assert_eq!(call(&broker.web, "DELETE", delete, "").unwrap().status, 204);
    });
    assert!(
        log.contains("metadata is older than the ledger data"),
        "{log}"
    );
    let log = run_broker(data, |broker| {
        drop(broker.consume("third", MESSAGES, &["-s", "s"]))
    });
    assert!(log.contains("hulse discard-orphan-ledgers"), "{log}");

    fs::rename(&newer, &store).unwrap();
    run_broker(data, |broker| {
        for topic in ["old", "new"] {
            assert_eq!(
                broker.consume(topic, MESSAGES, &["-s", "s"]).len(),
                MESSAGES
            );
        }
    });
}

#[test]
fn the_operator_discards_what_the_metadata_does_not_list() {
    let folder = tempfile::tempdir().unwrap();
    let (data, store) = (folder.path(), folder.path().join("metadata.redb"));
    assert!(failure(discard(data)).1.contains("holds no broker data"));
    run_broker(data, |broker| publish(broker, "old"));
    fs::copy(&store, data.join("older")).unwrap();
    let log = run_broker(data, |broker| publish(broker, "new"));
    assert!(!log.contains("older"), "{log}");
    assert!(text(discard(data)).contains("nothing to discard"));

    fs::rename(data.join("older"), &store).unwrap();
    run_broker(data, |_| {
        assert!(failure(discard(data)).1.contains("is in use"))
    });
    assert!(text(discard(data)).contains("the next start deletes"));
    let log = run_broker(data, |broker| {
        drop(broker.consume("old", MESSAGES, &["-s", "s"]))
    });
    assert!(
        log.contains("removing the entries of a deleted ledger"),
        "{log}"
    );
    assert!(!log.contains("older"), "{log}");
}
