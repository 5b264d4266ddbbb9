//! Disks and metadata stores that go back in time, and disks that rot.

use std::process::Command;

use hulse_bookkeeper_wire::extensions::identity_request;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::recovery_keys::StoredGeneration;

use super::*;

const REBUILDING: &str = "underreplication/rebuilding/a";
const SUSPENDED: &str = "underreplication/restore";

impl Cluster {
    /// Overwrites the files of `to`. If they exist, they keep their identity, as in a snapshot.
    fn copy(&self, from: &str, to: &str) {
        let mut copy = Command::new("cp");
        copy.current_dir(self.directory.path());
        assert!(
            copy.args(["-R", &format!("{from}/."), to])
                .status()
                .unwrap()
                .success()
        );
    }

    fn last_entry(&self, ledger: i64) -> i64 {
        let stored = metadata::decode(&self.keys.get(&ledger_path(ledger)).unwrap());
        metadata::sealed_end(&stored.unwrap()).unwrap().0
    }

    fn generation(&self) -> u64 {
        let value = self.keys.get("/ledgers/underreplication/generations/a");
        StoredGeneration::decode(&value.unwrap_or_default()).number
    }

    /// Creates a ledger with the next id, and gives it entries on the bookies.
    async fn fill(&mut self, bookies: &[(&str, &Bookie)], entries: i64) -> i64 {
        self.time += 1;
        let ledger = restore::take_ledger_id(&self.store).await.unwrap();
        self.name(
            ledger,
            &Vec::from_iter(bookies.iter().map(|(id, _)| *id)),
            false,
        );
        for ((_, bookie), entry) in bookies
            .iter()
            .flat_map(|it| (0..entries).map(move |at| (it, at)))
        {
            bookie.add(ledger, entry).await.unwrap();
        }
        ledger
    }
}

impl Bookie {
    /// Asks as a broker does before it uses a new ledger id, or with a fence as its recovery does.
    async fn last_entry(&self, ledger: i64, fence: Option<MasterKey>) -> Result<(), Status> {
        let read = Request::Read {
            ledger,
            entry: LAST_ENTRY,
            fence,
            high_priority: false,
        };
        let mut connection = BookieConnection::new(self.address.clone(), None, 1 << 20);
        let results = connection.exchange(&[identity_request(), read]).await;
        results.unwrap().remove(1).map(drop)
    }
}

#[tokio::test]
async fn a_restored_disk_denies_nothing_until_it_has_its_entries_back() {
    for is_snapshot in [true, false] {
        let mut cluster = Cluster::new();
        let (a, b) = (
            cluster.start("a", "a").await.unwrap(),
            cluster.start("b", "b").await.unwrap(),
        );
        let ledger = cluster.fill(&[("a", &a), ("b", &b)], 1).await;
        a.kill(&cluster.keys).await;
        let mut a = cluster.start("a", "a").await.unwrap();
        assert!(!cluster.has(REBUILDING), "a crash is no restore");
        if !is_snapshot {
            // A copy is noticed even if the generation has not been raised since.
            a.node.membership.shutdown().await;
        }
        cluster.copy("a", "backup");
        let generation = cluster.generation();
        for bookie in [&a, &b] {
            bookie.add(ledger, 1).await.unwrap();
        }
        wait_until(async || !is_snapshot || cluster.generation() > generation).await;
        a.kill(&cluster.keys).await;
        b.node.stop().await;
        std::fs::remove_dir_all(cluster.directory.path().join("a/log/segments")).unwrap();
        cluster.copy("backup", "a");

        let a = cluster
            .start("a", if is_snapshot { "a" } else { "backup" })
            .await
            .unwrap();
        assert_eq!(a.read(ledger, 1).await, Err(Status::UNKNOWN_LEDGER_STATE));
        let b = cluster.start("b", "b").await.unwrap();
        wait_until(async || !cluster.has(REBUILDING)).await;
        assert_eq!(a.read(ledger, 1).await, Ok(()));
        assert_eq!(a.read(ledger, 2).await, Err(Status::NO_ENTRY));
        a.node.stop().await;
        b.node.stop().await;
    }
}

#[tokio::test]
async fn a_stopped_bookie_may_be_copied_and_the_original_is_then_outdated() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 1).await;
    a.node.stop().await;
    cluster.copy("a", "clone");
    let clone = cluster.start("a", "clone").await.unwrap();
    assert_eq!(clone.read(ledger, 1).await, Err(Status::NO_ENTRY));
    clone.add(ledger, 1).await.unwrap();
    clone.kill(&cluster.keys).await;

    // Its only copy is in doubt, so the ledger ends only with the operator's consent.
    let a = cluster.start("a", "a").await.unwrap();
    assert_eq!(a.read(ledger, 1).await, Err(Status::UNKNOWN_LEDGER_STATE));
    assert_eq!(cluster.accept_restore().await, [(ledger, Loss::EndUnknown)]);
    wait_until(async || !cluster.has(REBUILDING)).await;
    a.node.stop().await;
}

#[tokio::test]
async fn a_restore_closes_an_open_ledger_whose_bookies_are_given_up() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 1).await;
    a.kill(&cluster.keys).await;
    assert_eq!(cluster.accept_restore().await, [(ledger, Loss::EndUnknown)]);
}

#[tokio::test]
async fn a_restore_closes_and_checks_open_ledgers_without_an_ack_quorum() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    let whole = cluster.fill(&[("a", &a), ("b", &b)], 3).await;
    let with_gap = cluster.fill(&[("a", &a), ("b", &b)], 2).await;
    a.add(with_gap, 3).await.unwrap();
    b.kill(&cluster.keys).await;

    let lost = cluster.accept_restore().await;
    assert_eq!(lost, [(with_gap, Loss::Shortened)]);
    assert_eq!(cluster.last_entry(whole), 2);
    assert_eq!(cluster.last_entry(with_gap), 1);
    let marked = marks::list(&cluster.store).await.unwrap();
    assert_eq!(marked, [whole, with_gap]);
    a.node.stop().await;
}

#[tokio::test]
async fn a_bookie_stays_while_it_has_entries_that_restored_metadata_expects_elsewhere() {
    let cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    cluster.name(1, &["a"], false);
    a.add(1, 0).await.unwrap();
    let (store, settings) = (&cluster.store, &cluster.recovery);
    marks::mark(store, 1, &["b".to_owned()]).await.unwrap();
    cluster.name(1, &["b"], true);

    let refused = decommission::run(store, settings, "a", &mut |_| {}).await;
    let error = refused.unwrap_err().to_string();
    assert!(error.contains("entries of ledger 1"), "{error}");
    let repaired = hulse_auto_recovery::check::run(store, settings, true, &mut |_| {}).await;
    assert_eq!(repaired.unwrap().repaired.len(), 1);
    let removed = decommission::run(store, settings, "a", &mut |_| {}).await;
    removed.unwrap();
    assert_eq!(b.read(1, 0).await, Ok(()));
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn a_bookie_ends_when_a_clone_has_taken_over() {
    let cluster = Cluster::new();
    let mut a = cluster.start("a", "a").await.unwrap();
    cluster.copy("a", "clone");
    a.node.membership.shutdown().await;
    cluster.keys.expire(a.session);
    let clone = cluster.start("a", "clone").await.unwrap();
    let changes = cluster.store.changes(&[]).unwrap();
    let handle = a.node.server.handle();
    handle.context().changed.notify_one();
    (a.node.membership).spawn(std::sync::Arc::clone(&a.node.witness).keep(handle, changes));
    assert!(matches!(a.node.ended().await, Ending::Failed(reason) if reason.contains("a copy")));
    a.node.stop().await;
    assert!(cluster.has("available/a"));
    clone.node.stop().await;
}

#[tokio::test]
async fn a_restore_is_noticed_even_if_the_generation_was_not_raised_since_the_backup() {
    for is_id_reused in [false, true] {
        let mut cluster = Cluster::new();
        let mut a = cluster.start("a", "a").await.unwrap();
        a.node.membership.shutdown().await;
        let backup = cluster.keys.back_up();
        let ledger = cluster.fill(&[("a", &a)], 3).await;
        cluster.keys.restore(backup);
        let mut expected = vec![(ledger, Loss::Newer)];
        if is_id_reused {
            assert_eq!(cluster.fill(&[("a", &a)], 0).await, ledger);
            assert_eq!(a.add(ledger, 0).await, Err(Status::UNKNOWN_LEDGER_STATE));
            assert_eq!(a.fence(ledger).await, Err(Status::UNKNOWN_LEDGER_STATE));
            expected.push((ledger, Loss::Reused));
        }
        a.kill(&cluster.keys).await;

        let a = cluster.start("a", "a").await.unwrap();
        assert!(cluster.has(SUSPENDED) && cluster.has("available/readonly/a"));
        assert_eq!(a.read(ledger, 0).await, Err(Status::UNKNOWN_LEDGER_STATE));
        if !is_id_reused {
            a.wait_for_gc_failures().await;
        }
        assert_eq!(a.ledgers(), [ledger]);
        assert_eq!(cluster.accept_restore().await, expected);
        wait_until(async || a.ledgers().is_empty() && cluster.has("available/a")).await;
        assert_eq!(cluster.fill(&[("a", &a)], 1).await >> 32, 1);
        assert!(!cluster.has(SUSPENDED));
        a.node.stop().await;
    }
}

#[tokio::test]
async fn from_the_moment_of_a_restore_no_id_counts_as_unused_and_no_ledger_is_recovered() {
    let mut cluster = Cluster::new();
    let mut a = cluster.start("a", "a").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 0).await;
    let (backup, generation) = (cluster.keys.back_up(), cluster.generation());
    a.add(ledger, 0).await.unwrap();
    wait_until(async || cluster.generation() > generation).await;
    // The second raise shows that the disk has recorded the first.
    a.add(ledger, 1).await.unwrap();
    wait_until(async || cluster.generation() > generation + 1).await;
    a.node.membership.shutdown().await;
    let on_other_bookies = ledger + 1;
    assert_eq!(
        a.last_entry(on_other_bookies, None).await,
        Err(Status::NO_LEDGER)
    );

    // Takes the wake-up that an add may have left.
    let handle = a.node.server.handle();
    handle.context().changed.notify_one();
    handle.context().changed.notified().await;

    cluster.keys.restore(backup);
    let (fence, refused) = (Some(MasterKey::new(b"")), Err(Status::READ_ONLY));
    assert_eq!(a.last_entry(on_other_bookies, None).await, refused);
    assert_eq!(a.last_entry(ledger, fence).await, refused);
    assert_eq!(a.last_entry(ledger, None).await, Ok(()));

    // No watch tells this witness of the restore.
    let changes = cluster.store.changes(&[]).unwrap();
    (a.node.membership).spawn(std::sync::Arc::clone(&a.node.witness).keep(handle, changes));
    let before_its_next_check = Duration::from_secs(20);
    let suspension = wait_until(async || cluster.has(SUSPENDED));
    let noticed = tokio::time::timeout(before_its_next_check, suspension).await;
    assert!(noticed.is_ok(), "the refusals have not woken the witness");
    assert_eq!(a.last_entry(on_other_bookies, None).await, refused);
    assert_eq!(a.last_entry(ledger, fence).await, Ok(()));

    cluster.accept_restore().await;
    assert_eq!(a.last_entry(1 << 32, None).await, Err(Status::NO_LEDGER));
    a.node.stop().await;
}

#[tokio::test]
async fn a_bookie_that_cannot_read_its_generation_denies_no_id_and_lets_no_ledger_be_recovered() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 1).await;
    let (unused, fence) = (ledger + 1, Some(MasterKey::new(b"")));

    cluster.keys.fail(Some("/ledgers"));
    let answers = tokio::join!(a.last_entry(unused, None), a.last_entry(ledger, fence));
    assert_eq!(answers, (Err(Status::READ_ONLY), Err(Status::READ_ONLY)));
    assert_eq!(a.last_entry(ledger, None).await, Ok(()));

    cluster.keys.fail(None);
    assert_eq!(a.last_entry(unused, None).await, Err(Status::NO_LEDGER));
    assert_eq!(a.last_entry(ledger, fence).await, Ok(()));
    a.node.stop().await;
}

#[tokio::test]
async fn a_restore_reports_ledgers_deleted_since_and_lets_a_newer_bookie_join() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let (deleted, kept) = (
        cluster.fill(&[("a", &a)], 2).await,
        cluster.fill(&[("a", &a)], 2).await,
    );
    cluster.time = 1;
    cluster.name(deleted, &["a"], true);
    cluster.time = 2;
    let backup = cluster.keys.back_up();
    cluster.keys.set(&ledger_path(deleted), None);
    let b = cluster.start("b", "b").await.unwrap();
    let newer = cluster.fill(&[("b", &b)], 1).await;
    wait_until(async || a.ledgers() == [kept]).await;
    b.node.stop().await;

    cluster.keys.restore(backup);
    (cluster.assert_refused("b", "b", "hulse cluster begin-restore")).await;
    restore::suspend(&cluster.store, "test", None)
        .await
        .unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    let expected = [(deleted, Loss::Deleted), (newer, Loss::Newer)];
    assert_eq!(cluster.accept_restore().await, expected);
    wait_until(async || cluster.has("available/a") && b.ledgers().is_empty()).await;
    assert_eq!(a.read(kept, 1).await, Ok(()));
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn a_repeated_acceptance_keeps_the_newer_ledgers_below_one_that_it_has_kept() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    cluster.fill(&[("a", &a)], 1).await;
    let backup = cluster.keys.back_up();
    let lower = cluster.fill(&[("a", &a)], 1).await;
    let higher = cluster.fill(&[("a", &a)], 1).await;
    cluster.keys.restore(backup);
    let (store, settings) = (&cluster.store, &cluster.recovery);
    restore::suspend(store, "test", None).await.unwrap();

    let is_wanted = |ledger, _: &str, is_current| ledger >= lower && is_current;
    let attempt = || restore::survey(store, settings, false, is_wanted, |_| Ok(true));
    let interrupted = attempt().await.unwrap();
    interrupted.salvage[&higher].keep(store).await.unwrap();
    // Each attempt takes an id, so the counter soon passes the kept ledger.
    for _ in 0..3 {
        let repeated = attempt().await.unwrap();
        assert_eq!(
            Vec::from_iter(repeated.salvage.into_keys()),
            [lower, higher]
        );
    }
    a.node.stop().await;
}

#[tokio::test]
async fn an_open_ledger_without_a_label_on_its_bookies_is_kept_by_the_one_in_its_metadata() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 3).await;
    let (path, label) = (ledger_path(ledger), "managed-ledger t/n/persistent/orders");
    let mut stored = metadata::decode(&cluster.keys.get(&path).unwrap()).unwrap();
    stored.custom_metadata = metadata::custom_of_label(label);
    cluster.keys.set(&path, Some(metadata::encode(&stored)));

    let (store, settings) = (&cluster.store, &cluster.recovery);
    let is_wanted = |_, found: &str, _| found == label;
    let survey = restore::survey(store, settings, false, is_wanted, |_| Ok(true));
    assert_eq!(survey.await.unwrap().salvage[&ledger].end.entries, 3);
    a.node.stop().await;
}

#[tokio::test]
async fn a_lock_in_the_backup_does_not_outlast_the_restore() {
    let cluster = Cluster::new();
    let store = &cluster.store;
    marks::prepare(store).await.unwrap();
    let earlier = marks::Locks::new(store, "worker");
    assert_eq!(earlier.acquire(1).await, Ok(true));
    restore::suspend(store, "test", None).await.unwrap();
    cluster.accept_restore().await;
    let later = marks::Locks::new(store, "worker");
    assert_eq!(later.acquire(1).await, Ok(true));
}

#[tokio::test]
async fn a_ledger_that_has_moved_since_the_backup_is_marked_and_not_given_up() {
    let cluster = Cluster::new();
    let (a, b) = (
        cluster.start("a", "a").await.unwrap(),
        cluster.start("b", "b").await.unwrap(),
    );
    cluster.name(1, &["a"], true);
    let backup = cluster.keys.back_up();
    cluster.name(1, &["b"], true);
    let generation = cluster.keys.get("/ledgers/underreplication/generations/b");
    b.copy(1, 0).await.unwrap();
    wait_until(async || cluster.keys.get("/ledgers/underreplication/generations/b") != generation)
        .await;
    cluster.keys.restore(backup);
    assert_eq!(cluster.accept_restore().await, []);
    assert_eq!(marks::list(&cluster.store).await.unwrap(), [1]);
    assert_eq!(b.ledgers(), [1]);
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn a_repair_finds_an_entry_on_a_member_that_the_backup_names_for_other_entries() {
    let cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    cluster.name(1, &["b"], false);
    b.add(1, 0).await.unwrap();
    let striped = Quorum {
        ensemble: 2,
        write: 1,
        ack: 1,
    };
    let ensemble = vec!["a".to_owned(), "b".to_owned()];
    let mut restored = metadata::open_ledger(striped, ensemble, DigestType::Crc32c, b"", vec![]);
    restored.ctime = Some(cluster.time);
    let restored = metadata::encode(&metadata::closed(restored, 0, 1));
    cluster.keys.set(&ledger_path(1), Some(restored));

    let (store, settings) = (&cluster.store, &cluster.recovery);
    let checked = hulse_auto_recovery::check::run(store, settings, true, &mut |_| {}).await;
    assert_eq!(checked.unwrap().repaired.len(), 1);
    assert_eq!(a.read(1, 0).await, Ok(()));
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn an_open_ledger_is_followed_to_bookies_that_the_backup_does_not_name() {
    let mut cluster = Cluster::new();
    let (a, b) = (
        cluster.start("a", "a").await.unwrap(),
        cluster.start("b", "b").await.unwrap(),
    );
    let ledger = cluster.fill(&[("a", &a)], 2).await;
    let backup = cluster.keys.back_up();
    cluster.name(ledger, &["b"], false);
    for entry in [2, 3, 5] {
        b.add(ledger, entry).await.unwrap();
    }
    cluster.keys.restore(backup);
    assert_eq!(cluster.accept_restore().await, [(ledger, Loss::Shortened)]);
    assert_eq!(cluster.last_entry(ledger), 3);
    assert_eq!(marks::list(&cluster.store).await.unwrap(), [ledger]);
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn a_ledger_that_no_key_of_the_backup_lists_is_kept_although_its_end_is_in_doubt() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let b = cluster.start("b", "b").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 0).await;
    let backup = cluster.keys.back_up();
    cluster.name(ledger, &["b"], false);
    b.add(ledger, 0).await.unwrap();
    cluster.keys.restore(backup);
    a.kill(&cluster.keys).await;

    let (store, settings) = (&cluster.store, &cluster.recovery);
    restore::suspend(store, "test", None).await.unwrap();
    let survey = restore::survey(store, settings, false, |_, _, _| true, |_| Ok(true));
    let survey = survey.await.unwrap();
    assert_eq!(survey.lost[0].loss, Loss::EndUnknown);
    assert_eq!(survey.salvage[&ledger].end.entries, 1);
    b.node.stop().await;
}

#[tokio::test]
async fn an_accepted_restore_keeps_what_only_one_bookie_has() {
    // The other was restored together with the store, and so denies the entries.
    let mut cluster = Cluster::new();
    let (a, b) = (
        cluster.start("a", "a").await.unwrap(),
        cluster.start("b", "b").await.unwrap(),
    );
    let mut ledgers = Vec::new();
    for bookie in [&a, &b, &a, &b] {
        let ledger = cluster.fill(&[("a", &a), ("b", &b)], 1).await;
        for entry in 1..5 {
            bookie.add(ledger, entry).await.unwrap();
        }
        ledgers.push(ledger);
    }
    assert_eq!(cluster.accept_restore().await, []);
    assert!(ledgers.iter().all(|it| cluster.last_entry(*it) == 4));
    a.node.stop().await;
    b.node.stop().await;
}

#[tokio::test]
async fn a_restored_log_is_noticed_and_a_damaged_cookie_version_is_not_believed() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let ledger = cluster.fill(&[("a", &a)], 1).await;
    a.node.stop().await;
    cluster.copy("a/log", "backup");
    std::fs::write(cluster.directory.path().join("a/COOKIE.version"), "4\n").unwrap();
    let a = cluster.start("a", "a").await.unwrap();
    assert_eq!(a.add(ledger, 1).await, Ok(()));
    a.node.stop().await;
    std::fs::remove_dir_all(cluster.directory.path().join("a/log")).unwrap();
    cluster.copy("backup", "a/log");
    let a = cluster.start("a", "a").await.unwrap();
    assert_eq!(a.read(ledger, 1).await, Err(Status::UNKNOWN_LEDGER_STATE));
    a.node.stop().await;
}

#[tokio::test]
async fn the_scrub_finds_a_flipped_bit_that_nobody_reads() {
    let mut cluster = Cluster::new();
    let a = cluster.start("a", "a").await.unwrap();
    let intact = cluster.fill(&[("a", &a)], 3).await;
    let ledger = cluster.fill(&[("a", &a)], 0).await;
    let payload = b"a payload that can be found";
    for entry in 0..3 {
        let header = EntryHeader {
            ledger,
            entry,
            last_confirmed: -1,
            length: 0,
        };
        let body = Bytes::from_static(if entry == 1 { payload } else { b"x" });
        let mut add = add_request(ledger, entry, false);
        if let Request::Add { entry, .. } = &mut add {
            *entry = Digester::new(DigestType::Crc32c, b"").encode(header, body);
        }
        a.ask(add).await.unwrap();
    }
    a.node.stop().await;
    for file in std::fs::read_dir(cluster.directory.path().join("a/log/segments")).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(payload.len()).position(|it| it == payload) {
            bytes[at] ^= 1;
            std::fs::write(path, bytes).unwrap();
        }
    }
    cluster.scrub_interval = PERIOD;
    let a = cluster.start("a", "a").await.unwrap();
    wait_until(async || marks::list(&cluster.store).await.unwrap() == [ledger]).await;
    assert_eq!(a.read(intact, 1).await, Ok(()));
    a.node.stop().await;
}

#[tokio::test]
async fn restoring_one_backup_twice_does_not_reuse_the_ids_of_deleted_ledgers() {
    let mut cluster = Cluster::new();
    cluster.start("a", "a").await.unwrap().node.stop().await;
    let mut last = 0;
    for backup in [cluster.keys.back_up(), cluster.keys.back_up()] {
        cluster.keys.restore(backup);
        restore::suspend(&cluster.store, "test", None)
            .await
            .unwrap();
        let a = cluster.start("a", "a").await.unwrap();
        let handle = a.node.server.handle();
        handle.delete_ledgers(handle.ledgers()).await;
        assert_eq!(cluster.accept_restore().await, []);
        wait_until(async || !handle.context().mode.is_suspended()).await;
        let ledger = cluster.fill(&[("a", &a)], 1).await;
        assert!(ledger >> 32 > last >> 32, "{ledger} after {last}");
        last = ledger;
        // Garbage collection waits for the same.
        let witness = &a.node.witness;
        wait_until(async || {
            (witness.confirm_deletion(vec![ledger], &handle).await).is_ok_and(|it| it == [ledger])
        })
        .await;
        drop(handle);
        a.node.stop().await;
    }
}
