//! Bookies that listen at each other's addresses.

use super::cluster::{Cluster, Condition, SECOND, assert_retryable, end, entries, quorum};
use crate::Settings;

/// A ledger with 100 entries on the first two of three bookies.
fn filled(is_anonymous: bool) -> (Cluster, i64) {
    let mut cluster = Cluster::of_kind(2, Settings::default(), is_anonymous);
    let ledger = cluster.filled(quorum(2, 2, 2), 100);
    cluster.add_bookie();
    cluster.settle();
    (cluster, ledger)
}

fn disconnect_all(cluster: &mut Cluster) {
    for link in Vec::from_iter(cluster.links.keys().copied()) {
        cluster.disconnect(link);
    }
    cluster.settle();
}

#[test]
fn the_denial_of_another_bookie_does_not_end_a_ledger() {
    for is_anonymous in [false, true] {
        // Bookie 0 is still registered, and bookie 2 has taken its address.
        let (mut cluster, ledger) = filled(is_anonymous);
        cluster.conditions[1] = Condition::Down;
        cluster.listeners.insert(0, 2);
        cluster.register_at(2, Some(0));
        assert_retryable(cluster.recover(ledger), "bookie:2");
        cluster.register(0, false);
        assert_retryable(cluster.recover(ledger), "bookie:2");
        cluster.listeners.insert(2, 0);
        cluster.register_at(0, Some(2));
        cluster.conditions[1] = Condition::Up;
        assert_eq!(cluster.recover(ledger), Ok(end(100)));
    }
}

#[test]
fn an_identity_reveals_a_stale_host_name() {
    let (mut cluster, ledger) = filled(false);
    cluster.conditions[1] = Condition::Down;
    cluster.listeners.insert(0, 2);
    assert_retryable(cluster.recover(ledger), "bookie:2 answers at bookie:0");
    assert_eq!(cluster.bookies[2].entries(ledger), None);
}

#[test]
fn one_bookie_at_two_addresses_is_not_two_copies() {
    for is_anonymous in [false, true] {
        let mut cluster = Cluster::of_kind(2, Settings::default(), is_anonymous);
        let ledger = cluster.filled(quorum(2, 2, 2), 1);
        disconnect_all(&mut cluster);
        cluster.listeners.insert(0, 1);
        // The client is not told of the new registration.
        cluster.register_at(1, Some(0));
        cluster.messages.clear();
        assert_retryable(cluster.append(ledger, 1), "not enough bookies");
    }
}

#[test]
fn a_connection_to_a_process_that_was_replaced_is_closed() {
    let (mut cluster, ledger) = filled(false);
    cluster.bookies[2].set_identity("bookie:0");
    cluster.register(2, false);
    cluster.register_at(0, Some(2));
    cluster.settle();
    cluster.append_all(ledger, 100..101);
    assert_eq!(cluster.stored(0, ledger).last(), Some(&99));
    assert_eq!(cluster.stored(2, ledger), [100]);
}

#[test]
fn only_new_connections_to_apache_bookies_that_write_need_the_metadata_store() {
    for is_anonymous in [false, true] {
        let (mut cluster, ledger) = filled(is_anonymous);
        cluster.metadata_condition = Condition::Down;
        cluster.append_all(ledger, 100..101);
        disconnect_all(&mut cluster);
        assert_eq!(cluster.read(0, ledger, 0..5), Ok(entries(0..5)));
        cluster.send_appends(ledger, 101..102);
        cluster.wait(SECOND);
        assert_eq!(cluster.replies[0].is_empty(), is_anonymous);
        cluster.metadata_condition = Condition::Up;
        cluster.wait(SECOND);
        cluster.assert_confirmed(101..102);
    }
}
