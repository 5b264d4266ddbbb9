//! Lookups and the first assignment of a bundle.

use super::fixture::*;
use crate::*;
use hulse_model::Bundles;
use serde_json::json;

fn redirect(route: Route) -> (String, bool) {
    match route {
        Route::Redirect {
            broker,
            authoritative,
        } => (broker.id.clone(), authoritative),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lookup_goes_to_the_leader_and_then_to_the_broker_that_it_chose() {
    let mut cluster = Cluster::new(2);
    cluster.give(0, &bundle(0));
    cluster.skip(5000);
    let ask = |assign| lookup(&bundle(1), assign);
    assert_eq!(redirect(cluster.route(1, ask(Assign::Yes))), (id(0), false));
    assert_eq!(redirect(cluster.route(0, ask(Assign::Yes))), (id(1), true));
    assert_eq!(cluster.route(1, ask(Assign::Authoritative)), Route::Local);
    let Route::Owner(owner) = cluster.route(0, ask(Assign::Authoritative)) else {
        panic!("no owner");
    };
    assert_eq!(owner.binary_url.as_deref(), Some("pulsar://b1:6650"));
}

#[test]
fn the_nodes_have_the_fields_that_pulsar_reads() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    let owner = cluster
        .read("/namespace/t/n/0x00000000_0x40000000")
        .unwrap();
    assert_eq!(owner["nativeUrl"], "pulsar://b0:6650");
    assert_eq!(owner["httpUrl"], "http://b0:8080");
    assert_eq!(owner["disabled"], false);
    let broker = cluster.read("/loadbalance/brokers/b0:8080").unwrap();
    assert_eq!(broker["pulsarServiceUrl"], "pulsar://b0:6650");
    assert_eq!(broker["loadReportType"], "LocalBrokerData");
    assert_eq!(broker["implementation"], "hulse");
    let leader = cluster.read("/loadbalance/leader").unwrap();
    assert_eq!(leader["brokerId"], "b0:8080");
    assert_eq!(leader["serviceUrl"], "http://b0:8080");
}

#[test]
fn only_an_assigning_lookup_creates_the_local_policies_and_it_keeps_other_fields() {
    let mut cluster = Cluster::new(1);
    let ask = |assign| Request::Lookup(topic("a"), assign);
    assert_eq!(cluster.route(0, ask(Assign::No)), Route::Unowned);
    assert_eq!(cluster.read(LOCAL_POLICIES), None);
    cluster.write(LOCAL_POLICIES, &json!({"namespaceAntiAffinityGroup": "g"}));
    assert_eq!(cluster.route(0, ask(Assign::Yes)), Route::Local);
    assert_eq!(
        cluster.read(LOCAL_POLICIES).unwrap(),
        json!({"namespaceAntiAffinityGroup": "g", "bundles": Bundles::equal(4)})
    );
}

#[test]
fn concurrent_lookups_share_one_acquisition() {
    let mut cluster = Cluster::new(1);
    let before = cluster.requests_applied;
    let ids: Vec<u64> = (0..200)
        .map(|_| cluster.submit(0, Request::Lookup(topic("a"), Assign::Yes)))
        .collect();
    for id in ids {
        assert_eq!(cluster.wait(id), Ok(Response::Route(Route::Local)));
    }
    assert!(cluster.requests_applied - before < 20);
}

#[test]
fn brokers_that_acquire_at_the_same_moment_end_with_one_owner() {
    let mut cluster = Cluster::new(3);
    cluster.give(0, &bundle(0));
    let request = lookup(&bundle(1), Assign::Authoritative);
    let ids = [0, 1, 2].map(|broker| cluster.submit(broker, request.clone()));
    let local = Ok(Response::Route(Route::Local));
    let outcomes = ids.map(|id| cluster.wait(id));
    assert_eq!(outcomes.iter().filter(|it| **it == local).count(), 1);
    assert!(outcomes.iter().all(Result::is_ok));
}

#[test]
fn a_namespace_is_reported_missing_only_after_a_fresh_read() {
    let mut cluster = Cluster::new(1);
    let name = hulse_model::TopicName::parse("persistent://t/new/a").unwrap();
    let request = Request::Lookup(Target::Topic(name), Assign::Yes);
    let missing = ClusterError::NotFound("Namespace not found".to_owned());
    assert_eq!(cluster.ask(0, request.clone()), Err(missing));
    cluster.nodes[0].is_cut_off = true;
    let policies = json!({"replication_clusters": ["c"]});
    cluster.write("/admin/policies/t/new", &policies);
    cluster.nodes[0].is_cut_off = false;
    assert_eq!(cluster.route(0, request), Route::Local);
}

#[test]
fn a_namespace_of_a_peer_cluster_is_redirected_and_any_other_is_refused() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    let peer = json!({"brokerServiceUrl": "pulsar://west:6650", "serviceUrlTls": ""});
    cluster.write("/admin/clusters/west", &peer);
    cluster.write(POLICIES, &json!({"replication_clusters": ["west"]}));
    cluster.run(20);
    assert_eq!(cluster.server(&bundle(0)), None);
    let request = Request::Lookup(topic("a"), Assign::Yes);
    let error = cluster.ask(0, request.clone()).unwrap_err().to_string();
    assert!(error.starts_with("Namespace missing local cluster name"));
    cluster.write("/admin/clusters/c", &json!({"peerClusterNames": ["west"]}));
    let Route::PeerCluster(peer) = cluster.route(0, request) else {
        panic!("no redirect");
    };
    assert_eq!(peer.binary_url.as_deref(), Some("pulsar://west:6650"));
    assert_eq!(peer.web_url_tls, None);
}

#[test]
fn waiting_lookups_are_limited_in_number_and_time() {
    let settings = Settings {
        waiting_requests_max: 1,
        ..Settings::default()
    };
    let mut cluster = Cluster::with_settings(1, settings);
    cluster.nodes[0].is_cut_off = true;
    let request = lookup(&bundle(0), Assign::Yes);
    let first = cluster.submit(0, request.clone());
    let second = cluster.ask(0, request);
    assert!(matches!(second, Err(ClusterError::TooManyRequests(_))));
    cluster.skip(24_000);
    assert!(cluster.pending.contains_key(&first));
    cluster.skip(1000);
    let first = cluster.wait(first);
    assert!(matches!(first, Err(ClusterError::Unavailable(_))));
}

#[test]
fn unreadable_policies_fail_lookups_but_do_not_unload() {
    let mut cluster = Cluster::new(1);
    cluster.give(0, &bundle(0));
    cluster.write(LOCAL_POLICIES, &json!({"bundles": {"boundaries": ["x"]}}));
    cluster.run(20);
    let error = cluster.ask(0, lookup(&bundle(1), Assign::Yes)).unwrap_err();
    assert!(error.to_string().contains(LOCAL_POLICIES), "{error}");
    assert_eq!(cluster.server(&bundle(0)), Some(0));
}

#[test]
fn placement_follows_the_isolation_policies() {
    let mut cluster = Cluster::new(3);
    let policy = json!({"p": {
        "namespaces": ["t/n"], "primary": ["b2"], "secondary": [],
        "auto_failover_policy": {
            "policy_type": "min_available",
            "parameters": {"min_limit": "1", "usage_threshold": "80"}
        }
    }});
    cluster.write("/admin/clusters/c/namespaceIsolationPolicies", &policy);
    cluster.run(10);
    for index in 0..4 {
        let route = cluster.route(0, lookup(&bundle(index), Assign::Yes));
        assert_eq!(redirect(route), (id(2), true));
    }
}
