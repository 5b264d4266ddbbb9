//! A metadata store that is older than the bookies, and copies that are bad.

use hulse_bookkeeper_wire::recovery_keys::{mark_path, restore_path};
use hulse_bookkeeper_wire::text_format;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};

use super::cluster::{
    Cluster, Condition, Message, SECOND, assert_retryable, bookie_id, entries, quorum,
};
use crate::Settings;

const PENDING: &str = "hulse cluster accept-restore";

fn evidence(cluster: &Cluster) -> String {
    let found = cluster.tree.get(&restore_path("/ledgers")).unwrap();
    String::from_utf8(found.unwrap().0.into()).unwrap()
}

#[test]
fn an_id_that_a_bookie_has_is_not_used_again() {
    // Apache's bookies are asked even if they are outside the new ensemble.
    for (is_anonymous, new_quorum) in [(false, quorum(4, 4, 2)), (true, quorum(1, 1, 1))] {
        for seed in 0..8 {
            let mut cluster = Cluster::of_kind(4, Settings::default(), is_anonymous);
            cluster.seed = seed;
            let backup = cluster.tree.clone();
            let old = cluster.filled(quorum(1, 1, 1), 100);
            cluster.tree = backup;
            let client = cluster.add_client();
            assert_retryable(cluster.create_as(client, new_quorum), PENDING);
            cluster.settle();
            assert!(evidence(&cluster).ends_with(&format!("of the new ledger {old}")));
            assert_eq!(cluster.tree.children("/ledgers/00"), Ok(Vec::new()));
        }
    }
}

#[test]
fn a_creation_that_is_under_way_fails_when_another_finds_its_id_used() {
    let mut cluster = Cluster::new(1);
    let backup = cluster.tree.clone();
    cluster.filled(quorum(1, 1, 1), 1);
    cluster.tree = backup;
    let client = cluster.add_client();
    let create = |op_id| LedgerRequest::Create {
        op_id,
        quorum: Some(quorum(1, 1, 1)),
        custom: Vec::new(),
    };
    for op_id in [cluster.send(client, create), cluster.send(client, create)] {
        match cluster.reply(client, op_id) {
            LedgerReply::Created { result, .. } => assert_retryable(result, PENDING),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_recovery_that_is_under_way_fails_when_the_restore_is_noticed() {
    let mut cluster = Cluster::new(1);
    let ledger = cluster.filled(quorum(1, 1, 1), 1);
    let client = cluster.add_client();
    let op_id = cluster.send(client, |op_id| LedgerRequest::Recover { op_id, ledger });
    let is_not_for_bookie = |message: &Message| !matches!(message, Message::Bookie(..));
    while cluster.step(is_not_for_bookie) {}
    cluster.write_key(&restore_path("/ledgers"), Some("evidence".into()));
    while cluster.step(is_not_for_bookie) {}
    match cluster.reply(client, op_id) {
        LedgerReply::Recovered { result, .. } => assert_retryable(result, PENDING),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_client_that_is_given_a_lower_id_stays_suspended_until_it_has_reported_that() {
    let mut cluster = Cluster::new(1);
    let backup = cluster.tree.clone();
    cluster.filled(quorum(1, 1, 1), 0);
    cluster.tree = backup;
    cluster.send(0, |op_id| LedgerRequest::Create {
        op_id,
        quorum: Some(quorum(1, 1, 1)),
        custom: Vec::new(),
    });
    while cluster.replies[0].is_empty() {
        assert!(cluster.step(|_| true));
    }
    cluster.metadata_condition = Condition::Down;
    assert_retryable(cluster.create_as(0, quorum(1, 1, 1)), PENDING);
    cluster.metadata_condition = Condition::Up;
    cluster.wait(SECOND);
    assert!(evidence(&cluster).contains("was given the ledger id"));
}

#[test]
fn no_ledger_is_created_unless_an_ack_quorum_denies_having_it() {
    let mut cluster = Cluster::new(3);
    cluster.conditions[0] = Condition::Paused;
    let started = cluster.now.instant;
    cluster.create_as(0, quorum(3, 3, 2)).unwrap();
    assert!(cluster.now.instant.since(started) < SECOND);
    // A bookie that is known to be slow delays nothing.
    let started = cluster.now.instant;
    cluster.create_as(0, quorum(3, 3, 2)).unwrap();
    assert_eq!(cluster.now.instant, started);

    for round in 0..10 {
        // An I/O error is no evidence of a restore.
        cluster.conditions[0] = [Condition::Down, Condition::Faulty][round % 2];
        cluster.wait(40 * SECOND);
        let ledger = cluster.create_as(0, quorum(2, 2, 2)).unwrap();
        assert!(!cluster.ensemble(ledger).contains(&0));
    }
    cluster.conditions[1] = Condition::Down;
    assert_retryable(cluster.create_as(0, quorum(3, 3, 2)), "does not answer");
}

#[test]
fn the_restore_key_suspends_every_client_until_it_is_deleted() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 3);
    cluster.write_key(&restore_path("/ledgers"), Some("evidence".into()));
    cluster.settle();
    assert_eq!(cluster.append(ledger, 3), Err(LedgerError::Fenced(ledger)));
    assert_retryable(cluster.create_as(0, quorum(2, 2, 2)), PENDING);
    assert_retryable(cluster.read(0, ledger, 0..3), PENDING);
    assert_retryable(cluster.recover(ledger), PENDING);
    cluster.write_key(&restore_path("/ledgers"), None);
    assert_eq!(cluster.recover(ledger).map(|(last, _)| last), Ok(2));
    assert_eq!(cluster.read(0, ledger, 0..3), Ok(entries(0..3)));
}

#[test]
fn a_bad_or_missing_copy_marks_its_ledger() {
    for is_missing in [false, true] {
        let mut marked = Vec::new();
        // A read keeps to one bookie, so it sees the damage in one of the two cases.
        for bookie in 0..2 {
            let mut cluster = Cluster::new(2);
            let ledger = cluster.filled(quorum(2, 2, 2), 3);
            cluster.seal(ledger, 3).unwrap();
            let copies = cluster.bookies[bookie].entries_mut(ledger).unwrap();
            let mut copy = copies.remove(&1).unwrap().to_vec();
            copy[50] ^= 1;
            copies.extend((!is_missing).then(|| (1, copy.into())));
            assert_eq!(cluster.read(0, ledger, 0..3), Ok(entries(0..3)));
            cluster.settle();
            if let Some((mark, _)) = cluster.tree.get(&mark_path("/ledgers", ledger)).unwrap() {
                assert_eq!(text_format::values(&mark, "replica"), [bookie_id(bookie)]);
                marked.push(bookie);
            }
        }
        assert_eq!(marked.len(), 1);
    }
}
