use crate::acting::{policies_of_topic, topic_of};
use crate::directory_tests::World;
use crate::{Question, Why};
use hulse_events::{Policies, Rate};
use hulse_model::{NamespaceName, TopicName};
use serde_json::{Value, json};

fn topic(text: &str) -> TopicName {
    TopicName::parse(text).unwrap()
}

fn set(name: &str, is_global: bool, field: &'static str, value: Value) -> Question {
    Question::SetTopicPolicy {
        topic: topic(name),
        is_global,
        field,
        key: None,
        value,
    }
}

fn shown(world: &mut World, name: &str) -> Value {
    let topic = topic(name);
    world.ask(Question::TopicPolicies { topic }).unwrap()
}

#[test]
fn a_topic_has_its_own_policies_until_they_are_forgotten() {
    let mut world = World::new();
    assert_eq!(shown(&mut world, "t"), Value::Null);
    let nothing = set("t", false, "max_producers_per_topic", Value::Null);
    world.ask(nothing).unwrap();
    assert_eq!(shown(&mut world, "t"), Value::Null, "nothing was removed");
    let limit = set("t", false, "max_producers_per_topic", json!(1));
    world.ask(limit).unwrap();
    let rate = Question::SetTopicPolicy {
        topic: topic("t"),
        is_global: true,
        field: "publishMaxMessageRate",
        key: Some("standalone".to_owned()),
        value: json!({"publishThrottlingRateInMsg": 5}),
    };
    world.ask(rate).unwrap();
    let expected = json!({
        "local": {"max_producers_per_topic": 1},
        "global": {"publishMaxMessageRate": {"standalone": {"publishThrottlingRateInMsg": 5}}},
    });
    assert_eq!(shown(&mut world, "t"), expected);
    assert_eq!(shown(&mut world, "neighbour"), Value::Null);
    let topic = topic("t");
    world.ask(Question::ForgetTopicPolicies { topic }).unwrap();
    assert_eq!(shown(&mut world, "t"), Value::Null);
}

#[test]
fn they_have_a_limit_and_end_with_their_namespace() {
    let mut world = World::new();
    world.put("/admin/policies/public/n", "{}");
    let long = set(
        "public/n/t",
        false,
        "shadow_topics",
        json!(["x".repeat(70_000)]),
    );
    assert_eq!(world.refused(long).0, Why::Precondition);
    let name = "non-persistent://public/n/t";
    world
        .ask(set(name, false, "max_producers_per_topic", json!(1)))
        .unwrap();
    let namespace = NamespaceName::parse("public/n").unwrap();
    world.ask(Question::DeleteNamespace { namespace }).unwrap();
    assert_eq!(shown(&mut world, name), Value::Null);
}

#[test]
fn what_is_said_for_this_cluster_goes_before_what_is_said_for_all() {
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
        rates_of_subscriptions: vec![("a".to_owned(), rate(1)), ("b".to_owned(), rate(2))],
        ..Policies::default()
    };
    assert_eq!(policies_of_topic(stored, "standalone"), expected);
    assert_eq!(policies_of_topic(b"", "standalone"), Policies::default());
}

#[test]
fn their_paths_name_the_topic() {
    let path = "hulse/topic-policies/public/default/non-persistent/a%3Ab";
    let topic = topic_of(path).map(|topic| topic.to_string());
    assert_eq!(
        topic.as_deref(),
        Some("non-persistent://public/default/a:b")
    );
    assert_eq!(topic_of("/hulse/topic-policies/public/default"), None);
}
