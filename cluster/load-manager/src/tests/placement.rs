use super::*;
use crate::{PlacementError, ResourceUsage};
use std::collections::BTreeSet;

fn by_load_only() -> Settings {
    Settings {
        distribute_bundles_evenly: false,
        ..Settings::default()
    }
}

/// The brokers chosen for the first `count` bundles of a namespace.
fn place(manager: &mut LoadManager, now: u64, namespace: &str, count: u32) -> Vec<String> {
    let place = |index| manager.place(at(now), &bundle(namespace, index), None);
    (0..count).map(place).map(Result::unwrap).collect()
}

fn with_cpu(usage: f64, limit: f64) -> LoadReport {
    let cpu = ResourceUsage { usage, limit };
    LoadReport { cpu, ..report(&[]) }
}

#[test]
fn bundles_placed_at_once_spread_in_proportion_to_cores() {
    let mut manager = manager(by_load_only(), &[]);
    for (id, limit) in [("a:1", 100.0), ("b:1", 100.0), ("c:1", 200.0)] {
        manager.update_broker(at(0), id, &with_cpu(0.0, limit));
    }
    let chosen = place(&mut manager, 0, "n", 40);
    let count = |id: &str| chosen.iter().filter(|it| *it == id).count();
    assert_eq!([count("a:1"), count("b:1"), count("c:1")], [10, 10, 20]);
}

#[test]
fn a_placement_counts_across_reports_until_it_is_old() {
    let mut manager = manager(by_load_only(), &["a:1", "b:1"]);
    assert_eq!(place(&mut manager, 0, "n", 1), ["a:1"]);
    manager.update_broker(at(5), "a:1", &report(&[]));
    assert_eq!(place(&mut manager, 5, "n", 1), ["a:1"]);
    assert_eq!(place(&mut manager, 30, "m", 1), ["b:1"]);
    assert_eq!(place(&mut manager, 61, "o", 1), ["a:1"]);
    assert_eq!(place(&mut manager, 100, "p", 1), ["b:1"]);
}

#[test]
fn a_namespace_spreads_before_load_decides() {
    for (settings, second) in [(Settings::default(), "a:1"), (by_load_only(), "b:1")] {
        let mut manager = manager(settings, &["b:1"]);
        manager.update_broker(at(0), "a:1", &report(&[(bundle("busy", 0), 50)]));
        assert_eq!(place(&mut manager, 0, "n", 2), ["b:1", second]);
    }
}

#[test]
fn the_bundles_of_a_failed_broker_are_placed_by_their_last_load() {
    let mut manager = manager(by_load_only(), &["a:1", "b:1"]);
    let bundles = [90, 30, 30, 30].into_iter().zip(0..);
    let bundles: Vec<_> = bundles.map(|it| (bundle("n", it.1), it.0)).collect();
    manager.update_broker(at(0), "c:1", &report(&bundles));
    manager.remove_broker(at(1), "c:1");
    assert_eq!(place(&mut manager, 1, "n", 4), ["a:1", "b:1", "b:1", "b:1"]);
}

#[test]
fn a_quota_is_the_estimate_and_a_static_one_overrides_measurements() {
    let path = paths::resource_quota(&bundle("n", 0));
    for (measured, dynamic, third) in [
        (false, true, "b:1"),
        (true, true, "a:1"),
        (true, false, "b:1"),
    ] {
        let mut manager = manager(by_load_only(), &["a:1", "b:1"]);
        let quota = json!({"bandwidthIn": 1e8, "dynamic": dynamic});
        store(&mut manager, &path, &quota);
        if measured {
            manager.update_broker(at(0), "c:1", &report(&[(bundle("n", 0), 0)]));
            manager.remove_broker(at(0), "c:1");
        }
        assert_eq!(place(&mut manager, 0, "n", 3), ["a:1", "b:1", third]);
    }
}

#[test]
fn the_default_quota_is_the_estimate_of_other_bundles() {
    let mut manager = manager(by_load_only(), &["a:1"]);
    manager.update_broker(at(0), "b:1", &report(&[(bundle("busy", 0), 50)]));
    let quota = json!({"bandwidthIn": 1e8});
    store(&mut manager, paths::DEFAULT_RESOURCE_QUOTA, &quota);
    assert_eq!(place(&mut manager, 0, "n", 2), ["a:1", "b:1"]);
}

#[test]
fn draining_excluded_and_java_brokers_are_never_chosen() {
    let mut manager = manager(Settings::default(), &["a:1", "b:1"]);
    assert_eq!(place(&mut manager, 0, "n", 1), ["a:1"]);
    let mut draining = report(&[]);
    draining.draining = true;
    manager.update_broker(at(0), "a:1", &draining);
    let java = br#"{"brokerId":null,"webServiceUrlTls":null,"loadReportType":"LocalBrokerData"}"#;
    manager.update_broker(at(0), "a:2", &LoadReport::from_json(java).unwrap());
    assert_eq!(place(&mut manager, 0, "n", 2), ["b:1", "b:1"]);
    let last = manager.place(at(0), &bundle("n", 0), Some("b:1"));
    assert_eq!(last, Err(PlacementError::NoBroker));
}

#[test]
fn full_and_overloaded_brokers_are_the_last_resort() {
    let mut full = report(&[]);
    full.num_topics = 50_001;
    for avoided in [full, with_cpu(90.0, 100.0)] {
        let mut manager = manager(Settings::default(), &["b:1"]);
        manager.update_broker(at(0), "a:1", &avoided);
        assert_eq!(place(&mut manager, 0, "n", 2), ["b:1", "b:1"]);
        manager.remove_broker(at(0), "b:1");
        assert_eq!(place(&mut manager, 0, "n", 1), ["a:1"]);
    }
}

#[test]
fn isolation_reserves_primaries_and_fails_over_to_secondaries() {
    let mut manager = manager(Settings::default(), &["p1:1", "p2:1", "s1:1", "xp1:1"]);
    isolate(&mut manager, "2");
    let used = |manager: &mut LoadManager, namespace: &str| {
        Vec::from_iter(BTreeSet::from_iter(place(manager, 0, namespace, 8)))
    };
    assert_eq!(used(&mut manager, "iso1"), ["p1:1", "p2:1"]);
    assert_eq!(used(&mut manager, "other"), ["s1:1", "xp1:1"]);
    manager.update_broker(at(0), "p2:1", &with_cpu(80.0, 100.0));
    assert_eq!(used(&mut manager, "iso2"), ["p1:1", "p2:1", "s1:1"]);
    manager.remove_broker(at(0), "p2:1");
    assert_eq!(used(&mut manager, "iso3"), ["p1:1", "s1:1"]);

    manager.remove_broker(at(0), "s1:1");
    let isolated = manager.place(at(0), &bundle("iso4", 0), Some("p1:1"));
    let policy = "policy".to_owned();
    assert_eq!(isolated, Err(PlacementError::NoIsolatedBroker(policy)));
    let shared = manager.place(at(0), &bundle("new", 0), Some("xp1:1"));
    assert_eq!(shared, Err(PlacementError::NoSharedBroker));
    manager.metadata_changed("c", &paths::isolation_policies("c"), None);
    assert_eq!(used(&mut manager, "iso5"), ["p1:1", "xp1:1"]);
}

#[test]
fn an_anti_affinity_group_spreads_over_domains_and_then_brokers() {
    let cases = [
        (true, ["a:1", "c:1", "b:1"]),
        (false, ["a:1", "b:1", "c:1"]),
    ];
    for (failure_domains_enabled, expected) in cases {
        let settings = Settings {
            failure_domains_enabled,
            ..Settings::default()
        };
        let mut manager = manager(settings, &["a:1", "b:1"]);
        manager.update_broker(at(0), "c:1", &report(&[(bundle("busy", 0), 50)]));
        for (name, brokers) in [("x", json!(["a:1", "b:1"])), ("y", json!(["c:1"]))] {
            let path = format!("{}/{name}", paths::failure_domains("c"));
            store(&mut manager, &path, &json!({ "brokers": brokers }));
        }
        for (namespace, broker) in ["n1", "n2", "n3"].into_iter().zip(expected) {
            join_group(&mut manager, namespace);
            assert_eq!(place(&mut manager, 0, namespace, 1), [broker]);
        }
    }
}

#[test]
fn an_unload_from_the_only_primary_does_not_fail_over() {
    let mut manager = manager(Settings::default(), &["p1:1", "s1:1"]);
    isolate(&mut manager, "1");
    let placed = manager.place(at(0), &bundle("iso", 0), Some("p1:1"));
    assert!(matches!(placed, Err(PlacementError::NoIsolatedBroker(_))));
}
