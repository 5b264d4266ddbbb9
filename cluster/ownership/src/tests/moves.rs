//! Unloading, splitting, shedding and draining.

use super::fixture::*;
use crate::*;
use hulse_model::{Bundle, BundleRange};
use serde_json::json;

fn halves(bundle: &Bundle) -> [Bundle; 2] {
    let BundleRange { lower, upper } = bundle.range;
    let middle = lower.midpoint(upper);
    [(lower, middle), (middle, upper)].map(|(lower, upper)| Bundle {
        namespace: namespace(),
        range: BundleRange { lower, upper },
    })
}

#[test]
fn an_unload_saves_and_hands_over_to_the_named_broker() {
    let mut cluster = Cluster::new(3);
    cluster.give(1, &bundle(0));
    let outcome = cluster.ask(0, unload(&bundle(0), Some(2)));
    assert_eq!(outcome, Ok(Response::Done));
    assert_eq!(cluster.server(&bundle(0)), Some(2));
    assert_eq!(cluster.nodes[1].releases, [true]);
    cluster.run(30);
    assert_eq!(cluster.keys_below("/hulse/assignments"), [""; 0]);
}

#[test]
fn lookups_wait_during_a_move_and_name_the_next_owner() {
    let mut cluster = Cluster::new(3);
    cluster.give(1, &bundle(0));
    cluster.nodes[2].is_paused = true;
    cluster.submit(1, unload(&bundle(0), Some(2)));
    cluster.run(4);
    let ids = [0, 1].map(|broker| cluster.submit(broker, lookup(&bundle(0), Assign::Yes)));
    cluster.run(100);
    assert!(ids.iter().all(|id| cluster.pending.contains_key(id)));
    cluster.nodes[2].is_paused = false;
    for request in ids {
        let Ok(Response::Route(Route::Owner(owner))) = cluster.wait(request) else {
            panic!("no owner");
        };
        assert_eq!(owner.id, id(2));
    }
}

#[test]
fn an_unload_without_a_destination_prefers_another_broker() {
    for (brokers, next) in [(1, 0), (2, 1)] {
        let mut cluster = Cluster::new(brokers);
        cluster.give(0, &bundle(0));
        assert_eq!(cluster.ask(0, unload(&bundle(0), None)), Ok(Response::Done));
        assert_eq!(cluster.nodes[0].releases, [true]);
        assert_eq!(cluster.server(&bundle(0)), Some(next));
    }
}

#[test]
fn an_unload_needs_an_existing_bundle_and_broker() {
    let mut cluster = Cluster::new(1);
    assert_eq!(cluster.ask(0, unload(&bundle(0), None)), Ok(Response::Done));
    cluster.give(0, &bundle(0));
    let [half, _] = halves(&bundle(0));
    for request in [unload(&bundle(0), Some(7)), unload(&half, None)] {
        let outcome = cluster.ask(0, request);
        assert!(matches!(outcome, Err(ClusterError::Precondition(_))));
    }
    assert_eq!(cluster.nodes[0].releases, [false; 0]);
}

#[test]
fn a_split_without_unloading_serves_the_topics_throughout() {
    let mut cluster = Cluster::new(2);
    cluster.give(1, &bundle(0));
    let request = cluster.submit(1, halve(&bundle(0), false));
    while cluster.nodes[1].releases.is_empty() {
        assert!(cluster.millis < 1000);
        cluster.run(1);
    }
    for half in halves(&bundle(0)) {
        assert_eq!(cluster.server(&half), Some(1));
    }
    assert_eq!(cluster.wait(request), Ok(Response::Done));
    assert_eq!(cluster.bundles().len(), 5);
}

#[test]
fn the_parts_of_an_unloaded_split_get_owners_without_a_lookup() {
    let mut cluster = Cluster::new(2);
    cluster.give(1, &bundle(0));
    assert_eq!(cluster.ask(1, halve(&bundle(0), true)), Ok(Response::Done));
    cluster.run(50);
    assert_eq!(cluster.server(&bundle(0)), None);
    let servers = halves(&bundle(0)).map(|half| cluster.server(&half).unwrap());
    assert_ne!(servers[0], servers[1]);
}

#[test]
fn a_split_needs_boundaries_inside_an_existing_bundle() {
    let mut cluster = Cluster::new(1);
    let outside = Request::Split {
        bundle: bundle(0),
        boundaries: vec![bundle(0).range.upper],
        unload: false,
    };
    for request in [outside, halve(&halves(&bundle(0))[0], false)] {
        let outcome = cluster.ask(0, request);
        assert!(matches!(outcome, Err(ClusterError::Precondition(_))));
    }
    assert_eq!(cluster.bundles().len(), 4);
}

/// The fixture checks exclusion.
#[test]
fn a_broker_with_a_stale_bundle_list_cannot_acquire_a_split_bundle() {
    let mut cluster = Cluster::new(2);
    cluster.give(0, &bundle(1));
    cluster.nodes[1].is_cut_off = true;
    assert_eq!(cluster.ask(0, halve(&bundle(0), true)), Ok(Response::Done));
    cluster.give(0, &halves(&bundle(0))[1]);
    cluster.nodes[1].is_cut_off = false;
    cluster.submit(1, lookup(&bundle(0), Assign::Authoritative));
    cluster.run(300);
    assert_eq!(cluster.server(&bundle(0)), None);
}

#[test]
fn a_draining_broker_hands_over_its_bundles_and_its_leadership() {
    let mut cluster = Cluster::new(2);
    (0..4).for_each(|index| cluster.give(0, &bundle(index)));
    cluster.send(0, Input::Drain);
    while !cluster.nodes[0].has_left {
        assert!(cluster.millis < 1000);
        cluster.run(1);
    }
    assert!((0..4).all(|index| cluster.server(&bundle(index)) == Some(1)));
    assert_eq!(cluster.nodes[0].releases, [true; 4]);
    assert!(cluster.nodes[1].machine.is_leader());
    assert_eq!(cluster.read("/loadbalance/brokers/b0:8080"), None);
}

#[test]
fn a_draining_broker_takes_no_bundle() {
    let mut cluster = Cluster::new(2);
    cluster.give(1, &bundle(1));
    cluster.send(1, Input::Drain);
    let route = cluster.route(1, lookup(&bundle(0), Assign::Authoritative));
    assert!(matches!(route, Route::Redirect { broker, .. } if broker.id == id(0)));
}

#[test]
fn brokers_that_all_drain_at_once_all_leave() {
    let mut cluster = Cluster::new(3);
    (0..3).for_each(|index| cluster.give(index, &bundle(index)));
    (0..3).for_each(|broker| cluster.send(broker, Input::Drain));
    cluster.run(200);
    assert!(cluster.nodes.iter().all(|node| node.has_left));
    assert!(cluster.nodes.iter().all(|node| node.releases == [true]));
    assert_eq!(cluster.keys_below("/hulse/leases"), [""; 0]);
}

#[test]
fn the_bundles_of_a_deleted_namespace_are_released() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    cluster.delete(POLICIES);
    cluster.run(30);
    assert_eq!(cluster.keys_below("/hulse"), [""; 0]);
    assert_eq!(cluster.keys_below("/namespace"), [""; 0]);
}

#[test]
fn the_leader_sheds_load_to_an_idle_broker() {
    let mut cluster = Cluster::new(2);
    (0..4).for_each(|index| cluster.give(1, &bundle(index)));
    cluster.traffic = 30_000;
    (0..120).for_each(|_| cluster.skip(5000));
    assert_eq!(cluster.nodes[0].served.len(), 2);
    assert_eq!(cluster.nodes[0].machine.counters().bundles_shed, 2);
}

#[test]
fn an_owner_asks_to_split_a_bundle_that_stays_too_busy() {
    let mut cluster = Cluster::new(1);
    cluster.write(LOCAL_POLICIES, &json!({"bundles": {"numBundles": 1}}));
    cluster.run(10);
    let whole = cluster.bundles().remove(0);
    cluster.give(0, &whole);
    cluster.traffic = 1_000_000;
    (0..120).for_each(|_| cluster.skip(5000));
    assert_eq!(cluster.nodes[0].splits_due.first(), Some(&whole));
}

#[test]
fn a_move_needs_no_request_of_the_other_brokers_if_changes_come_with_their_values() {
    let requests = [3, 12].map(|brokers| {
        let mut cluster = Cluster::new(brokers);
        cluster.sends_values = true;
        // The first release gives all bundles an owner.
        cluster.give(1, &bundle(0));
        cluster.ask(0, unload(&bundle(0), Some(2))).unwrap();
        cluster.run(100);
        let before = cluster.requests_applied;
        cluster.ask(0, unload(&bundle(0), Some(1))).unwrap();
        cluster.run(100);
        for node in &cluster.nodes {
            assert_eq!(node.machine.owners()[&bundle(0)], id(1));
        }
        cluster.requests_applied - before
    });
    assert_eq!(requests[0], requests[1]);
}
