//! Helpers shared by the tests.

mod placement;
mod shedding;
mod simulation;
mod split;
mod tracker;

use crate::{BundleCounters, LoadManager, LoadReport, LoadTracker, Settings};
use hulse_model::{Bundle, BundleRange, Instant, NamespaceName, paths};
use serde_json::{Value, json};

const MB: u64 = 1_000_000;

fn at(seconds: u64) -> Instant {
    Instant(seconds * 1_000_000_000)
}

/// The `index`th bundle of a namespace of the tenant `t`.
fn bundle(namespace: &str, index: u32) -> Bundle {
    Bundle {
        namespace: NamespaceName::new("t", namespace).unwrap(),
        range: BundleRange {
            lower: index,
            upper: index + 1,
        },
    }
}

fn filled(tracker: &LoadTracker) -> LoadReport {
    let mut report = LoadReport::new("a:1", "http://a:1", "pulsar://a:2");
    tracker.fill(&mut report);
    report
}

/// The report of a broker whose bundles have one topic each and these rates in MB/s.
fn report(bundles: &[(Bundle, u64)]) -> LoadReport {
    let mut tracker = LoadTracker::new(Settings::default());
    for second in 0..2 {
        let counters = |rate: u64| BundleCounters {
            bytes_in: second * rate * MB,
            topics: 1,
            ..BundleCounters::default()
        };
        let sample = bundles.iter().map(|it| (it.0.clone(), counters(it.1)));
        tracker.sample(at(second), sample);
    }
    filled(&tracker)
}

/// A load manager with idle brokers.
fn manager(settings: Settings, brokers: &[&str]) -> LoadManager {
    let mut manager = LoadManager::new(settings);
    for id in brokers {
        manager.update_broker(at(0), id, &report(&[]));
    }
    manager
}

fn store(manager: &mut LoadManager, path: &str, value: &Value) {
    manager.metadata_changed("c", path, Some(value.to_string().as_bytes()));
}

/// Reserves the hosts `p…` for the namespaces `t/iso…`, with the hosts `s…` as secondaries.
fn isolate(manager: &mut LoadManager, min_limit: &str) {
    let parameters = json!({"min_limit": min_limit, "usage_threshold": "80"});
    let policy = json!({
        "namespaces": ["t/iso.*"], "primary": ["p\\d"], "secondary": ["s\\d"],
        "auto_failover_policy": {"policy_type": "min_available", "parameters": parameters},
    });
    let path = paths::isolation_policies("c");
    store(manager, &path, &json!({ "policy": policy }));
}

fn join_group(manager: &mut LoadManager, namespace: &str) {
    let path = paths::local_policies(&bundle(namespace, 0).namespace);
    store(manager, &path, &json!({"namespaceAntiAffinityGroup": "g"}));
}
