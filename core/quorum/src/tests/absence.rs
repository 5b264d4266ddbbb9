//! Bookies that are down or hang, while an ack quorum lives.

use bytes::Bytes;
use hulse_model::ledger::LedgerReply;

use super::cluster::{
    Cluster, Condition, SECOND, assert_retryable, bookie_id, end, entries, quorum,
};

/// Three bookies with cookies, of which the last is down. Client 0 has started since.
fn with_one_down() -> Cluster {
    let mut cluster = Cluster::new(3);
    for bookie in 0..3 {
        let cookie = format!("/ledgers/cookies/{}", bookie_id(bookie));
        cluster.write_key(&cookie, Some(Bytes::new()));
    }
    cluster.conditions[2] = Condition::Down;
    cluster.register(2, false);
    cluster.settle();
    cluster
}

#[test]
fn an_ack_quorum_is_enough_for_a_new_ledger() {
    let mut cluster = with_one_down();
    let second_client = cluster.add_client();
    let ledger = cluster.create_as(second_client, quorum(3, 3, 2)).unwrap();
    assert!(cluster.ensemble(ledger).contains(&2));
    let ledger = cluster.filled(quorum(3, 3, 2), 2);
    cluster.conditions[2] = Condition::Up;
    cluster.register(2, true);
    cluster.wait(SECOND);
    cluster.append_all(ledger, 2..3);
    assert_eq!(cluster.stored(2, ledger), [2]);
    assert_eq!(cluster.fragments(ledger).len(), 1);
    cluster.conditions[0] = Condition::Down;
    assert_eq!(cluster.recover(ledger), Ok(end(3)));
}

#[test]
fn no_ledger_is_created_below_the_ack_quorum_or_on_a_decommissioned_bookie() {
    let mut cluster = with_one_down();
    for quorum in [quorum(3, 3, 3), quorum(3, 2, 2)] {
        assert_retryable(cluster.create_as(0, quorum), "needs 3 writable bookies");
    }
    cluster.register(1, false);
    cluster.settle();
    assert_retryable(
        cluster.create_as(0, quorum(3, 3, 2)),
        "needs 2 writable bookies",
    );
    cluster.register(1, true);
    cluster.write_key(&format!("/ledgers/cookies/{}", bookie_id(2)), None);
    cluster.settle();
    assert_retryable(
        cluster.create_as(0, quorum(3, 3, 2)),
        "needs 3 writable bookies",
    );
}

#[test]
fn what_one_ledger_learns_of_a_hung_bookie_spares_all_others_the_wait() {
    let mut cluster = Cluster::new(3);
    let other_client = cluster.add_client();
    let ledgers = [(); 8].map(|()| cluster.filled(quorum(2, 2, 2), 1));
    let hung = cluster.ensemble(ledgers[0])[0];
    cluster.conditions[hung] = Condition::Paused;
    cluster.send_appends(ledgers[0], 1..2);
    cluster.wait(3 * SECOND);
    cluster.assert_confirmed(1..2);
    // No more time passes.
    for ledger in &ledgers[1..] {
        cluster.append_all(*ledger, 1..2);
        let created = cluster.create_as(other_client, quorum(2, 2, 2)).unwrap();
        assert!(!cluster.ensemble(created).contains(&hung));
    }
    cluster.conditions[hung] = Condition::Up;
    cluster.wait(2 * SECOND);
    let created = [(); 20].map(|()| cluster.create_as(other_client, quorum(2, 2, 2)).unwrap());
    assert!(
        created
            .iter()
            .any(|ledger| cluster.ensemble(*ledger).contains(&hung))
    );
}

#[test]
fn a_hung_bookie_without_a_spare_keeps_its_whole_timeout() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 1);
    cluster.conditions[0] = Condition::Paused;
    cluster.send_appends(ledger, 1..2);
    cluster.wait(20 * SECOND);
    cluster.conditions[0] = Condition::Up;
    cluster.settle();
    cluster.assert_confirmed(1..2);
}

#[test]
fn a_hung_bookie_delays_no_read_for_its_timeout() {
    for hung in 0..2 {
        let mut cluster = Cluster::new(2);
        let ledger = cluster.filled(quorum(2, 2, 2), 3);
        cluster.conditions[hung] = Condition::Paused;
        let op_id = cluster.send_read(0, ledger, 0..3, usize::MAX);
        cluster.wait(3 * SECOND);
        let reply = cluster.replies[0].pop();
        assert!(
            matches!(&reply, Some(LedgerReply::Read { op_id: id, result, .. }) if *id == op_id && *result == Ok(entries(0..3))),
            "{reply:?}"
        );
    }
}
