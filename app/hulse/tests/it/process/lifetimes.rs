//! When topics, namespaces and tenants begin and end.

use crate::peer::Peer;
use crate::process::regions::{TOPICS, admin, get, stats, status, wait_for};
use crate::support::Broker;
use hulse_admin_compare::http::call;
use serde_json::json;

#[test]
fn a_non_persistent_topic_outlives_its_producer_but_not_its_deletion() {
    let folder = tempfile::tempdir().unwrap();
    let broker = &Broker::start(folder.path(), &[]);
    let topics = "non-persistent/public/default";
    admin(broker, "PUT", &format!("{topics}/p/partitions"), 1);
    let names = ["p-partition-0", "t"].map(|it| format!("non-persistent://public/default/{it}"));
    for name in &names {
        broker.produce(name, &["m"]);
    }
    assert_eq!(get(broker, &format!("/admin/v2/{topics}")), json!(names));
    assert_eq!(
        get(broker, &format!("/admin/v2/{topics}/t/stats"))["msgInCounter"],
        1
    );
    for path in ["t", "p/partitions"] {
        admin(broker, "DELETE", &format!("{topics}/{path}"), ());
    }
    assert_eq!(get(broker, &format!("/admin/v2/{topics}")), json!([]));
}

#[test]
fn an_inactive_non_persistent_topic_takes_its_schemas_unless_another_has_its_name() {
    let folder = tempfile::tempdir().unwrap();
    let settings = [
        "brokerDeleteInactiveTopicsEnabled=true",
        "brokerDeleteInactiveTopicsFrequencySeconds=1",
    ];
    let broker = &Broker::start(folder.path(), &settings);
    let topics = "non-persistent/public/default";
    let schema = |name| format!("schemas/public/default/{name}/schema");
    admin(broker, "PUT", &format!("{topics}/created"), ());
    broker.run("topics create shared");
    broker.run("subscriptions create shared s");
    let mut peer = Peer::connected(broker);
    for (id, name) in ["created", "shared", "plain"].into_iter().enumerate() {
        let topic = format!("non-persistent://public/default/{name}");
        let command = format!("PRODUCER topic={topic:?} producer_id={id} request_id={id}");
        peer.expect(&command, "PRODUCER_SUCCESS");
        admin(broker, "POST", &schema(name), json!({"type": "STRING"}));
    }
    broker.run("topics create created");
    drop(peer);
    wait_for(
        || get(broker, &format!("/admin/v2/{TOPICS}")),
        json!(["persistent://public/default/shared"]),
    );
    wait_for(
        || json!(status(broker, "GET", &schema("plain"))),
        json!(404),
    );
    wait_for(
        || get(broker, &format!("/admin/v2/{topics}")),
        json!(["non-persistent://public/default/created"]),
    );
    for name in ["created", "shared"] {
        assert_eq!(status(broker, "GET", &schema(name)), 200, "{name}");
    }
}

#[test]
fn forced_deletion_needs_its_settings_and_leaves_nothing_behind() {
    let folder = tempfile::tempdir().unwrap();
    let broker = &Broker::start(folder.path(), &["forceDeleteTenantAllowed=true"]);
    let create = || {
        admin(
            broker,
            "PUT",
            "tenants/t",
            json!({"allowedClusters": ["standalone"]}),
        );
        admin(broker, "PUT", "namespaces/t/n", ());
    };
    create();
    admin(broker, "PUT", "persistent/t/n/p/partitions", 2);
    admin(broker, "PUT", "non-persistent/t/n/q/partitions", 2);
    admin(
        broker,
        "POST",
        "schemas/t/n/only/schema",
        json!({"type": "STRING"}),
    );
    let mut peers = ["t/n/a", "t/n/p-partition-1", "non-persistent://t/n/b"].map(|topic| {
        let mut peer = Peer::connected(broker);
        let command = format!("PRODUCER topic={topic:?} producer_id=1 request_id=1");
        peer.expect(&command, "PRODUCER_SUCCESS");
        (peer, command)
    });
    broker.produce("other", &["m"]);
    assert_eq!(status(broker, "DELETE", "tenants/t?force=true"), 405);
    admin(
        broker,
        "POST",
        "brokers/configuration/forceDeleteNamespaceAllowed/true",
        (),
    );
    assert_eq!(status(broker, "DELETE", "namespaces/t/n"), 409);
    std::thread::scope(|scope| {
        for (peer, command) in &mut peers {
            scope.spawn(|| {
                assert!(peer.receive_text().starts_with("CLOSE_PRODUCER"));
                peer.expect(command, "ERROR");
            });
        }
        admin(broker, "DELETE", "tenants/t?force=true", ());
    });
    create();
    assert_eq!(
        get(broker, "/admin/v2/namespaces/t/n/topics?mode=ALL"),
        json!([])
    );
    assert_eq!(status(broker, "GET", "schemas/t/n/only/schema"), 404);
    broker.produce("t/n/a", &["m"]);
    assert_eq!(stats(broker, "other")["msgInCounter"], 1);
}

#[test]
fn a_schema_without_a_topic_ends_with_its_namespace_and_not_before() {
    let folder = tempfile::tempdir().unwrap();
    let broker = &Broker::start(folder.path(), &[]);
    let schema = "schemas/public/n/only/schema";
    admin(broker, "PUT", "namespaces/public/n", ());
    admin(broker, "POST", schema, json!({"type": "STRING"}));
    admin(broker, "PUT", "persistent/public/n/t", ());
    assert_eq!(status(broker, "DELETE", "namespaces/public/n"), 409);
    assert_eq!(status(broker, "GET", schema), 200);
    admin(broker, "DELETE", "persistent/public/n/t", ());
    admin(broker, "DELETE", "namespaces/public/n", ());
    admin(broker, "PUT", "namespaces/public/n", ());
    assert_eq!(status(broker, "GET", schema), 404);
}

#[test]
fn a_partitioned_topic_is_deleted_after_its_last_inactive_partition() {
    let folder = tempfile::tempdir().unwrap();
    let broker = &Broker::start(folder.path(), &[]);
    for name in ["exempt", "patient", "used", "zero"] {
        admin(
            broker,
            "PUT",
            &format!("{TOPICS}/{name}/partitions"),
            1 + u32::from(name >= "used"),
        );
    }
    for (name, seconds, deletes) in [("exempt", 1, false), ("patient", 999, true)] {
        let policy = json!({"inactiveTopicDeleteMode": "delete_when_no_subscriptions", "maxInactiveDurationSeconds": seconds, "deleteWhileInactive": deletes});
        admin(
            broker,
            "POST",
            &format!("{TOPICS}/{name}/inactiveTopicPolicies"),
            policy,
        );
        admin(
            broker,
            "DELETE",
            &format!("{TOPICS}/{name}-partition-0"),
            (),
        );
    }
    admin(
        broker,
        "PUT",
        &format!("{TOPICS}/used-partition-1/subscription/s"),
        (),
    );
    for setting in [
        "TopicsFrequencySeconds/1",
        "TopicsEnabled/true",
        "PartitionedTopicMetadataEnabled/true",
    ] {
        admin(
            broker,
            "POST",
            &format!("brokers/configuration/brokerDeleteInactive{setting}"),
            (),
        );
    }
    let kept = ["exempt", "patient", "used"].map(|it| format!("persistent://public/default/{it}"));
    wait_for(
        || get(broker, &format!("/admin/v2/{TOPICS}/partitioned")),
        json!(kept),
    );
}

#[test]
fn a_shadow_topic_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let broker = &Broker::start(folder.path(), &[]);
    broker.produce("t", &["m"]);
    let source = "persistent://public/default/t";
    let properties = json!({"PULSAR.SHADOW_SOURCE": source});
    for (path, body) in [
        (
            "s/partitions",
            &json!({"partitions": 1, "properties": properties}),
        ),
        ("s", &properties),
        ("t/properties", &properties),
        ("t/shadowTopics", &json!([source])),
    ] {
        let response = call(
            &broker.web,
            "PUT",
            &format!("/admin/v2/{TOPICS}/{path}"),
            &body.to_string(),
        )
        .unwrap();
        assert!(
            response.status == 501 && response.body.contains("Shadow topics"),
            "{response:?}"
        );
    }
    assert_eq!(get(broker, &format!("/admin/v2/{TOPICS}")), json!([source]));
}

#[test]
fn the_last_confirmed_entry_outlives_its_ledger() {
    let folder = tempfile::tempdir().unwrap();
    let broker = &Broker::start(folder.path(), &[]);
    broker.produce("t", &["a", "b"]);
    let internal = || get(broker, &format!("/admin/v2/{TOPICS}/t/internalStats"));
    let last = internal()["lastConfirmedEntry"].take();
    for (method, path) in [("PUT", "unload"), ("DELETE", "truncate"), ("PUT", "unload")] {
        admin(broker, method, &format!("{TOPICS}/t/{path}"), ());
        assert_eq!(internal()["lastConfirmedEntry"], last, "{path}");
    }
    assert_eq!(internal()["numberOfEntries"], 0);
}
