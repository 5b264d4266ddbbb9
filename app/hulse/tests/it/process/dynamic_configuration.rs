//! Keys that change while the broker runs.

use crate::peer::Peer;
use crate::process::regions::{TOPICS, admin, get, status, wait_for};
use crate::support::Broker;
use hulse_admin_compare::http::call;

const PATH: &str = "brokers/configuration";

#[test]
fn values_act_at_once_and_after_a_restart_until_they_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for setting in [
        "subscriptionTypesEnabled/Exclusive,Failover",
        "maxNumPartitionsPerPartitionedTopic/2",
        "defaultNumberOfNamespaceBundles/7",
        "managedLedgerCacheSizeMB/0",
    ] {
        admin(&broker, "POST", &format!("{PATH}/{setting}"), ());
    }
    let subscribe =
        r#"SUBSCRIBE topic="t" subscription="s" subType=Shared consumer_id=1 request_id=1"#;
    let check = |broker: &Broker, namespace: &str| {
        Peer::connected(broker).expect(subscribe, "NotAllowedError");
        let partitions = format!("/admin/v2/{TOPICS}/p/partitions");
        assert_eq!(
            call(&broker.web, "PUT", &partitions, "3").unwrap().status,
            406
        );
        admin(broker, "PUT", namespace, ());
        assert_eq!(
            get(broker, &format!("/admin/v2/{namespace}/bundles"))["numBundles"],
            7
        );
        broker.produce("t", &["m"]);
        assert_eq!(broker.metric("pulsar_ml_cache_used_size"), Some(0.0));
    };
    check(&broker, "namespaces/public/a");
    admin(&broker, "POST", "brokers/shutdown", ());
    assert_eq!(broker.wait().0, Some(0));
    let broker = Broker::start(folder.path(), &[]);
    check(&broker, "namespaces/public/b");
    admin(
        &broker,
        "DELETE",
        &format!("{PATH}/subscriptionTypesEnabled"),
        (),
    );
    Peer::connected(&broker).expect(subscribe, "SUCCESS");
}

#[test]
fn the_inactive_rollover_time_reaches_a_loaded_topic() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for seconds in [1000, 1] {
        let path = format!("{PATH}/managedLedgerInactiveLedgerRolloverTimeSeconds/{seconds}");
        admin(&broker, "POST", &path, ());
        broker.produce("t", &["m"]);
    }
    let stats = format!("/admin/v2/{TOPICS}/t/internalStats");
    wait_for(|| get(&broker, &stats)["state"].clone(), "ClosedLedger");
}

#[test]
fn other_values_are_refused_or_stored_with_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for setting in [
        "clusterName/x",
        "allowAutoTopicCreation/maybe",
        "defaultNumPartitions/0",
        "maxTenants/3",
        "superUserRoles/me",
    ] {
        assert_eq!(
            status(&broker, "POST", &format!("{PATH}/{setting}")),
            412,
            "{setting}"
        );
    }
    for (setting, warning) in [
        ("preferLaterVersions/true", "no effect"),
        ("brokerClientAuthenticationPlugin/unknown", "when it starts"),
        (
            "brokerClientAuthenticationParameters/hunter2",
            "when it starts",
        ),
    ] {
        let response = call(
            &broker.web,
            "POST",
            &format!("/admin/v2/{PATH}/{setting}"),
            "",
        )
        .unwrap();
        assert!(
            format!("{:?}", response.headers).contains(warning),
            "{response:?}"
        );
    }
    broker.kill();
    let broker = Broker::start(folder.path(), &[]);
    for listing in ["values", "runtime"] {
        let values = get(&broker, &format!("/admin/v2/{PATH}/{listing}"));
        assert_eq!(values["preferLaterVersions"], "true");
        assert!(!values.to_string().contains("hunter2"));
    }
}
