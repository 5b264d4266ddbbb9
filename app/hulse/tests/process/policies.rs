//! Policies of namespaces that act: set over HTTP, felt by who publishes and consumes.

use crate::support::{Broker, failure, hulse, run};
use hulse_admin_compare::call::call;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const NAMESPACE: &str = "/admin/v2/namespaces/public/default";

/// A call that has to work; its answer's body.
fn done(broker: &Broker, method: &str, path: &str, body: &str) -> String {
    let said = call(&broker.web, method, path, body).unwrap();
    assert!((200..300).contains(&said.status), "{path}: {said:?}");
    let warning = said.headers.iter().find(|(name, _)| name == "warning");
    assert_eq!(warning, None, "{path}");
    said.body
}

fn refused(broker: &Broker, topic: &str) -> String {
    let produce = ["produce", topic, "-m", "more", "--url", &broker.url];
    failure(run(&mut hulse(&produce))).1
}

/// Publishes to a subscription that nobody reads until there are more than 2000 bytes.
fn fill(broker: &Broker, topic: &str) {
    let subscription = format!("/admin/v2/persistent/public/default/{topic}/subscription/s");
    done(broker, "PUT", &subscription, "");
    let message = "x".repeat(500);
    broker.produce(topic, &[message.as_str(); 4]);
}

fn backlog(broker: &Broker, topic: &str) -> i64 {
    let stats = format!("/admin/v2/persistent/public/default/{topic}/stats");
    let stats: serde_json::Value = serde_json::from_str(&done(broker, "GET", &stats, "")).unwrap();
    assert_eq!(stats["backlogQuotaLimitSize"], 2000);
    stats["subscriptions"]["s"]["msgBacklog"].as_i64().unwrap()
}

#[test]
fn a_backlog_quota_holds_producers_back_until_there_is_room() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["backlogQuotaDefaultLimitBytes=2000"]);
    fill(&broker, "full");
    let produce = ["produce", "full", "-m", "room", "--url", &broker.url];
    let mut waiting = hulse(&produce).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = String::new();
    let mut errors = BufReader::new(waiting.stderr.take().unwrap());
    errors.read_line(&mut said).unwrap();
    assert!(said.contains("backlog quota exceeded"), "{said}");
    broker.consume("full", 4, &["-s", "s"]);
    assert!(waiting.wait().unwrap().success());
    assert_eq!(broker.consume("full", 1, &["-s", "s"]), ["room"]);
}

#[test]
fn a_quota_of_the_namespace_stands_over_the_brokers_and_lasts() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let quota = format!("{NAMESPACE}/backlogQuota");
    let exception = r#"{"limitSize":2000,"limitTime":-1,"policy":"producer_exception"}"#;
    done(&broker, "POST", &quota, exception);
    fill(&broker, "full");
    let said = refused(&broker, "full");
    assert!(said.contains("backlog quota exceeded"), "{said}");
    broker.kill();

    let broker = Broker::start(folder.path(), &[]);
    let said = refused(&broker, "full");
    assert!(said.contains("backlog quota exceeded"), "{said}");
    let eviction = r#"{"limitSize":2000,"limitTime":-1,"policy":"consumer_backlog_eviction"}"#;
    done(&broker, "POST", &quota, eviction);
    broker.produce("full", &["more"]);
    done(&broker, "GET", "/admin/v2/brokers/backlog-quota-check", "");
    assert_eq!(backlog(&broker, "full"), 4, "one of five had to go");
    let evictions = "pulsar_storage_backlog_quota_exceeded_evictions_total";
    assert_eq!(broker.metric(evictions), Some(1.0));
    done(&broker, "DELETE", &quota, "");
    broker.produce("full", &["no", "limit"]);
}

#[test]
fn a_topics_own_quota_holds_for_its_partitions_and_no_other_topic() {
    let topics = "/admin/v2/persistent/public/default";
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    done(&broker, "PUT", &format!("{topics}/wide/partitions"), "2");
    for topic in ["held", "free", "wide-partition-1"] {
        fill(&broker, topic);
    }
    let exception = r#"{"limitSize":2000,"policy":"producer_exception"}"#;
    for topic in ["held", "wide"] {
        let quota = format!("{topics}/{topic}/backlogQuota");
        done(&broker, "POST", &quota, exception);
    }
    let types = format!("{topics}/free/subscriptionTypesEnabled");
    done(&broker, "POST", &types, r#"["Failover"]"#);
    let hold = |broker: &Broker| {
        for topic in ["held", "wide-partition-1"] {
            let said = refused(broker, topic);
            assert!(said.contains("backlog quota exceeded"), "{topic}: {said}");
        }
        broker.produce("free", &["more"]);
        broker.produce("wide-partition-0", &["more"]);
        let shared = ["consume", "free", "--type", "shared", "-s", "new"];
        let said = failure(run(hulse(&shared).args(["--url", &broker.url]))).1;
        assert!(said.contains("doesn't support Shared sub type"), "{said}");
    };
    hold(&broker);
    broker.kill();

    let broker = Broker::start(folder.path(), &[]);
    hold(&broker);
    // What the next topic of that name does not inherit.
    done(&broker, "DELETE", &format!("{topics}/held"), "");
    fill(&broker, "held");
    broker.produce("held", &["more"]);
    broker.kill();

    let broker = Broker::start(folder.path(), &["topicLevelPoliciesEnabled=false"]);
    broker.produce("wide-partition-1", &["more"]);
    let quotas = format!("{topics}/wide/backlogQuotaMap");
    assert_eq!(call(&broker.web, "GET", &quotas, "").unwrap().status, 405);
}

#[test]
fn topics_are_made_with_partitions_where_that_is_wanted() {
    let folder = tempfile::tempdir().unwrap();
    let sets = [
        "allowAutoTopicCreationType=partitioned",
        "defaultNumPartitions=3",
    ];
    let broker = Broker::start(folder.path(), &sets);
    let partitions = |topic: &str| {
        let path = format!(
            "/admin/v2/persistent/public/default/{topic}/partitions?checkAllowAutoCreation=true"
        );
        done(&broker, "GET", &path, "")
    };
    assert!(partitions("wide").contains(r#""partitions":3"#));
    assert!(
        partitions("wide").contains(r#""partitions":3"#),
        "and stays so"
    );
    assert!(partitions("wide-s-DLQ").contains(r#""partitions":0"#));
    let path = format!("{NAMESPACE}/autoTopicCreation");
    let plain = r#"{"allowAutoTopicCreation":true,"topicType":"non-partitioned"}"#;
    done(&broker, "POST", &path, plain);
    assert!(partitions("narrow").contains(r#""partitions":0"#));
    let none = r#"{"allowAutoTopicCreation":false}"#;
    done(&broker, "POST", &path, none);
    assert!(refused(&broker, "another").contains("another"));
}
