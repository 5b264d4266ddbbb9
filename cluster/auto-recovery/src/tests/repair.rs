use crate::Store;
use std::time::{Duration, Instant};

use hulse_bookkeeper_wire::{Request, Status, metadata};
use hulse_model::paths::ledgers::ledger_path;

use super::fixture::{Cluster, entry};
use crate::copy::Copier;
use crate::lane::Attempt;
use crate::marks::Locks;

/// Ledger 1 has ten entries on `b0` and `b1`, and `b0` is lost.
async fn with_lost_bookie(bookies: usize) -> Cluster {
    let cluster = Cluster::start(bookies).await;
    cluster.write_closed(1, &[(&[0, 1], 10)]);
    cluster.destroy(0);
    cluster.mark(1, &[0]).await;
    cluster
}

fn is_add_of(request: &Request, id: i64) -> bool {
    matches!(request, Request::Add { entry, .. } if entry.header().entry == id)
}

#[tokio::test]
async fn only_the_lost_stripes_are_copied_and_the_new_bookie_is_fenced() {
    let cluster = Cluster::start(4).await;
    cluster.write_closed(1, &[(&[0, 1, 2], 7), (&[2, 0, 1], 4), (&[1, 2, 0], 0)]);
    let lost = cluster.entries(0, 1);
    cluster.destroy(0);
    cluster.mark(1, &[0]).await;
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    assert_eq!(cluster.ensembles(1), "b3 b1 b2 | b2 b3 b1 | b1 b2 b3");
    assert_eq!(lost, [0, 2, 3, 5, 6, 7, 9, 10]);
    assert_eq!(cluster.entries(3, 1), lost);
    assert_eq!(cluster.add(3, 1, 11), Err(Status::FENCED));
    assert!(cluster.marked().await.is_empty());
}

#[tokio::test]
async fn a_failure_at_any_request_changes_nothing_and_the_next_worker_finishes() {
    // Ten adds and the fence.
    for failing in 0..11 {
        let cluster = with_lost_bookie(3).await;
        let mut requests = 0..;
        cluster.bookie(2).hook = Some(Box::new(move |_| {
            (requests.next() == Some(failing)).then_some(Status::IO)
        }));
        let error = cluster.attempt(1).await.unwrap_err().to_string();
        assert!(error.contains("b2: I/O error"), "{error}");
        assert_eq!(cluster.ensembles(1), "b0 b1");
        assert_eq!(cluster.marked().await, [1]);
        assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
        assert_eq!(cluster.entries(2, 1).len(), 10);
    }
}

#[tokio::test]
async fn a_damaged_or_misplaced_entry_is_not_copied() {
    let mut flipped = entry(1, 4).to_bytes().to_vec();
    flipped[100] ^= 1;
    for stored in [
        flipped.into(),
        entry(1, 5).to_bytes(),
        entry(2, 4).to_bytes(),
    ] {
        let cluster = with_lost_bookie(3).await;
        cluster.replace_entry(1, 1, 4, Some(stored));
        let error = cluster.attempt(1).await.unwrap_err().to_string();
        assert!(error.contains("copy of entry 4"), "{error}");
        assert!(error.contains("b1: digest mismatch"), "{error}");
        assert_eq!(cluster.ensembles(1), "b0 b1");
        assert_eq!(cluster.marked().await, [1]);
    }
}

#[tokio::test]
async fn a_mark_added_during_the_repair_survives() {
    let cluster = with_lost_bookie(3).await;
    let keys = cluster.keys.clone();
    cluster.bookie(2).hook = Some(Box::new(move |request| {
        if is_add_of(request, 5) {
            let path = "/ledgers/underreplication/ledgers/0000/0000/0000/0001/urL0000000001";
            keys.set(path, Some("replica: \"b0\"\nreplica: \"b1\"\n".into()));
        }
        None
    }));
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Later(Duration::ZERO)));
    assert_eq!(cluster.marked_bookies(1).await.len(), 2);
}

#[tokio::test]
async fn a_copy_does_not_count_if_the_ledger_was_written_meanwhile() {
    let cluster = with_lost_bookie(3).await;
    let keys = cluster.keys.clone();
    cluster.bookie(2).hook = Some(Box::new(move |request| {
        if is_add_of(request, 5) {
            keys.set(&ledger_path(1), keys.get(&ledger_path(1)));
        }
        None
    }));
    let error = cluster.attempt(1).await.unwrap_err().to_string();
    assert!(error.contains("has changed meanwhile"), "{error}");
    assert_eq!(cluster.ensembles(1), "b0 b1");
}

#[tokio::test]
async fn a_bookie_that_leaves_during_the_copy_replaces_none() {
    let cluster = with_lost_bookie(3).await;
    let keys = cluster.keys.clone();
    cluster.bookie(2).hook = Some(Box::new(move |request| {
        if is_add_of(request, 9) {
            keys.set("/ledgers/available/b2", None);
        }
        None
    }));
    let error = cluster.attempt(1).await.unwrap_err().to_string();
    assert!(error.contains("b2 is no longer writable"), "{error}");
    assert_eq!(cluster.ensembles(1), "b0 b1");
    assert_eq!(cluster.marked().await, [1]);
}

#[tokio::test]
async fn a_locked_ledger_is_left_alone_until_the_holder_dies() {
    let cluster = with_lost_bookie(3).await;
    let (other, session) = Store::in_memory(&cluster.keys);
    assert_eq!(Locks::new(&other, "other").acquire(1).await, Ok(true));
    assert!(matches!(cluster.attempt(1).await, Ok(Attempt::Later(_))));
    assert!(cluster.entries(2, 1).is_empty());
    cluster.keys.expire(session);
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    let lock = "/ledgers/underreplication/locks/urL0000000001";
    assert_eq!(cluster.keys.get(lock), None);
}

#[tokio::test]
async fn an_open_ledger_is_closed_only_after_the_grace_period_and_with_a_spare() {
    let mut cluster = Cluster::start(4).await;
    cluster.write_open(1, &[(&[0, 2], 3), (&[0, 1], 5)]);
    cluster.destroy(0);
    [2, 3]
        .into_iter()
        .for_each(|index| cluster.register(index, "available/readonly"));
    cluster.mark(1, &[0]).await;
    let error = cluster.attempt(1).await.unwrap_err().to_string();
    assert!(error.contains("no further writable bookie"), "{error}");
    // The earlier fragment could be repaired, and without a fence.
    assert_eq!(cluster.ensembles(1), "b1 b2 | b0 b1");
    assert_eq!(cluster.add(1, 1, 7), Ok(()));

    cluster.register(3, "available");
    cluster.settings.open_ledger_grace_period = Duration::from_secs(3600);
    assert!(matches!(cluster.attempt(1).await, Ok(Attempt::Later(_))));
    assert_eq!(cluster.metadata(1).state(), metadata::State::Open);

    cluster.settings.open_ledger_grace_period = Duration::ZERO;
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    assert_eq!(metadata::sealed_end(&cluster.metadata(1)), Some((7, 800)));
    assert!(!cluster.ensembles(1).contains("b0"));
    assert_eq!(cluster.entries(3, 1), [3, 4, 5, 6, 7]);
    assert_eq!(cluster.add(1, 1, 8), Err(Status::FENCED));
}

#[tokio::test]
async fn a_returned_bookie_gets_the_entries_that_it_missed_without_a_spare() {
    let cluster = Cluster::start(2).await;
    cluster.write_closed(1, &[(&[0, 1], 10)]);
    cluster.write_open(2, &[(&[0, 1], 10)]);
    for ledger in [1, 2] {
        cluster.replace_entry(0, ledger, 4, None);
        cluster.replace_entry(0, ledger, 6, Some(vec![0; 200].into()));
        cluster.mark(ledger, &[0]).await;
        assert_eq!(cluster.attempt(ledger).await, Ok(Attempt::Done));
        assert_eq!(cluster.entries(0, ledger).len(), 10);
    }
    assert_eq!(cluster.add(0, 2, 10), Ok(()));
}

#[tokio::test]
async fn an_open_ledger_stays_marked_while_its_end_is_unknown() {
    let cluster = Cluster::start(2).await;
    cluster.write_open(1, &[(&[0, 1], 10)]);
    cluster.bookie(0).model.retain_ledgers(|id| id != 1);
    cluster.bookie(1).hook = Some(Box::new(|_| Some(Status::IO)));
    cluster.mark(1, &[0]).await;
    let error = cluster.attempt(1).await.unwrap_err().to_string();
    assert!(error.contains("which entries b0 must have"), "{error}");
    assert_eq!(cluster.marked().await, [1]);
    cluster.bookie(1).hook = None;
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    // No entry says that the last one is confirmed.
    assert_eq!(cluster.entries(0, 1).len(), 9);
}

#[tokio::test]
async fn the_replacement_is_in_another_rack_than_the_remaining_copy() {
    for _ in 0..5 {
        let cluster = with_lost_bookie(6).await;
        let racks = r#"{"g": {"b1": {"rack": "/x"}, "b2": {"rack": "x"}, "b3": {"rack": "/x"},
            "b4": {"rack": "/y"}, "b5": {"rack": "/x"}}}"#;
        cluster.keys.set("/bookies", Some(racks.into()));
        assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
        assert_eq!(cluster.ensembles(1), "b4 b1");
    }
}

#[tokio::test]
async fn copying_keeps_to_the_rate() {
    let mut cluster = with_lost_bookie(3).await;
    cluster.settings.bytes_per_second = 10 * entry(1, 0).size() as u64 * 5;
    let started = Instant::now();
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    assert!(started.elapsed() >= Duration::from_millis(199));
}

#[tokio::test]
async fn the_mark_of_a_deleted_ledger_is_removed_but_not_after_a_failed_read() {
    let cluster = with_lost_bookie(3).await;
    cluster.keys.set(&ledger_path(1), None);
    cluster.keys.fail(Some("/ledgers/00"));
    assert!(cluster.attempt(1).await.is_err());
    assert_eq!(cluster.marked().await, [1]);
    cluster.keys.fail(None);
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    assert!(cluster.marked().await.is_empty());
}

#[tokio::test]
async fn the_replacement_is_never_a_bookie_of_another_group() {
    use hulse_bookkeeper_wire::metadata;
    let cluster = with_lost_bookie(4).await;
    let (stored, _) = cluster.store.get(&ledger_path(1)).await.unwrap().unwrap();
    let mut stored = metadata::decode(&stored).unwrap();
    let config = stored.custom_metadata.push_mut(Default::default());
    config.key = Some("EnsemblePlacementPolicyConfig".to_owned());
    config.value = Some(r#"{"properties":{"isolationBookieGroups":"own"}}"#.into());
    (cluster.keys).set(&ledger_path(1), Some(metadata::encode(&stored)));
    (cluster.keys).set(
        "/bookies",
        Some(r#"{"other": {"b2": {}, "b3": {}}}"#.into()),
    );
    assert!(cluster.attempt(1).await.is_err());
    (cluster.keys).set("/bookies", Some(r#"{"own": {"b3": {}}}"#.into()));
    assert_eq!(cluster.attempt(1).await, Ok(Attempt::Done));
    assert_eq!(cluster.ensembles(1), "b3 b1");
}

#[tokio::test]
async fn ledgers_that_are_repaired_together_have_their_own_results() {
    let cluster = Cluster::start(3).await;
    for ledger in [1, 2, 3] {
        cluster.write_closed(ledger, &[(&[0, 1], 10)]);
    }
    cluster.write_open(4, &[(&[0, 1], 10)]);
    cluster.write_open(5, &[(&[0, 1], 7)]);
    cluster.destroy(0);
    for ledger in 1..=5 {
        cluster.mark(ledger, &[0]).await;
    }
    cluster.replace_entry(1, 2, 4, None);
    let other = Locks::new(&cluster.store, "other");
    assert_eq!(other.acquire(3).await, Ok(true));
    let results = cluster.worker().await.attempt_all(&[1, 2, 3, 4, 5]).await;
    assert!(matches!(results[1..3], [Err(_), Ok(Attempt::Later(_))]));
    assert_eq!(cluster.marked().await, [2, 3]);
    for (ledger, count) in [(1, 10), (4, 10), (5, 7)] {
        assert_eq!(cluster.ensembles(ledger).get(..5), Some("b2 b1"));
        assert_eq!(cluster.entries(2, ledger), Vec::from_iter(0..count));
    }
}

#[tokio::test]
async fn ledgers_that_are_repaired_together_share_the_rate_limit() {
    let mut cluster = Cluster::start(3).await;
    cluster.settings.bytes_per_second = 40_000;
    let ledgers = Vec::from_iter(1..=10);
    for ledger in &ledgers {
        cluster.write_closed(*ledger, &[(&[0, 1], 10)]);
        cluster.mark(*ledger, &[0]).await;
    }
    cluster.destroy(0);
    let (mut worker, started) = (cluster.worker().await, Instant::now());
    assert_eq!(
        worker.attempt_all(&ledgers).await,
        vec![Ok(Attempt::Done); 10]
    );
    // A hundred payloads of 100 bytes.
    assert!(started.elapsed() >= Duration::from_millis(250));
}

#[tokio::test]
async fn only_the_ledgers_being_copied_share_the_memory() {
    let mut cluster = Cluster::start(1).await;
    cluster.settings.batch_entries_max = 100;
    let copier = Copier::new(&cluster.store, &cluster.settings, Default::default()).unwrap();
    let lanes = Vec::from_iter(copier.split(16));
    let mut series = Vec::from_iter(lanes.iter().map(Copier::begin_series));
    for (running, entries) in [(16, 1), (4, 4), (1, 16)] {
        series.truncate(running);
        lanes[0].end_batch(&mut series[0], &[256 * 1024]).await;
        assert_eq!(series[0].batch_size, entries);
    }
}
