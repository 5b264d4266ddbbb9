//! Restores for which some bookies are lost, with the ledgers that are newer than the backup.

use crate::servers::restore::{TOPIC, publish};
use crate::servers::support::*;
use hulse_auto_recovery::Store;
use hulse_auto_recovery::ledger::{self, StoredLedger};
use hulse_model::paths::ledgers;
use hulse_test_servers::{Backup, Broker, Metadata, MetadataKind, Server};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// How the label of a ledger with the topic's entries begins.
const LEDGER_LABEL: &str = "managed-ledger pulsar/system/persistent/evolving, birth ";

/// Four bookies at 2/2/2, a topic that rolls over after five entries, and a backup from before its messages.
struct Cluster {
    broker: Broker,
    bookies: BTreeMap<String, Server>,
    store: Metadata,
    backup: Backup,
    published: u64,
}

/// A ledger of the topic's entries, as the metadata store has it before the restore.
#[derive(Clone, Debug)]
struct ClosedLedger {
    id: i64,
    entries: i64,
    bookies: Vec<String>,
}

impl Cluster {
    fn start() -> Cluster {
        let store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
        store.initialize().unwrap();
        let settings = [
            "managedLedgerDefaultEnsembleSize=2",
            "managedLedgerDefaultWriteQuorum=2",
            "managedLedgerDefaultAckQuorum=2",
            "managedLedgerMaxEntriesPerLedger=5",
            "managedLedgerMinLedgerRolloverTimeMinutes=0",
            "metadataStoreSessionTimeoutMillis=4000",
            // The tests count entries, and the client sends again if a session expires on a busy machine.
            "brokerDeduplicationEnabled=true",
        ];
        let mut bookies = BTreeMap::from(["b0", "b1", "b2", "b3"].map(|id| {
            let bookie = spawn_bookie(&store, &["zkTimeout=4000", &format!("bookieId={id}")]);
            (id.to_owned(), bookie)
        }));
        let mut broker = spawn_broker(&store, &settings);
        for server in bookies.values_mut().chain([&mut broker.server]) {
            wait_until_ready([server]);
        }
        let subscription = format!("/admin/v2/persistent/{TOPIC}/subscription/s");
        assert_eq!(http(&broker.http, "PUT", &subscription, "").0, 204);
        let backup = store.back_up(Path::new("")).unwrap();
        Cluster {
            broker,
            bookies,
            store,
            backup,
            published: 0,
        }
    }

    /// Publishes until `choose` finds a ledger. No number of messages guarantees one: ensembles are random,
    /// and a full ledger takes entries until the metadata store has created the next.
    fn publish_until(
        &mut self,
        choose: impl Fn(&[ClosedLedger]) -> Option<&ClosedLedger>,
    ) -> ClosedLedger {
        let mut chosen = None;
        eventually(|| {
            publish(&self.broker, self.published..self.published + 200);
            self.published += 200;
            chosen = choose(&self.closed_ledgers()).cloned();
            chosen.is_some()
        });
        chosen.unwrap()
    }

    /// Oldest first.
    fn closed_ledgers(&self) -> Vec<ClosedLedger> {
        let stored = tokio::runtime::Runtime::new().unwrap().block_on(async {
            let options = hulse_remote_metadata::Options::default();
            let remote = hulse_remote_metadata::connect(self.store.url(), &options).await;
            let keys = Store::new(remote.unwrap(), ledgers::ROOT);
            let ids = ledger::ids(&keys).await.unwrap();
            StoredLedger::read_all(&keys, &ids).await.unwrap()
        });
        let mut closed = Vec::new();
        for ledger in stored.into_iter().flatten() {
            if let Some((entries, _)) = ledger.size()
                && entries > 0
                && ledger.label().starts_with(LEDGER_LABEL)
            {
                closed.push(ClosedLedger {
                    id: ledger.id,
                    entries,
                    bookies: ledger.members().unwrap(),
                });
            }
        }
        closed.sort_by_key(|ledger| ledger.id);
        closed
    }

    /// Kills all servers, restores the backup, and starts all but the `lost` bookies. Returns the report.
    fn restore_without(&mut self, lost: &[String]) -> Value {
        self.broker.server.kill().unwrap();
        for bookie in self.bookies.values_mut() {
            bookie.kill().unwrap();
        }
        self.bookies.retain(|id, _| !lost.contains(id));
        self.store.restore(Path::new(""), &self.backup).unwrap();
        eventually(|| self.run(&["begin-restore"]).is_ok());
        for bookie in self.bookies.values_mut() {
            bookie.restart().unwrap();
        }
        let mut accept = vec!["accept-restore", "--json"];
        accept.extend(lost.iter().flat_map(|id| ["--lost", id]));
        let mut report = Err(String::new());
        eventually(|| {
            report = self.run(&accept);
            report.is_ok()
        });
        self.broker.server.restart().unwrap();
        wait_until_healthy(&self.broker.http);
        serde_json::from_str(&report.unwrap()).unwrap()
    }

    /// Runs a command of `hulse cluster`.
    fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let store = ["--metadata-store", self.store.url()];
        hulse(&[&["cluster"], arguments, &store].concat())
    }
}

fn sum_of_entries(ledgers: &Value) -> u64 {
    let is_of_topic = |ledger: &&Value| ledger["label"].as_str().unwrap().ends_with("evolving");
    let of_topic = ledgers.as_array().unwrap().iter().filter(is_of_topic);
    of_topic
        .filter_map(|ledger| ledger["entries"].as_u64())
        .sum()
}

#[test]
#[ignore = "needs ZooKeeper"]
fn newer_ledgers_get_back_the_copies_that_a_lost_bookie_had() {
    let mut cluster = Cluster::start();
    let newer = cluster.publish_until(|ledgers| ledgers.get(1));
    let report = cluster.restore_without(&newer.bookies[..1]);
    let published = cluster.published;
    assert_eq!(sum_of_entries(&report["kept"]), published, "{report}");
    assert_eq!(report["mayLackNewerLedgers"], false);
    eventually(|| cluster.run(&["check", "--repair"]).is_ok());

    // With two copies of each, the loss of one more bookie loses nothing.
    let other = cluster.bookies.get_mut(&newer.bookies[1]).unwrap();
    other.kill().unwrap();
    let (count, url) = (format!("-n{published}"), &cluster.broker.url);
    let received = hulse(&["consume", TOPIC, "-ss", &count, "--url", url]).unwrap();
    let expected = (0..published).map(|number| number.to_string());
    assert!(received.lines().eq(expected), "{received}");
}

/// A ledger that is newer than the backup, and whose bookies can be lost without the next two ledgers.
/// The next one is created while it is open, so only the one after that knows its size.
fn with_surviving_successors(ledgers: &[ClosedLedger]) -> Option<&ClosedLedger> {
    // The backup may have the first ledger.
    for [ledger, next, after_next] in ledgers.array_windows().skip(1) {
        let survives = |later: &ClosedLedger| {
            let mut bookies = later.bookies.iter();
            bookies.any(|bookie| !ledger.bookies.contains(bookie))
        };
        if ledger.bookies.len() == 2 && survives(next) && survives(after_next) {
            return Some(ledger);
        }
    }
    None
}

#[test]
#[ignore = "needs ZooKeeper"]
fn a_newer_ledger_that_only_lost_bookies_had_is_named() {
    let mut cluster = Cluster::start();
    let gone = cluster.publish_until(with_surviving_successors);
    let report = cluster.restore_without(&gone.bookies);

    let mut affected = report["ledgers"].as_array().unwrap().iter();
    let Some(named) = affected.find(|ledger| ledger["id"] == gone.id) else {
        panic!("{gone:?} is not in {report}");
    };
    assert_eq!(named["kind"], "missing", "{report}");
    assert_eq!(named["entries"], gone.entries, "{report}");
    // Of several lost ledgers in a row only the last are known, and nothing names the topic's last ledger.
    let known = sum_of_entries(&report["kept"]) + sum_of_entries(&report["ledgers"]);
    assert!(known <= cluster.published, "{report}");
    assert_eq!(report["mayLackNewerLedgers"], true);
}
