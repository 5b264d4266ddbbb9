//! What every process does must not grow with the cluster.

use crate::Store;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hulse_model::paths::ledgers::ledger_path;

use super::fixture::{Cluster, wait_until};
use super::placement::policy;
use crate::bookies::Bookies;
use crate::worker::Worker;
use crate::{Election, KnownBookies, ledger, problems};

#[tokio::test]
async fn only_the_bookies_that_have_changed_are_read_again() {
    let cluster = Cluster::start(3).await;
    let known = KnownBookies::watch(&cluster.store).unwrap();
    let reads_of_another = async || {
        let before = cluster.keys.reads("/ledgers/available/b2");
        let found = known.get().await.unwrap();
        let reads = cluster.keys.reads("/ledgers/available/b2") - before;
        assert_eq!(*found, Bookies::read(&cluster.store).await.unwrap());
        reads
    };
    assert_eq!(reads_of_another().await, 1);
    cluster.register(0, "available/readonly");
    cluster.deregister(1);
    assert_eq!(reads_of_another().await, 0);
    for name in ["decommissioning/b0", "rebuilding/b1"] {
        (cluster.keys).set(&cluster.store.recovery_path(name), Some("".into()));
        assert_eq!(reads_of_another().await, 0);
    }
    let racks = r#"{"default": {"b2": {"rack": "r"}}}"#;
    cluster.keys.set("/bookies", Some(racks.into()));
    assert_eq!(reads_of_another().await, 1);
    cluster.register(1, "available");
    cluster.keys.fail(Some("/ledgers"));
    assert!(known.get().await.is_err());
    cluster.keys.fail(None);
    assert_eq!(reads_of_another().await, 1);
}

#[tokio::test]
async fn a_health_check_asks_only_as_many_bookies_as_a_write_needs_unless_one_fails() {
    let (cluster, policy) = (Cluster::start(12).await, policy([2, 2, 2], 0));
    let is_healthy = async || {
        let bookies = Bookies::read(&cluster.store).await.unwrap();
        let problem =
            problems::of_connections(&cluster.store, &cluster.settings, &bookies, &policy);
        problem.await.unwrap().is_none()
    };
    // On a busy machine, a sample can time out.
    let mut counts = Vec::new();
    for _ in 0..5 {
        assert!(is_healthy().await);
        let each = (0..12).map(|index| std::mem::take(&mut cluster.bookie(index).connections));
        counts.push(each.sum::<usize>());
    }
    assert!(counts.contains(&2), "{counts:?}");
    for index in 0..11 {
        cluster.register_at(index, index, Some("another process"));
        assert_eq!(is_healthy().await, index < 10);
    }
}

#[tokio::test]
async fn a_loser_of_the_election_reads_only_its_vote_and_the_one_before() {
    let cluster = Cluster::start(0).await;
    let sessions = [(); 3].map(|()| Store::in_memory(&cluster.keys));
    let mut queues = [(); 3].map(|()| Vec::new());
    let mut wins = async |index: usize| {
        let (store, id) = (&sessions[index].0, format!("b{index}"));
        Election::Votes
            .take_part(store, &id, &mut queues[index])
            .await
            .unwrap()
    };
    assert!(wins(0).await && !wins(1).await && !wins(2).await);
    let parent = Election::Votes.path(&cluster.store);
    let votes = async || cluster.store.children(&parent).await.unwrap();
    let first = format!("{parent}/{}", votes().await[0]);
    let before = cluster.keys.reads(&first);
    assert!(!wins(2).await);
    assert_eq!(cluster.keys.reads(&first), before);
    for (expired, remaining) in [(2, 3), (1, 2), (0, 1)] {
        cluster.keys.expire(sessions[expired].1);
        assert_eq!(wins(2).await, remaining == 1);
        assert_eq!(votes().await.len(), remaining);
    }
}

#[tokio::test]
async fn one_team_of_workers_tries_a_marked_ledger() {
    let mut cluster = Cluster::start(13).await;
    (0..13).for_each(|index| cluster.register_with_worker(index));
    cluster.settings.open_ledger_grace_period = Duration::from_secs(3600);
    cluster.write_open(1, &[(&[0, 1], 1)]);
    cluster.destroy(0);
    cluster.mark(1, &[0]).await;
    for id in (1..13).map(|index| format!("b{index}")) {
        let worker = Worker::new(&cluster.store, &cluster.settings, &id, Arc::default());
        worker.await.unwrap().round().await.unwrap();
    }
    let lock_writes = cluster.keys.writes("/ledgers/underreplication/locks");
    assert_eq!(lock_writes, 2 * cluster.settings.team_size);
}

#[tokio::test]
async fn bookies_without_a_worker_are_in_no_team() {
    let cluster = Cluster::start(13).await;
    cluster.register_with_worker(1);
    (1..=9).for_each(|ledger| cluster.write_closed(ledger, &[(&[0, 1], 1)]));
    cluster.destroy(0);
    for ledger in 1..=9 {
        cluster.mark(ledger, &[0]).await;
    }
    cluster.worker().await.round().await.unwrap();
    assert_eq!(cluster.marked().await, [0; 0]);
}

#[tokio::test]
async fn a_single_worker_finds_and_repairs_the_ledgers_of_all_teams_without_watching_marks() {
    let mut cluster = Cluster::start(13).await;
    (0..13).for_each(|index| cluster.register_with_worker(index));
    cluster.settings.help_delay = Duration::from_millis(50);
    (1..=9).for_each(|ledger| cluster.write_closed(ledger, &[(&[0, 1], 1)]));
    cluster.destroy(0);
    let worker = cluster.worker().await;
    let [changes, observed] = [(); 2].map(|()| worker.watch().unwrap());
    tokio::spawn(worker.run(changes));
    for ledger in 1..=9 {
        cluster.mark(ledger, &[0]).await;
        wait_until(async || cluster.marked().await.is_empty()).await;
    }
    assert_eq!(observed.wait(Duration::MAX).now_or_never(), None);
}

#[tokio::test]
async fn directories_are_listed_only_for_a_large_share_of_their_ledgers() {
    let cluster = Cluster::start(0).await;
    for ledger in (0..30).chain(10_000..10_030) {
        cluster.keys.set(&ledger_path(ledger), Some("".into()));
    }
    let unlisted = async |ids: &[i64]| ledger::unlisted(&cluster.store, ids).await.unwrap();
    assert_eq!(unlisted(&[1, 2, 99, 10_001]).await, [99]);
    assert_eq!(unlisted(&[1, 99, 10_001]).await, [99, 10_001]);
}
