use crate::Store;
use std::sync::Arc;
use std::time::Duration;

use hulse_metadata_store::Expect;

use super::fixture::{Cluster, wait_until};
use crate::auditor::{Auditor, LedgerCheck};
use crate::{AutoRecovery, Election, switches};

const HOUR: Duration = Duration::from_secs(3600);
const LONG_ID: i64 = 0x1_0002_0003;

fn auditor(cluster: &Cluster) -> Auditor {
    Auditor::new(&cluster.store, &cluster.settings, "b9", Arc::default())
}

#[tokio::test]
async fn the_ledgers_of_a_lost_bookie_are_marked_but_not_those_of_a_read_only_one() {
    let cluster = Cluster::start(4).await;
    cluster.write_closed(1, &[(&[0, 1], 1), (&[1, 2], 1)]);
    cluster.write_closed(2, &[(&[1, 2], 1)]);
    cluster.write_open(LONG_ID, &[(&[2, 0], 0)]);
    cluster.register(1, "available/readonly");
    let mut auditor = auditor(&cluster);
    auditor.step().await.unwrap();
    assert!(cluster.marked().await.is_empty());
    cluster.destroy(0);
    auditor.step().await.unwrap();
    assert_eq!(cluster.marked().await, [1, LONG_ID]);
    let path = "/ledgers/underreplication/ledgers/0000/0001/0002/0003/urL4295098371";
    let mark = cluster.keys.get(path).unwrap();
    assert!(mark.starts_with(b"replica: \"b0\"\nctime: "), "{mark:?}");
}

#[tokio::test]
async fn the_delay_and_the_switch_hold_the_audit_back_and_the_shell_can_request_it() {
    let mut cluster = Cluster::start(4).await;
    cluster.settings.lost_bookie_delay = HOUR;
    cluster.write_closed(1, &[(&[0, 1], 1)]);
    cluster.destroy(0);
    let (store, mut auditor) = (&cluster.store, auditor(&cluster));
    auditor.step().await.unwrap();
    switches::set_enabled(store, false).await.unwrap();
    let request = switches::set_delay(store, HOUR, Expect::Anything);
    request.await.unwrap();
    auditor.step().await.unwrap();
    assert!(cluster.marked().await.is_empty());
    switches::set_enabled(store, true).await.unwrap();
    auditor.step().await.unwrap();
    assert_eq!(cluster.marked().await, [1]);
}

#[tokio::test]
async fn bookies_get_time_to_return_when_half_of_them_vanish() {
    let mut cluster = Cluster::start(4).await;
    cluster.settings.settling_time = Duration::from_millis(200);
    cluster.write_closed(1, &[(&[0, 1], 1)]);
    let mut auditor = auditor(&cluster);
    wait_until(async || auditor.step().await.unwrap() > Duration::from_secs(1)).await;
    cluster.deregister(0);
    cluster.deregister(1);
    assert!(auditor.step().await.unwrap() <= cluster.settings.settling_time);
    assert!(cluster.marked().await.is_empty());
    wait_until(async || auditor.step().await.is_ok() && cluster.marked().await == [1]).await;
}

#[tokio::test]
async fn a_failed_listing_is_not_taken_for_an_empty_one() {
    let cluster = Cluster::start(2).await;
    cluster.write_closed(1, &[(&[0, 1], 1)]);
    cluster.keys.fail(Some("/ledgers/available"));
    let mut auditor = auditor(&cluster);
    assert!(auditor.step().await.is_err());
    assert!(cluster.marked().await.is_empty());
    cluster.keys.fail(Some("/ledgers/00/0000"));
    cluster.destroy(0);
    assert!(auditor.step().await.is_err());
    cluster.keys.fail(None);
    auditor.step().await.unwrap();
    assert_eq!(cluster.marked().await, [1]);
}

#[tokio::test]
async fn one_candidate_wins_and_another_follows_it() {
    for election in [Election::Votes, Election::LeaderKey] {
        let cluster = Cluster::start(0).await;
        let [(first, session), (second, _)] = [(); 2].map(|()| Store::in_memory(&cluster.keys));
        let (a, b) = (&mut Vec::new(), &mut Vec::new());
        let mut writes = Vec::new();
        for _ in 0..2 {
            assert_eq!(election.take_part(&first, "a:1", a).await, Ok(true));
            assert_eq!(election.take_part(&second, "b:1", b).await, Ok(false));
            writes.push(cluster.keys.writes("/"));
        }
        assert_eq!(writes[0], writes[1], "the second round has written");
        cluster.keys.expire(session);
        assert_eq!(election.take_part(&second, "b:1", b).await, Ok(true));
        assert_eq!(election.take_part(&first, "a:1", a).await, Ok(false));
        assert_eq!(Election::auditor(&first).await, Ok(Some("b:1".to_owned())));
    }
}

#[tokio::test]
async fn the_periodic_check_finds_missing_entries_once_in_its_interval() {
    let cluster = Cluster::start(3).await;
    for ledger in 1..=3 {
        cluster.write_closed(ledger, &[(&[0, 1, 2], 9)]);
    }
    cluster.replace_entry(1, 2, 7, None);
    let mut check = LedgerCheck::new(&cluster.store, &cluster.settings, Arc::default()).unwrap();
    check.check_if_due().await.unwrap();
    cluster.replace_entry(0, 3, 0, None);
    check.check_if_due().await.unwrap();
    assert_eq!(cluster.marked().await, [2]);
    assert_eq!(cluster.marked_bookies(2).await, ["b1".to_owned()].into());
    let far_ahead = [8].into_iter().chain(hulse_model::varint::encode(1 << 50));
    let path = "/ledgers/underreplication/checkallledgersctime";
    cluster.keys.set(path, Some(far_ahead.collect()));
    check.check_if_due().await.unwrap();
    assert_eq!(cluster.marked().await, [2, 3]);
}

#[tokio::test]
async fn several_services_repair_one_loss_after_another() {
    let cluster = Cluster::start(4).await;
    (1..=6).for_each(|ledger| cluster.write_closed(ledger, &[(&[0, 1], 20)]));
    cluster.write_open(7, &[(&[0, 1], 20)]);
    let mut services = Vec::new();
    for id in ["b2", "b3"] {
        let (store, counters) = (Store::in_memory(&cluster.keys).0, Arc::default());
        let started = AutoRecovery::start(&store, &cluster.settings, id, &counters).await;
        services.push(started.unwrap());
    }
    for lost in [0, 1] {
        cluster.destroy(lost);
        let is_moved = |ledger| !cluster.ensembles(ledger).contains(&format!("b{lost}"));
        wait_until(async || (1..=7).all(is_moved) && cluster.marked().await.is_empty()).await;
    }
    for ledger in 1..=7 {
        assert_eq!(cluster.entries(2, ledger).len(), 20);
        assert_eq!(cluster.entries(3, ledger).len(), 20);
    }
}
