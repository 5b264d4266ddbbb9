//! The client against Apache's bookies, shell and auto-recovery.

mod session;

use std::sync::LazyLock;

use hulse_bookkeeper_client::{Settings, start};
use hulse_ledger_store::{LedgerError, suite};
use hulse_model::ledger::Quorum;
use hulse_test_servers::{Metadata, MetadataKind, Storage};

use session::{RUNTIME, Session, body, connect_metadata, put, wait_until};

static SHARED: LazyLock<Storage> =
    LazyLock::new(|| Storage::shared(MetadataKind::ZooKeeper).unwrap());

fn settings(ensemble: u32, write: u32, ack: u32) -> Settings {
    Settings {
        default_quorum: Quorum {
            ensemble,
            write,
            ack,
        },
        ..Settings::default()
    }
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn the_ledger_store_suite_passes() {
    for settings in [settings(3, 3, 2), settings(4, 2, 2)] {
        suite::run(|| Box::new(Session::new(&SHARED.metadata, settings.clone())));
    }
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn large_and_small_entries_are_written_and_read_back() {
    let mut session = Session::new(&SHARED.metadata, settings(3, 2, 2));
    let sizes = [0, 1, 4095, 4096, 70_000].repeat(60);
    let sizes = [&sizes[..], &[5 * 1024 * 1024; 2]].concat();
    let bodies: Vec<_> = (0..)
        .zip(sizes)
        .map(|(entry, size)| body(entry, size))
        .collect();
    let mut ledger = session.create().unwrap();
    session.send(&mut ledger, bodies.clone());
    session.confirm(&ledger);
    // The second read follows the check for room in the sink.
    for _ in 0..2 {
        assert!(session.read_all(ledger.id) == bodies);
    }
    let (sender, receiver) = std::sync::mpsc::channel();
    session
        .store
        .ping(Box::new(move || sender.send(()).unwrap()));
    receiver.recv().unwrap();
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn another_writer_is_fenced() {
    let [mut writer, mut other] =
        [(); 2].map(|()| Session::new(&SHARED.metadata, settings(3, 3, 2)));
    let mut ledger = writer.create().unwrap();
    writer.append(&mut ledger, 100);
    assert_eq!(other.recover(ledger.id), (99, ledger.length));
    writer.send(&mut ledger, vec![body(100, 10)]);
    assert_eq!(
        writer.next_append(),
        (100, Err(LedgerError::Fenced(ledger.id)))
    );
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn apaches_shell_reads_our_ledgers() {
    let mut session = Session::new(&SHARED.metadata, settings(3, 2, 2));
    let mut ledger = session.create().unwrap();
    session.send(
        &mut ledger,
        (0..7)
            .map(|entry| format!("entry-{entry}").into())
            .collect(),
    );
    session.confirm(&ledger);
    session.seal(&ledger);
    let arguments = ["readledger", "-m", "-l", &ledger.id.to_string()];
    let output = SHARED.metadata.bookkeeper_shell(&arguments).unwrap();
    assert!(
        (0..7).all(|entry| output.contains(&format!("entry-{entry}"))),
        "{output}"
    );
}

/// Also checks that both clients take their ids from one sequence.
fn read_apaches_ledgers(metadata: &Metadata) {
    let mut session = Session::new(metadata, Settings::default());
    let before = session.create().unwrap().id;
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/servers/WriteLedgers.java"
    );
    let output = metadata.run_bookkeeper_program(source).unwrap();
    let ids = output
        .lines()
        .filter_map(|line| line.strip_prefix("ledger "));
    let ledgers: Vec<i64> = ids.map(|id| id.parse().unwrap()).collect();
    assert_eq!(ledgers.len(), 4, "{output}");
    let after = session.create().unwrap().id;
    let expected: Vec<_> = (10..60).map(|number| format!("entry-{number}")).collect();
    for ledger in ledgers {
        assert!(before < ledger && ledger < after);
        assert_eq!(session.recover(ledger), (49, 50 * 8));
        assert_eq!(session.read_all(ledger), expected);
    }
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn we_recover_and_read_the_ledgers_of_apaches_client() {
    read_apaches_ledgers(&SHARED.metadata);
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn an_unsupported_layout_is_refused() {
    let metadata = connect_metadata(&SHARED.metadata);
    let layout = "2\norg.apache.bookkeeper.meta.FlatLedgerManagerFactory:1";
    put(&*metadata, "/flat-ledgers/LAYOUT", layout);
    let ledgers_root = "/flat-ledgers".to_owned();
    let started = RUNTIME.block_on(start(
        metadata,
        Settings {
            ledgers_root,
            ..Settings::default()
        },
    ));
    assert!(
        started
            .err()
            .unwrap()
            .to_string()
            .contains("FlatLedgerManagerFactory")
    );
}

/// One scenario, because it needs bookies of its own. They use Pulsar's metadata driver.
#[test]
#[ignore = "needs etcd and bookies"]
fn a_ledger_survives_dying_bookies_and_is_repaired_by_auto_recovery() {
    let Storage {
        mut bookies,
        metadata,
        ..
    } = Storage::start(MetadataKind::Etcd, 4).unwrap();
    read_apaches_ledgers(&metadata);
    let mut session = Session::new(
        &metadata,
        Settings {
            unconfirmed_bytes_max: 10_000,
            ..settings(3, 3, 2)
        },
    );
    let mut ledger = session.create().unwrap();
    session.append(&mut ledger, 100);
    let ensemble = session.bookies_of(ledger.id);
    bookies.sort_by_key(|bookie| !ensemble.contains(bookie.address()));

    // Without an ack quorum, appends wait and the client saturates.
    bookies[..2]
        .iter()
        .for_each(|bookie| bookie.pause().unwrap());
    assert!(!session.client.is_saturated());
    session.send_next(&mut ledger, 100);
    assert!(session.client.is_saturated());
    bookies[..2]
        .iter()
        .for_each(|bookie| bookie.resume().unwrap());
    session.confirm(&ledger);
    assert!(!session.client.is_saturated());

    // With a spare.
    session.send_next(&mut ledger, 1000);
    bookies[0].kill().unwrap();
    session.confirm(&ledger);
    wait_until("the first ensemble change", || {
        session.append(&mut ledger, 1);
        session.stats().ensemble_changes == 1
    });
    assert!(session.bookies_of(ledger.id).contains(bookies[3].address()));

    // Without one.
    session.send_next(&mut ledger, 1000);
    bookies[1].kill().unwrap();
    session.confirm(&ledger);
    wait_until("the registrations to expire", || {
        session.append(&mut ledger, 1);
        session.stats().writable_bookies == 2
    });
    // A new ledger names a dead bookie, and Apache's auto-recovery must be able to repair that too.
    let mut second = session.create().unwrap();
    session.append(&mut second, 10);
    session.seal(&second);
    assert_eq!(session.bookies_of(second.id).len(), 3);
    session.append(&mut ledger, 100);

    // Auto-recovery fences an open ledger on a dead bookie only after its grace period.
    let settings = [
        "autoRecoveryDaemonEnabled=true",
        "openLedgerRereplicationGracePeriod=2000",
    ];
    let added = std::thread::scope(|scope| {
        let starting = scope.spawn(|| metadata.start_bookies(1, &settings).unwrap());
        wait_until("the new bookie", || {
            session.append(&mut ledger, 1);
            starting.is_finished()
        });
        starting.join().unwrap()
    });
    wait_until("the new bookie to join the ensemble", || {
        session.append(&mut ledger, 1);
        session.bookies_of(ledger.id).contains(added[0].address())
    });
    session.seal(&ledger);
    wait_until("auto-recovery", || {
        let mut named = session.bookies_of(ledger.id);
        named.extend(session.bookies_of(second.id));
        !bookies[..2]
            .iter()
            .any(|dead| named.contains(dead.address()))
    });

    // Only the new bookie is left, which the cached metadata does not name for most entries.
    bookies[2..]
        .iter_mut()
        .for_each(|bookie| bookie.kill().unwrap());
    let expected: Vec<_> = (0..ledger.count).map(|entry| body(entry, 200)).collect();
    assert!(session.read_all(ledger.id) == expected);
    assert_eq!(session.stats().add_errors, 0);
}

#[test]
#[ignore = "needs ZooKeeper, etcd and bookies"]
fn tls_is_used_only_if_both_sides_verify_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let new_ca =
        |name| hulse_util::tls::test_certificates::TestCa::new(&directory.path().join(name));
    let (ca, other) = (new_ca("ca"), new_ca("other"));
    let metadata = Metadata::start(MetadataKind::Etcd, 1).unwrap();
    metadata.initialize().unwrap();
    let _bookies = metadata.start_tls_bookies(1, &ca).unwrap();
    let mut tls = ca.client_settings(Some("broker"));
    let mut session = Session::with_tls(&metadata, settings(1, 1, 1), Some(&tls));
    let bodies = vec![body(0, 1), body(1, 5 * 1024 * 1024), body(2, 70_000)];
    let mut ledger = session.create().unwrap();
    session.send(&mut ledger, bodies.clone());
    session.confirm(&ledger);
    assert!(session.read_all(ledger.id) == bodies);

    tls.trust_certificates = Some(other.certificate_path());
    for (metadata, tls) in [
        (&metadata, tls),
        (&metadata, ca.client_settings(None)),
        // These bookies have no TLS, and the client must not fall back to a plain connection.
        (&SHARED.metadata, ca.client_settings(Some("broker"))),
    ] {
        let mut session = Session::with_tls(metadata, settings(1, 1, 1), Some(&tls));
        // A creation already asks the bookies.
        let error = session.create().err().unwrap().to_string();
        assert!(error.contains("not enough bookies"), "{error}");
    }
}
