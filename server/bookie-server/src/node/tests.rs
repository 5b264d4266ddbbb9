//! Whole bookies on loopback, with a metadata store in memory.

mod continuity;
mod identity;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use hulse_auto_recovery::restore::{self, Loss};
use hulse_auto_recovery::{Store, copy_count, decommission, marks, rebuild};
use hulse_bookkeeper_client::BookieConnection;
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{
    DigestType, Digester, EntryHeader, MasterKey, Request, Status, metadata,
};
use hulse_metadata_store::SharedStore;
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers::ledger_path;
use hulse_util::tls::ServerSettings;
use hulse_util::tls::test_certificates::TestCa;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Ending, Node, NodeSettings};
use crate::Settings;

const PERIOD: Duration = Duration::from_millis(10);

struct Cluster {
    keys: SharedStore,
    store: Store,
    directory: TempDir,
    recovery: hulse_auto_recovery::Settings,
    tls: Option<ServerSettings>,
    scrub_interval: Duration,
    over_replicated_wait: Duration,
    /// The creation time of new ledgers, or 0.
    time: i64,
}

struct Bookie {
    node: Node,
    address: Address,
    http: Address,
    session: u64,
}

async fn listen() -> (TcpListener, Address) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = Address::from_bookie_id(&listener.local_addr().unwrap().to_string());
    (listener, address.unwrap())
}

async fn wait_until(mut is_done: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_done().await {
            tokio::time::sleep(PERIOD).await;
        }
    };
    let limit = Duration::from_secs(120);
    tokio::time::timeout(limit, waiting).await.unwrap();
}

impl Cluster {
    fn new() -> Cluster {
        let keys = SharedStore::default();
        keys.set("/ledgers/INSTANCEID", Some("first".into()));
        Cluster {
            store: Store::in_memory(&keys).0,
            keys,
            directory: TempDir::new().unwrap(),
            tls: None,
            scrub_interval: Duration::ZERO,
            over_replicated_wait: PERIOD,
            time: 0,
            recovery: hulse_auto_recovery::Settings {
                retry_delay: PERIOD,
                open_ledger_grace_period: Duration::ZERO,
                ..Default::default()
            },
        }
    }

    async fn start(&self, id: &str, disk: &str) -> Result<Bookie, String> {
        self.start_at(id, disk, listen().await).await
    }

    async fn start_at(
        &self,
        id: &str,
        disk: &str,
        (listener, address): (TcpListener, Address),
    ) -> Result<Bookie, String> {
        let (http_listener, http) = listen().await;
        let settings = NodeSettings {
            id: id.to_owned(),
            address: address.clone(),
            server: Settings {
                data_directory: self.directory.path().join(disk),
                segment_bytes: 256 * 1024,
                frame_bytes_max: 64 * 1024,
                disk_usage_threshold: 1.0,
                disk_usage_low_threshold: 1.0,
                reader_threads: 1,
                requires_tls: self.tls.is_some(),
                tls: self.tls.clone(),
                ..Settings::default()
            },
            gc_interval: PERIOD,
            over_replicated_wait: self.over_replicated_wait,
            scrub_interval: self.scrub_interval,
            scrub_bytes_per_second: u64::MAX,
            runs_auto_recovery: id == "worker",
            recovery: self.recovery.clone(),
        };
        let (store, session) = Store::in_memory(&self.keys);
        let node = Node::start(&store, settings, listener, Some(http_listener)).await;
        Ok(Bookie {
            node: node.map_err(|error| error.to_string())?,
            address,
            http,
            session,
        })
    }

    async fn assert_refused(&self, id: &str, disk: &str, cause: &str) {
        let error = self.start(id, disk).await.err().unwrap_or_default();
        assert!(error.contains(cause), "{error:?}");
        assert!(!self.has(&format!("available/{id}")));
    }

    async fn accept_restore(&self) -> Vec<(i64, Loss)> {
        let (store, settings) = (&self.store, &self.recovery);
        let attempt = || restore::survey(store, settings, false, |_, _, _| false, |_| Ok(true));
        // The first attempt is interrupted, and has closed the open ledgers.
        attempt().await.unwrap();
        let survey = attempt().await.unwrap();
        restore::accept(&self.store, &survey).await.unwrap();
        (survey.lost.into_iter().map(|it| (it.ledger, it.loss))).collect()
    }

    fn has(&self, key: &str) -> bool {
        self.keys.get(&format!("/ledgers/{key}")).is_some()
    }

    /// Writes the metadata of a ledger that all of `ensemble` store. A closed one has one entry.
    fn name(&self, ledger: i64, ensemble: &[&str], is_closed: bool) {
        let size = ensemble.len() as u32;
        let quorum = Quorum {
            ensemble: size,
            write: size,
            ack: size,
        };
        let ensemble = ensemble.iter().map(|id| (*id).to_owned()).collect();
        let mut stored = metadata::open_ledger(quorum, ensemble, DigestType::Crc32c, b"", vec![]);
        stored.ctime = Some(self.time);
        if is_closed {
            stored = metadata::closed(stored, 0, 1);
        }
        (self.keys).set(&ledger_path(ledger), Some(metadata::encode(&stored)));
    }

    /// Ends a ledger with these entries on another bookie.
    fn close_with_second_fragment(&self, ledger: i64, bookie: &str, entries: std::ops::Range<i64>) {
        let path = ledger_path(ledger);
        let mut stored = metadata::decode(&self.keys.get(&path).unwrap()).unwrap();
        stored.segment.push(metadata::Segment {
            ensemble_member: vec![bookie.to_owned()],
            first_entry_id: entries.start,
        });
        let closed = metadata::closed(stored, entries.end - 1, entries.end.unsigned_abs());
        self.keys.set(&path, Some(metadata::encode(&closed)));
    }
}

impl Bookie {
    async fn ask(&self, request: Request) -> Result<Bytes, Status> {
        let mut connection = BookieConnection::new(self.address.clone(), None, 1 << 20);
        connection.exchange(&[request]).await.unwrap().remove(0)
    }

    async fn add(&self, ledger: i64, entry: i64) -> Result<(), Status> {
        self.ask(add_request(ledger, entry, false)).await.map(drop)
    }

    /// Stores an entry whatever the ledger's state is, as recovery does.
    async fn copy(&self, ledger: i64, entry: i64) -> Result<(), Status> {
        self.ask(add_request(ledger, entry, true)).await.map(drop)
    }

    async fn read(&self, ledger: i64, entry: i64) -> Result<(), Status> {
        let read = Request::Read {
            ledger,
            entry,
            fence: None,
            high_priority: false,
        };
        self.ask(read).await.map(drop)
    }

    async fn fence(&self, ledger: i64) -> Result<(), Status> {
        self.ask(fence_request(ledger)).await.map(drop)
    }

    /// Ends as in a crash: the store learns nothing until the session has expired.
    async fn kill(mut self, keys: &SharedStore) {
        self.node.membership.shutdown().await;
        self.node.tasks.shutdown().await;
        self.node.server.shutdown().await;
        keys.expire(self.session);
    }

    fn ledgers(&self) -> Vec<i64> {
        self.node.server.handle().ledgers()
    }

    async fn get(&self, path: &str) -> String {
        let mut socket = TcpStream::connect(self.http.to_string()).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: bookie\r\n\r\n");
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).await.unwrap();
        response
    }

    /// Waits until three more rounds of garbage collection have given up.
    async fn wait_for_gc_failures(&self) {
        let failures = async || {
            let (metrics, name) = (
                self.get("/metrics").await,
                "hulse_bookie_gc_failures_total ",
            );
            let value = metrics.lines().find_map(|line| line.strip_prefix(name));
            value.unwrap().parse::<u64>().unwrap()
        };
        let before = failures().await;
        wait_until(async || failures().await >= before + 3).await;
    }
}

fn add_request(ledger: i64, entry: i64, recovery: bool) -> Request {
    let header = EntryHeader {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length: entry.cast_unsigned() + 1,
    };
    Request::Add {
        master_key: MasterKey::new(b""),
        entry: Digester::new(DigestType::Crc32c, b"").encode(header, "x".into()),
        recovery,
        high_priority: false,
    }
}

fn fence_request(ledger: i64) -> Request {
    Request::Read {
        ledger,
        entry: -1,
        fence: Some(MasterKey::new(b"")),
        high_priority: true,
    }
}

fn rename(directory: &Path, from: &str, to: &str) {
    std::fs::rename(directory.join(from), directory.join(to)).unwrap();
}

#[tokio::test]
async fn only_its_own_disk_in_its_own_cluster_starts_a_bookie() {
    let cluster = Cluster::new();
    cluster.start("a", "disk").await.unwrap().node.stop().await;
    let (root, cookie) = (
        cluster.directory.path(),
        cluster.keys.get("/ledgers/cookies/a"),
    );
    let text = String::from_utf8_lossy(cookie.as_ref().unwrap()).into_owned();
    assert!(
        text.starts_with("5\nbookieHost: \"a\"\njournalDir: "),
        "{text}"
    );
    assert!(text.ends_with("instanceId: \"first\"\n"), "{text}");

    (cluster.assert_refused("a", "wiped", "has a cookie for another disk")).await;
    (cluster.assert_refused("b", "disk", "belongs to bookie a")).await;
    for part in ["disk/log", "disk/COOKIE"] {
        rename(root, part, "aside");
        (cluster.assert_refused("a", "disk", "both the cookie and the log")).await;
        rename(root, "aside", part);
    }
    std::fs::create_dir_all(root.join("apache/current")).unwrap();
    (cluster.assert_refused("c", "apache", "an Apache bookie")).await;

    for (instance, cause) in [(Some("second"), "holds second"), (None, "holds none")] {
        (cluster.keys).set("/ledgers/INSTANCEID", instance.map(Bytes::from));
        cluster.assert_refused("a", "disk", cause).await;
    }
    (cluster.assert_refused("c", "new", "initialize-cluster-metadata")).await;
    (cluster.keys).set("/ledgers/INSTANCEID", Some("first".into()));

    let flat = "2\norg.apache.bookkeeper.meta.FlatLedgerManagerFactory:1";
    cluster.keys.set("/ledgers/LAYOUT", Some(flat.into()));
    (cluster.assert_refused("a", "disk", "hierarchical layout")).await;
    cluster.keys.set("/ledgers/LAYOUT", None);

    cluster.keys.set("/ledgers/cookies/a", None);
    cluster.name(1, &["a"], true);
    (cluster.assert_refused("a", "disk", "no cookie of bookie a")).await;
    (cluster.assert_refused("a", "wiped", "is named by 1 ledgers")).await;

    cluster.keys.set("/ledgers/cookies/a", cookie);
    rename(root, "disk", "moved");
    cluster.start("a", "moved").await.unwrap().node.stop().await;
}

#[tokio::test]
async fn an_interrupted_first_start_is_completed() {
    let cluster = Cluster::new();
    for (id, has_key) in [("a", true), ("b", false)] {
        cluster.start(id, id).await.unwrap().node.stop().await;
        rename(&cluster.directory.path().join(id), "COOKIE", "COOKIE.new");
        if !has_key {
            cluster.keys.set(&format!("/ledgers/cookies/{id}"), None);
        }
        cluster.start(id, id).await.unwrap().node.stop().await;
        let file = std::fs::read(cluster.directory.path().join(id).join("COOKIE"));
        let key = cluster.keys.get(&format!("/ledgers/cookies/{id}"));
        assert_eq!(key.unwrap(), file.unwrap());
    }
}

#[tokio::test]
async fn the_registration_is_written_only_when_it_differs() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    let before = cluster.keys.writes("/ledgers/available");
    cluster.keys.expire(bookie.session);
    wait_until(async || cluster.has("available/a")).await;
    assert_eq!(cluster.keys.writes("/ledgers/available"), before + 1);
    bookie.node.stop().await;
}

#[tokio::test]
async fn the_registration_says_whether_the_bookie_runs_a_worker() {
    let cluster = Cluster::new();
    for (id, expected) in [("a", false), ("worker", true)] {
        let bookie = cluster.start(id, id).await.unwrap();
        let all = hulse_auto_recovery::bookies::Bookies::read(&cluster.store)
            .await
            .unwrap();
        assert_eq!(all.iter().any(|(_, it)| it.runs_auto_recovery), expected);
        bookie.node.stop().await;
    }
}

#[tokio::test]
async fn the_registration_follows_the_session_and_the_mode() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    let value = cluster.keys.get("/ledgers/available/a").unwrap();
    assert_eq!(
        Address::from_registration(&value),
        Some(bookie.address.clone())
    );
    for path in ["/heartbeat", "/api/v1/bookie/is_ready"] {
        assert!(bookie.get(path).await.ends_with("\r\n\r\nOK\n"));
    }
    assert!(bookie.get("/other").await.starts_with("HTTP/1.1 404"));

    cluster.keys.fail(Some("/ledgers/available"));
    cluster.keys.expire(bookie.session);
    let is_ready = async || {
        bookie
            .get("/api/v1/bookie/is_ready")
            .await
            .contains(" 200 ")
    };
    wait_until(async || !is_ready().await).await;
    cluster.keys.fail(None);
    wait_until(async || is_ready().await && cluster.has("available/a")).await;

    for is_read_only in [true, false] {
        bookie.node.server.handle().set_read_only(is_read_only);
        let keys = || ["available/readonly/a", "available/a"].map(|key| cluster.has(key));
        wait_until(async || keys() == [is_read_only, !is_read_only]).await;
        let state = bookie.get("/api/v1/bookie/state").await;
        assert!(state.contains(&format!("\"readOnly\":{is_read_only}")));
    }
    bookie.node.stop().await;
    assert!(!cluster.has("available/a"));
}

#[tokio::test]
async fn garbage_is_collected_only_if_the_store_proves_the_deletion() {
    let cluster = Cluster::new();
    let backup = {
        let bookie = cluster.start("a", "a").await.unwrap();
        let backup = cluster.keys.back_up();
        for ledger in 1..=3 {
            cluster.name(ledger, &["a"], true);
            bookie.copy(ledger, 0).await.unwrap();
        }
        cluster.keys.set(&ledger_path(1), None);
        wait_until(async || bookie.ledgers() == [2, 3]).await;

        cluster.keys.fail(Some("/ledgers/00"));
        bookie.wait_for_gc_failures().await;
        assert_eq!(bookie.ledgers(), [2, 3]);
        cluster.keys.fail(None);
        bookie.node.stop().await;
        backup
    };

    // The restored store has the same cookie and instance id, and none of the ledgers.
    cluster.keys.restore(backup);
    cluster.keys.set("/ledgers/available/a", None);
    let bookie = cluster.start("a", "a").await.unwrap();
    bookie.wait_for_gc_failures().await;
    assert!(bookie.ledgers().ends_with(&[2, 3]));
    cluster.accept_restore().await;
    wait_until(async || bookie.ledgers().is_empty()).await;
    bookie.node.stop().await;
}

#[tokio::test]
async fn garbage_is_found_without_reading_the_ledgers_that_stay() {
    let mut cluster = Cluster::new();
    cluster.over_replicated_wait = Duration::from_secs(86_400);
    let bookie = cluster.start("a", "a").await.unwrap();
    // The keys are in three directories.
    for ledger in [1, 2, 3, 10_001, 10_002, 1 << 32] {
        cluster.name(ledger, &["a"], true);
        bookie.copy(ledger, 0).await.unwrap();
    }
    cluster.keys.set(&ledger_path(1), None);
    wait_until(async || !bookie.ledgers().contains(&1)).await;
    let kept = [2, 10_002, 1 << 32];
    let reads = || kept.map(|ledger| cluster.keys.reads(&ledger_path(ledger)));
    // The first collection, which reads every key, is over once a second one has begun.
    cluster.keys.set(&ledger_path(3), None);
    wait_until(async || !bookie.ledgers().contains(&3)).await;
    let before = reads();
    cluster.keys.set(&ledger_path(10_001), None);
    wait_until(async || bookie.ledgers() == kept).await;
    assert_eq!(reads(), before);
    bookie.node.stop().await;
}

#[tokio::test]
async fn a_bookie_whose_store_is_replaced_deletes_nothing_and_ends() {
    let cluster = Cluster::new();
    let mut bookie = cluster.start("a", "a").await.unwrap();
    cluster.name(1, &["a"], true);
    bookie.copy(1, 0).await.unwrap();
    cluster.keys.restore(Cluster::new().keys.back_up());
    bookie.wait_for_gc_failures().await;
    assert_eq!(bookie.ledgers(), [1]);
    cluster.keys.set("/ledgers/cookies/a", Some("other".into()));
    assert!(matches!(bookie.node.ended().await, Ending::Failed(_)));
    bookie.node.stop().await;
}

#[tokio::test]
async fn a_surplus_copy_is_kept_while_the_others_are_in_doubt() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    (cluster.keys).set("/ledgers/available/up", Some(Bytes::new()));
    cluster.name(1, &["up"], false);
    cluster.name(2, &["down"], true);
    cluster.name(3, &["up"], true);
    marks::mark(&cluster.store, 3, &[]).await.unwrap();
    cluster.name(4, &["up"], true);
    let locks = marks::Locks::new(&cluster.store, "worker");
    assert_eq!(locks.acquire(4).await, Ok(true));
    cluster.keys.set(&ledger_path(5), Some("unreadable".into()));
    // Ledgers are examined in the order of their ids, so the last one shows a whole round.
    cluster.name(6, &["up"], true);
    for ledger in 1..=6 {
        bookie.copy(ledger, 0).await.unwrap();
    }
    wait_until(async || bookie.ledgers().len() < 6).await;
    assert_eq!(bookie.ledgers(), [1, 2, 3, 4, 5]);
    bookie.node.stop().await;
}

#[tokio::test]
async fn a_writer_is_refused_without_a_fence_unless_its_ledger_is_open() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    cluster.name(1, &["other"], true);
    cluster.keys.set(&ledger_path(2), Some("unreadable".into()));
    assert_eq!(bookie.add(1, 1).await, Err(Status::FENCED));
    assert_eq!(bookie.add(2, 0).await, Err(Status::IO));
    for missing in [3, -1] {
        assert_eq!(bookie.add(missing, 0).await, Err(Status::FENCED));
    }
    assert!(bookie.ledgers().is_empty());

    // A refusal is not remembered, and neither is a collected ledger.
    for ledger in [3, 4] {
        cluster.name(ledger, &["a"], false);
        assert_eq!(bookie.add(ledger, 0).await, Ok(()));
    }
    cluster.keys.set(&ledger_path(3), None);
    wait_until(async || bookie.ledgers() == [4]).await;
    assert_eq!(bookie.add(3, 1).await, Err(Status::FENCED));
    bookie.node.stop().await;

    // Entries on the disk do not replace the check.
    cluster.name(4, &["a"], true);
    let bookie = cluster.start("a", "a").await.unwrap();
    assert_eq!(bookie.add(4, 1).await, Err(Status::FENCED));
    bookie.node.stop().await;
}

#[tokio::test]
async fn only_unchecked_ledgers_wait_for_the_metadata_store() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    for ledger in [1, 2] {
        cluster.name(ledger, &["a"], false);
    }
    bookie.add(1, 0).await.unwrap();
    cluster.keys.fail(Some("/ledgers/00"));
    let adds = [(2, 0), (2, 1), (1, 1)].map(|(ledger, entry)| add_request(ledger, entry, false));
    let mut connection = BookieConnection::new(bookie.address.clone(), None, 1 << 20);
    let outage = async {
        wait_until(async || bookie.read(1, 1).await.is_ok()).await;
        assert_eq!(bookie.ledgers(), [1]);
        cluster.keys.fail(None);
    };
    let (results, ()) = tokio::join!(connection.exchange(&adds), outage);
    assert_eq!(results.unwrap(), vec![Ok(Bytes::new()); 3]);
    assert_eq!(bookie.read(2, 1).await, Ok(()));
    bookie.node.stop().await;
}

#[tokio::test]
async fn a_read_behind_a_check_that_fails_is_not_reported_as_a_bad_copy() {
    let cluster = Cluster::new();
    let bookie = cluster.start("a", "a").await.unwrap();
    cluster.keys.fail(Some("/ledgers/00"));
    let read = Request::Read {
        ledger: 1,
        entry: 0,
        fence: None,
        high_priority: false,
    };
    let mut connection = BookieConnection::new(bookie.address.clone(), None, 1 << 20);
    let results = connection.exchange(&[add_request(1, 0, false), read]).await;
    assert_eq!(results.unwrap(), [Err(Status::IO), Err(Status::NO_LEDGER)]);
    cluster.keys.fail(None);
    bookie.node.stop().await;
}

#[tokio::test]
async fn entries_from_after_its_replacement_do_not_hide_those_that_a_bookie_has_missed() {
    let cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    for (ledger, of_a) in [(1, [0, 1, 2, 3]), (2, [0, 2, 3, 4])] {
        cluster.name(ledger, &["a"], false);
        for entry in of_a {
            a.copy(ledger, entry).await.unwrap();
        }
        for entry in 3..5 {
            b.copy(ledger, entry).await.unwrap();
        }
        cluster.close_with_second_fragment(ledger, "b", 3..5);
    }
    let short = copy_count::find_quickly(&cluster.store, &cluster.recovery).await;
    assert_eq!(short.unwrap(), [(2, vec!["a".to_owned()])].into());
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn entries_of_a_fragment_that_has_moved_away_do_not_hide_a_gap_in_a_later_one() {
    let cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    for (ledger, of_b) in [(1, [0, 2, 3, 4]), (2, [0, 1, 2, 4])] {
        cluster.name(ledger, &["a"], false);
        for entry in 0..2 {
            a.copy(ledger, entry).await.unwrap();
        }
        for entry in of_b {
            b.copy(ledger, entry).await.unwrap();
        }
        cluster.close_with_second_fragment(ledger, "b", 2..5);
    }
    let short = copy_count::find_quickly(&cluster.store, &cluster.recovery).await;
    assert_eq!(short.unwrap(), [(2, vec!["b".to_owned()])].into());
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn a_new_disk_denies_nothing_until_it_is_rebuilt() {
    let cluster = Cluster::new();
    cluster.name(9, &["other"], true);
    let mut both = Vec::new();
    for id in ["a", "b"] {
        both.push(cluster.start(id, id).await.unwrap());
    }
    cluster.name(1, &["a", "b"], true);
    cluster.name(2, &["a", "b"], false);
    for bookie in both {
        for (ledger, entry) in [(1, 0), (2, 0), (2, 1)] {
            bookie.copy(ledger, entry).await.unwrap();
        }
        bookie.node.stop().await;
    }
    rebuild::allow(&cluster.store, "a").await.unwrap();

    // The second round shows that this lasts across a restart.
    for _ in 0..2 {
        let a = cluster.start("a", "new").await.unwrap();
        assert_eq!(a.read(1, 0).await, Err(Status::UNKNOWN_LEDGER_STATE));
        assert_eq!(a.read(2, 1).await, Err(Status::UNKNOWN_LEDGER_STATE));
        assert_eq!(a.add(2, 2).await, Err(Status::FENCED));
        assert_eq!(a.read(9, 0).await, Err(Status::NO_LEDGER));
        let readiness = a.get("/api/v1/bookie/is_ready").await;
        assert!(readiness.starts_with("HTTP/1.1 503"), "{readiness}");
        assert!(a.get("/heartbeat").await.starts_with("HTTP/1.1 200"));
        a.node.stop().await;
    }
    (cluster.assert_refused("a", "a", "another disk has taken")).await;

    let b = cluster.start("b", "b").await.unwrap();
    let a = cluster.start("a", "new").await.unwrap();
    wait_until(async || !cluster.has("underreplication/rebuilding/a")).await;
    let readiness = a.get("/api/v1/bookie/is_ready").await;
    assert!(readiness.starts_with("HTTP/1.1 200"), "{readiness}");
    a.node.stop().await;
    b.node.stop().await;
    let a = cluster.start("a", "new").await.unwrap();
    for (ledger, entry) in [(1, 0), (2, 0), (2, 1)] {
        assert_eq!(a.read(ledger, entry).await, Ok(()));
    }
    assert_eq!(a.read(2, 2).await, Err(Status::NO_ENTRY));
    assert_eq!(a.add(1, 1).await, Err(Status::FENCED));
    assert_eq!(a.add(2, 2).await, Err(Status::FENCED));
    a.node.stop().await;
}

#[tokio::test]
async fn a_decommissioned_bookie_hands_over_its_only_copies_and_ends() {
    let cluster = Cluster::new();
    let mut a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    cluster.name(1, &["a"], false);
    a.add(1, 0).await.unwrap();
    let mut ignore = |_| {};
    let done = decommission::run(&cluster.store, &cluster.recovery, "a", &mut ignore);
    done.await.unwrap();
    assert_eq!(a.node.ended().await, Ending::Decommissioned);
    a.node.stop().await;
    assert_eq!(b.read(1, 0).await, Ok(()));
    cluster
        .assert_refused("a", "a", "it was decommissioned")
        .await;
    cluster.start("a", "new").await.unwrap().node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn ledgers_move_between_bookies_that_require_certificates() {
    let mut cluster = Cluster::new();
    let plain = cluster.start("a", "a").await.unwrap();
    cluster.name(1, &["a"], false);
    plain.add(1, 0).await.unwrap();
    plain.node.stop().await;
    let ca = TestCa::new(&cluster.directory.path().join("ca"));
    cluster.tls = Some(ServerSettings {
        trust_certificates: Some(ca.certificate_path()),
        require_client_certificate: true,
        ..ca.server_settings()
    });
    cluster.recovery.tls = Some(ca.client_settings(Some("worker")));
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    let mut ignore = |_| {};
    let done = decommission::run(&cluster.store, &cluster.recovery, "a", &mut ignore);
    done.await.unwrap();
    assert_eq!(b.read(1, 0).await, Err(Status::UNAUTHORIZED));
    a.node.stop().await;
    b.node.stop().await;
    cluster.tls = None;
    let plain = cluster.start("b", "b").await.unwrap();
    assert_eq!(plain.read(1, 0).await, Ok(()));
    plain.node.stop().await;
}
