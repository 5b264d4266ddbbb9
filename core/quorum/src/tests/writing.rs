//! Appends, ensemble changes and sealing.

use hulse_bookkeeper_wire::metadata::sealed_end;
use hulse_model::ledger::{LedgerError, LedgerRequest};

use super::cluster::{Cluster, Condition, Message, SECOND, assert_retryable, end, entries, quorum};
use crate::{Input, Settings, append_cost};

#[test]
fn entries_are_striped_round_robin() {
    for (size, write) in (1..=5).flat_map(|size| (1..=size).map(move |write| (size, write))) {
        let mut cluster = Cluster::new(5);
        let ledger = cluster.filled(quorum(size, write, 1), 12);
        for (position, bookie) in (0..).zip(cluster.ensemble(ledger)) {
            let is_stored =
                |entry: &i64| (0..write).any(|at| (*entry as u32 + at) % size == position);
            assert_eq!(
                cluster.stored(bookie, ledger),
                Vec::from_iter((0..12).filter(is_stored))
            );
        }
    }
}

#[test]
fn the_largest_ensemble_works() {
    for write in [3, 64] {
        let mut cluster = Cluster::with(
            64,
            Settings {
                rack_aware: false,
                ..Settings::default()
            },
        );
        let ledger = cluster.filled(quorum(64, write, write), 66);
        assert_eq!(cluster.read(0, ledger, 0..66), Ok(entries(0..66)));
    }
}

#[test]
fn entries_are_confirmed_in_order_and_only_with_an_ack_quorum() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 2, 2), 0);
    let first = cluster.ensemble(ledger)[0];
    cluster.conditions[first] = Condition::Paused;
    // Entry 1 is complete, but entry 0 has one ack.
    cluster.send_appends(ledger, 0..2);
    cluster.assert_confirmed(0..0);
    assert_eq!(cluster.clients[0].unconfirmed_bytes(), 2 * append_cost(100));
    cluster.tick(SECOND / 100);
    cluster.conditions[first] = Condition::Up;
    cluster.assert_confirmed(0..2);
    assert_eq!(cluster.clients[0].unconfirmed_bytes(), 0);
    assert_eq!(
        cluster.stats().add_latency_buckets,
        [0, 0, 0, 2, 0, 0, 0, 0, 0, 0]
    );
    assert_eq!(cluster.stats().add_latency_sum_micros, 20_000);
}

#[test]
fn a_failed_bookie_is_replaced_from_the_first_unconfirmed_entry() {
    for condition in [
        Condition::Down,
        Condition::Faulty,
        Condition::Paused,
        Condition::Up,
    ] {
        let mut cluster = Cluster::new(3);
        let ledger = cluster.filled(quorum(2, 2, 2), 3);
        let old = cluster.ensemble(ledger);
        cluster.conditions[old[0]] = condition;
        cluster.bookies[old[0]].set_read_only(true);
        cluster.send_appends(ledger, 3..6);
        cluster.wait(31 * SECOND);
        cluster.assert_confirmed(3..6);
        let spare = 3 - old[0] - old[1];
        assert_eq!(
            cluster.fragments(ledger),
            [(0, old.clone()), (3, vec![spare, old[1]])]
        );
        assert_eq!(cluster.stored(spare, ledger), [3, 4, 5]);
        assert_eq!(cluster.stats().ensemble_changes, 1);
        assert_eq!(cluster.read(0, ledger, 0..6), Ok(entries(0..6)));
    }
}

#[test]
fn the_ack_of_a_replaced_bookie_does_not_count() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 0);
    let spare = cluster.add_bookie();
    cluster.conditions[1] = Condition::Paused;
    cluster.conditions[spare] = Condition::Paused;
    cluster.send_appends(ledger, 0..1);
    cluster.settle();
    cluster.conditions[0] = Condition::Down;
    cluster.send_appends(ledger, 1..2);
    cluster.settle();
    cluster.conditions[1] = Condition::Up;
    cluster.assert_confirmed(0..0);
    cluster.conditions[spare] = Condition::Up;
    cluster.assert_confirmed(0..2);
    assert_eq!(cluster.fragments(ledger).len(), 1);
}

#[test]
fn a_new_bookie_counts_only_once_the_metadata_names_it() {
    for outage in [Condition::Paused, Condition::Down, Condition::Faulty] {
        let mut cluster = Cluster::new(3);
        let ledger = cluster.filled(quorum(2, 2, 2), 1);
        let failed = cluster.ensemble(ledger)[0];
        cluster.conditions[failed] = Condition::Down;
        cluster.metadata_condition = outage;
        cluster.send_appends(ledger, 1..3);
        cluster.wait(5 * SECOND);
        cluster.assert_confirmed(0..0);
        cluster.metadata_condition = Condition::Up;
        cluster.wait(SECOND);
        cluster.assert_confirmed(1..3);
        assert_eq!(cluster.fragments(ledger).len(), 2);
    }
}

#[test]
fn a_new_bookie_confirms_again_what_it_may_have_lost_before_the_metadata_named_it() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(2, 2, 2), 1);
    let ensemble = cluster.ensemble(ledger);
    let spare = (0..3).find(|it| !ensemble.contains(it)).unwrap();
    cluster.conditions[ensemble[0]] = Condition::Down;
    cluster.metadata_condition = Condition::Paused;
    cluster.send_appends(ledger, 1..3);
    cluster.wait(SECOND);
    assert_eq!(cluster.stored(spare, ledger), [1, 2]);
    cluster.bookies[spare].retain_ledgers(|_| false);
    cluster.metadata_condition = Condition::Up;
    cluster.wait(SECOND);
    cluster.assert_confirmed(1..3);
    assert_eq!(cluster.stored(spare, ledger), [1, 2]);
}

#[test]
fn an_append_that_waits_for_the_metadata_store_times_out() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(2, 2, 2), 1);
    let failed = cluster.ensemble(ledger)[0];
    cluster.conditions[failed] = Condition::Down;
    cluster.metadata_condition = Condition::Paused;
    cluster.send_appends(ledger, 1..2);
    cluster.wait(91 * SECOND);
    assert_retryable(cluster.appended().remove(0).1, "not confirmed within");
    cluster.metadata_condition = Condition::Up;
    assert_eq!(cluster.seal(ledger, 1), Ok(()));
}

#[test]
fn a_metadata_outage_does_not_stop_appends_even_if_a_bookie_fails() {
    let mut cluster = Cluster::new(4);
    let ledger = cluster.filled(quorum(3, 3, 2), 1);
    cluster.metadata_condition = Condition::Down;
    cluster.append_all(ledger, 1..3);
    let failed = cluster.ensemble(ledger)[0];
    cluster.conditions[failed] = Condition::Down;
    cluster.append_all(ledger, 3..6);
    cluster.wait(100 * SECOND);
    cluster.append_all(ledger, 6..9);
    assert_eq!(cluster.read(0, ledger, 0..9), Ok(entries(0..9)));
    cluster.metadata_condition = Condition::Up;
    cluster.wait(SECOND);
    let (first, ensemble) = cluster.fragments(ledger).remove(1);
    assert_eq!(
        cluster.stored(ensemble[0], ledger),
        Vec::from_iter(first..9)
    );
}

#[test]
fn three_bookies_with_one_dead_keep_taking_writes_until_a_spare_appears() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 3, 2), 1);
    cluster.conditions[0] = Condition::Down;
    cluster.append_all(ledger, 1..5);
    cluster.register(0, false);
    cluster.wait(100 * SECOND);
    cluster.append_all(ledger, 5..10);
    assert_eq!(cluster.fragments(ledger).len(), 1);
    let spare = cluster.add_bookie();
    cluster.wait(SECOND);
    cluster.append_all(ledger, 10..12);
    assert_eq!(cluster.fragments(ledger)[1].0, 10);
    assert_eq!(cluster.stored(spare, ledger), [10, 11]);
}

#[test]
fn a_bookie_that_returns_is_written_to_again() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 3, 2), 1);
    cluster.conditions[0] = Condition::Down;
    cluster.append_all(ledger, 1..3);
    cluster.conditions[0] = Condition::Up;
    cluster.wait(2 * SECOND);
    cluster.append_all(ledger, 3..4);
    assert_eq!(cluster.stored(0, ledger), [0, 3]);
}

#[test]
fn without_an_ack_quorum_appends_fail_and_the_ledger_can_be_sealed() {
    let mut cluster = Cluster::new(3);
    let ledger = cluster.filled(quorum(3, 3, 2), 2);
    cluster.conditions[..2].fill(Condition::Down);
    assert_retryable(cluster.append(ledger, 2), "bookie:1: connection refused");
    cluster.conditions.fill(Condition::Up);
    assert_retryable(cluster.append(ledger, 3), "not enough bookies");
    assert_eq!(cluster.stats().add_errors, 2);
    assert_eq!(cluster.seal(ledger, 2), Ok(()));
    assert_eq!(cluster.recover(ledger), Ok(end(2)));
}

#[test]
fn the_end_of_an_idle_connection_is_no_failure() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(1, 1, 1), 1);
    cluster.disconnect(*cluster.links.keys().next().unwrap());
    cluster.settle();
    cluster.append_all(ledger, 1..2);
    assert_eq!(cluster.fragments(ledger).len(), 1);
}

#[test]
fn a_bookie_that_lags_beyond_the_budget_is_failed() {
    let bookie_lag_bytes_max = 10 * append_cost(100);
    let mut cluster = Cluster::with(
        3,
        Settings {
            bookie_lag_bytes_max,
            ..Settings::default()
        },
    );
    let ledger = cluster.filled(quorum(3, 3, 2), 0);
    // Unconfirmed entries are not lag.
    cluster.append_all(ledger, 0..50);
    assert_eq!(cluster.stored(0, ledger).len(), 50);
    cluster.conditions[0] = Condition::Paused;
    for entry in 50..100 {
        cluster.append_all(ledger, entry..entry + 1);
    }
    assert_eq!(cluster.messages.len(), 11);
    let links = cluster.links.values().filter(|bookie| **bookie == 0);
    assert_eq!(links.count(), 1, "only the connection for reads remains");
}

#[test]
fn changes_by_auto_recovery_are_kept() {
    let mut cluster = Cluster::new(6);
    let ledger = cluster.filled(quorum(2, 2, 2), 2);
    let mut moved_to = 0;
    for entry in [2, 3] {
        let failed = cluster.ensemble(ledger)[0];
        cluster.conditions[failed] = Condition::Down;
        cluster.append_all(ledger, entry..entry + 1);
        assert!(entry == 2 || cluster.fragments(ledger)[0].1[0] == moved_to);
        moved_to = cluster.ensemble(ledger)[0];
        cluster.rereplicate(ledger, 0, 0, moved_to);
    }
    assert_eq!(cluster.seal(ledger, 4), Ok(()));
    assert_eq!(cluster.fragments(ledger).len(), 3);
    assert_eq!(cluster.fragments(ledger)[0].1[0], moved_to);
}

#[test]
fn a_seal_with_an_unknown_outcome_can_be_repeated() {
    for outage in [Condition::Down, Condition::Faulty] {
        let mut cluster = Cluster::new(2);
        let ledger = cluster.filled(quorum(2, 2, 2), 2);
        cluster.metadata_condition = outage;
        assert_retryable(cluster.seal(ledger, 2), "timed out");
        assert!(cluster.append(ledger, 2).is_err());
        cluster.metadata_condition = Condition::Up;
        assert_eq!(cluster.seal(ledger, 2), Ok(()));
        assert_eq!(sealed_end(&cluster.metadata(ledger)), Some(end(2)));
    }
}

#[test]
fn an_entry_that_bookies_would_refuse_is_not_sent() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(2, 2, 2), 0);
    let body = vec![0; cluster.settings.frame_bytes_max].into();
    let append = LedgerRequest::Append {
        ledger,
        entry: 0,
        last_confirmed: -1,
        length: 0,
        body,
    };
    cluster.input(0, Input::Request(append));
    assert!(
        !cluster
            .messages
            .iter()
            .any(|sent| matches!(sent, Message::Bookie(..)))
    );
    assert!(matches!(
        cluster.appended()[..],
        [(0, Err(LedgerError::NotAllowed(..)))]
    ));
}

#[test]
fn a_ledger_with_too_much_metadata_takes_no_more_ensemble_changes() {
    let mut cluster = Cluster::new(2);
    let ledger = cluster.filled(quorum(1, 1, 1), 1);
    cluster.edit_metadata(ledger, |stored| {
        stored.custom_metadata.resize(1, Default::default());
        stored.custom_metadata[0].value = Some(vec![0; 256 * 1024]);
    });
    let failed = cluster.ensemble(ledger)[0];
    cluster.conditions[failed] = Condition::Down;
    assert_retryable(cluster.append(ledger, 1), "too many ensemble changes");
    assert_eq!(cluster.seal(ledger, 1), Ok(()));
}

#[test]
fn an_abandoned_writer_is_dropped_once_its_ledger_is_recovered() {
    let mut cluster = Cluster::new(2);
    let (abandoned, idle) = (
        cluster.filled(quorum(2, 2, 2), 1),
        cluster.filled(quorum(2, 2, 2), 1),
    );
    cluster.recover(abandoned).unwrap();
    cluster.tick(1000 * SECOND);
    for _ in 0..3 {
        let ledger = cluster.filled(quorum(2, 2, 2), 0);
        cluster.seal(ledger, 0).unwrap();
    }
    cluster.send_appends(abandoned, 1..2);
    assert_eq!(
        cluster.appended(),
        [(1, Err(LedgerError::Fenced(abandoned)))]
    );
    cluster.append_all(idle, 1..2);
}
