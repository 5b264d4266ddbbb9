//! Outages, lost sessions and restarts.

use super::fixture::*;
use crate::*;
use hulse_model::metadata::MetadataReply;

#[test]
fn the_bundles_of_a_dead_leader_get_owners_without_a_lookup() {
    let mut cluster = Cluster::new(3);
    (0..4).for_each(|index| cluster.give(0, &bundle(index)));
    cluster.nodes[0].is_paused = true;
    cluster.end_session(cluster.nodes[0].session);
    cluster.run(50);
    let served = [1, 2].map(|broker| cluster.nodes[broker].served.len());
    assert_eq!(served, [2, 2]);
}

#[test]
fn a_short_outage_keeps_the_bundles_and_answers_lookups_from_the_cache() {
    let mut cluster = Cluster::new(2);
    cluster.give(0, &bundle(0));
    (cluster.nodes.iter_mut()).for_each(|node| node.is_cut_off = true);
    cluster.skip(20_000);
    let request = lookup(&bundle(0), Assign::Yes);
    assert_eq!(cluster.route(0, request.clone()), Route::Local);
    assert!(matches!(cluster.route(1, request), Route::Owner(_)));
    (0..2).for_each(|broker| cluster.reconnect(broker));
    cluster.run(50);
    assert_eq!(cluster.nodes[0].releases, [false; 0]);
}

#[test]
fn a_reconnect_reads_the_changes_that_were_not_reported() {
    let mut cluster = Cluster::new(3);
    cluster.give(1, &bundle(0));
    cluster.nodes[2].is_cut_off = true;
    cluster.send(1, Input::Drain);
    cluster.end_session(cluster.nodes[2].session);
    cluster.run(100);
    cluster.reconnect(2);
    cluster.run(30);
    let machine = &cluster.nodes[2].machine;
    assert_eq!(machine.owners()[&bundle(0)], id(0));
    assert!(machine.brokers().all(|broker| broker.id != id(1)));
}

#[test]
fn a_lost_session_gives_up_all_bundles_without_the_store_and_then_rejoins() {
    let mut cluster = Cluster::new(1);
    (0..2).for_each(|index| cluster.give(0, &bundle(index)));
    cluster.nodes[0].is_cut_off = true;
    cluster.send(0, Input::Metadata(vec![MetadataReply::SessionLost]));
    let waiting = cluster.submit(0, lookup(&bundle(0), Assign::Yes));
    cluster.run(5);
    assert_eq!(cluster.nodes[0].releases, [false; 2]);
    assert!(!cluster.nodes[0].machine.is_joined());
    assert!(cluster.pending.contains_key(&waiting));

    let old = cluster.replace_session(0);
    cluster.end_session(old);
    assert_eq!(cluster.wait(waiting), Ok(Response::Route(Route::Local)));
    cluster.run(50);
    assert!(cluster.nodes[0].machine.is_leader());
    assert_eq!(cluster.server(&bundle(1)), Some(0));
}

#[test]
fn a_broker_without_a_session_refuses_a_lookup_within_a_second() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    cluster.nodes[0].is_cut_off = true;
    cluster.send(0, Input::Metadata(vec![MetadataReply::SessionLost]));
    let id = cluster.submit(0, lookup(&bundle(0), Assign::Yes));
    cluster.run(5);
    cluster.skip(1000);
    assert!(!cluster.pending.contains_key(&id));
    let error = cluster.wait(id).unwrap_err().to_string();
    assert!(error.contains("no metadata session"), "{error}");
}

#[test]
fn a_broker_that_has_not_noticed_its_expiry_cannot_remove_its_successor() {
    let mut cluster = Cluster::new(2);
    cluster.give(1, &bundle(0));
    cluster.submit(1, unload(&bundle(0), Some(0)));
    // Stops with the deletion of its owner node on the way.
    cluster.run(3);
    cluster.nodes[1].is_cut_off = true;
    cluster.end_session(cluster.nodes[1].session);
    cluster.run(50);
    let path = format!("/namespace/{}", bundle(0));
    assert_eq!(cluster.read(&path).unwrap()["brokerId"], id(0));
    cluster.nodes[1].is_cut_off = false;
    for _ in 0..10 {
        cluster.run(1);
        assert!(cluster.read(&path).is_some());
    }
}

#[test]
fn a_restarted_broker_waits_for_its_old_session_to_end() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    let old = cluster.restart(0);
    let ids = [0, 1].map(|index| cluster.submit(0, lookup(&bundle(index), Assign::Authoritative)));
    cluster.run(200);
    assert!(cluster.nodes[0].machine.is_id_taken());
    assert!(ids.iter().all(|id| cluster.pending.contains_key(id)));
    cluster.end_session(old);
    for id in ids {
        assert_eq!(cluster.wait(id), Ok(Response::Route(Route::Local)));
    }
}

#[test]
fn after_a_restart_of_the_whole_cluster_bundles_get_owners_within_a_minute() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    let old = cluster.restart(0);
    cluster.end_session(old);
    cluster.run(100);
    assert!(cluster.nodes[0].served.is_empty());
    cluster.skip(60_000);
    assert_eq!(cluster.nodes[0].served.len(), 4);
}
