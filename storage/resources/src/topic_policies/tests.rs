use crate::enforced::policies_of_topic;
use crate::tests::{Fixture, Request, change, read};
use crate::{ResourceErrorKind, namespaces, topic_policies};
use hulse_events::{Policies, Rate};
use hulse_model::paths::topic_of_policies;
use hulse_model::{NamespaceName, TopicName};
use serde_json::{Value, json};

fn topic(text: &str) -> TopicName {
    TopicName::parse(text).unwrap()
}

fn set(name: &'static str, is_global: bool, field: &'static str, value: Value) -> Request {
    change(move |view| topic_policies::set(view, &topic(name), is_global, (field, None), &value))
}

fn get_policies(fixture: &mut Fixture, name: &str) -> Value {
    let topic = topic(name);
    fixture
        .run(read(move |view| topic_policies::get(view, &topic)))
        .unwrap()
}

#[test]
fn topic_policies_are_set_and_deleted() {
    let mut fixture = Fixture::new();
    assert_eq!(get_policies(&mut fixture, "t"), Value::Null);
    let nothing = set("t", false, "max_producers_per_topic", Value::Null);
    fixture.run(nothing).unwrap();
    assert_eq!(
        get_policies(&mut fixture, "t"),
        Value::Null,
        "nothing was removed"
    );
    let limit = set("t", false, "max_producers_per_topic", json!(1));
    fixture.run(limit).unwrap();
    let entry = ("publishMaxMessageRate", Some("standalone"));
    let value = json!({"publishThrottlingRateInMsg": 5});
    let rate = change(move |view| topic_policies::set(view, &topic("t"), true, entry, &value));
    fixture.run(rate).unwrap();
    let expected = json!({
        "local": {"max_producers_per_topic": 1},
        "global": {"publishMaxMessageRate": {"standalone": {"publishThrottlingRateInMsg": 5}}},
    });
    assert_eq!(get_policies(&mut fixture, "t"), expected);
    assert_eq!(get_policies(&mut fixture, "neighbour"), Value::Null);
    let topic = topic("t");
    fixture
        .run(change(move |view| topic_policies::delete(view, &topic)))
        .unwrap();
    assert_eq!(get_policies(&mut fixture, "t"), Value::Null);
}

#[test]
fn topic_policies_are_bounded_and_deleted_with_the_namespace() {
    let mut fixture = Fixture::new();
    fixture.put("/admin/policies/public/n", "{}");
    let long = set(
        "public/n/t",
        false,
        "shadow_topics",
        json!(["x".repeat(70_000)]),
    );
    assert_eq!(fixture.rejected(long).0, ResourceErrorKind::Precondition);
    let name = "non-persistent://public/n/t";
    fixture
        .run(set(name, false, "max_producers_per_topic", json!(1)))
        .unwrap();
    let namespace = NamespaceName::parse("public/n").unwrap();
    fixture
        .run(change(move |view| namespaces::delete(view, &namespace)))
        .unwrap();
    assert_eq!(get_policies(&mut fixture, name), Value::Null);
}

#[test]
fn local_policies_override_global_ones() {
    let stored = br#"{
        "global": {"max_producers_per_topic": 9, "max_consumers_per_topic": 9,
            "subscriptionDispatchRates": {"a": {"dispatchThrottlingRateInMsg": 1}, "b": {"dispatchThrottlingRateInMsg": 1}}},
        "local": {"max_producers_per_topic": 1,
            "subscriptionDispatchRates": {"b": {"dispatchThrottlingRateInMsg": 2}}}}"#;
    let rate = |messages| Rate {
        messages,
        ..Rate::UNLIMITED
    };
    let expected = Policies {
        producers_max: Some(1),
        consumers_max: Some(9),
        subscription_rate_overrides: vec![("a".to_owned(), rate(1)), ("b".to_owned(), rate(2))],
        ..Policies::default()
    };
    assert_eq!(policies_of_topic(stored, "standalone", true), Ok(expected));
    assert_eq!(
        policies_of_topic(b"", "standalone", true),
        Ok(Policies::default())
    );
}

#[test]
fn the_topic_is_parsed_from_the_policy_path() {
    let path = "/hulse/topic-policies/public/default/non-persistent/a%3Ab";
    let topic = topic_of_policies(path).map(|topic| topic.to_string());
    assert_eq!(
        topic.as_deref(),
        Some("non-persistent://public/default/a:b")
    );
    assert_eq!(
        topic_of_policies("/hulse/topic-policies/public/default"),
        None
    );
}

#[test]
fn a_hold_is_hidden_and_outlives_the_policies() {
    let mut fixture = Fixture::new();
    fixture.put(
        "/hulse/topic-policies/public/default/persistent/t",
        r#"{"held":true}"#,
    );
    assert_eq!(get_policies(&mut fixture, "t"), Value::Null);
    fixture
        .run(set("t", false, "message_ttl_in_seconds", json!(1)))
        .unwrap();
    fixture
        .run(set("t", false, "message_ttl_in_seconds", Value::Null))
        .unwrap();
    fixture
        .run(change(move |view| {
            topic_policies::delete(view, &topic("t"))
        }))
        .unwrap();
    let check = |name: Option<&str>| {
        let (namespace, topic) = (topic("t").namespace().clone(), name.map(topic));
        read(move |view| topic_policies::check_not_held(view, &namespace, topic.as_ref()))
    };
    for name in [Some("t"), Some("t-partition-1"), None] {
        assert_eq!(
            fixture.rejected(check(name)).0,
            ResourceErrorKind::Precondition,
            "{name:?}"
        );
    }
    fixture.run(check(Some("other"))).unwrap();
}

#[test]
fn the_hold_of_a_restore_outlives_the_policies_but_lets_the_topic_be_deleted() {
    let path = "/hulse/topic-policies/public/default/persistent/t";
    let stored = r#"{"heldAfterRestore":true}"#;
    let policies = policies_of_topic(stored.as_bytes(), "here", true).unwrap();
    assert!(policies.is_held);
    let mut fixture = Fixture::new();
    fixture.put(path, stored);
    assert_eq!(get_policies(&mut fixture, "t"), Value::Null);
    fixture
        .run(change(move |view| {
            topic_policies::delete(view, &topic("t"))
        }))
        .unwrap();
    assert!(fixture.has(path));
    let held = topic("t");
    let check =
        read(move |view| topic_policies::check_not_held(view, held.namespace(), Some(&held)));
    fixture.run(check).unwrap();
    fixture
        .run(change(move |view| {
            topic_policies::delete_with_hold(view, &topic("t"))
        }))
        .unwrap();
    assert!(!fixture.has(path));
}

#[test]
fn a_hold_overrides_what_deletes_even_without_topic_policies() {
    let stored =
        br#"{"held":true,"local":{"message_ttl_in_seconds":1,"max_producers_per_topic":2}}"#;
    let keep = crate::enforced::keep_all_data();
    for are_enabled in [true, false] {
        let found = policies_of_topic(stored, "here", are_enabled).unwrap();
        assert_eq!(
            (found.is_held, found.retention, found.inactive_topics),
            (true, keep.retention, keep.inactive_topics)
        );
        assert_eq!(found.offload.unwrap().deletion_lag_ms, Some(-1));
        assert_eq!(found.producers_max.is_some(), are_enabled);
    }
}
