use super::AggregatedStats;
use serde_json::{Value, json};

fn sum(parts: &[Value]) -> Value {
    let mut sum = AggregatedStats::default();
    parts.iter().for_each(|part| sum.add(part));
    sum.into_fields(Value::Null).into()
}

#[test]
fn clients_are_merged_across_partitions() {
    let part = |names: [&str; 2], count: i64| {
        let publishers =
            names.map(|name| json!({"producerName": name, "msgRateIn": 1.5, "producerId": 7}));
        let consumers = names.map(|name| json!({"consumerName": name, "msgOutCounter": count, "lastAckedTimestamp": count}));
        let subscription = json!({"consumers": consumers, "activeConsumerName": names[0]});
        json!({"publishers": publishers, "subscriptions": {"s": subscription}})
    };
    let sum = sum(&[part(["a", "b"], 5), part(["b", "a"], 3)]);
    let publisher = |name: &str| json!({"producerName": name, "msgRateIn": 3.0, "producerId": 7});
    assert_eq!(sum["publishers"], json!([publisher("a"), publisher("b")]));
    let consumer =
        |name: &str| json!({"consumerName": name, "msgOutCounter": 8, "lastAckedTimestamp": 5});
    let subscription = json!({"consumers": [consumer("a"), consumer("b")]});
    assert_eq!(sum["subscriptions"]["s"], subscription);
}

#[test]
fn timestamps_and_ages_are_not_summed() {
    let part = |kind: &str, last: i64, earliest: i64| json!({"type": kind, "lastConsumedTimestamp": last, "earliestMsgPublishTimeInBacklog": earliest, "msgBacklog": 2});
    let age = |name: &str, age: i64, part: Value| {
        json!({
            "oldestBacklogMessageAgeSeconds": age,
            "oldestBacklogMessageSubscriptionName": name,
            "subscriptions": {"s": part},
        })
    };
    let none =
        json!({"oldestBacklogMessageAgeSeconds": -1, "subscriptions": {"s": part("None", 0, -1)}});
    let young = age(
        "young",
        10,
        part("Shared", 1_700_000_000_002, 1_700_000_000_001),
    );
    let old = age(
        "old",
        20,
        part("Shared", 1_700_000_000_001, 1_700_000_000_000),
    );
    let sum = sum(&[none, young, old]);
    assert_eq!(sum["oldestBacklogMessageAgeSeconds"], 20);
    assert_eq!(sum["oldestBacklogMessageSubscriptionName"], "old");
    let expected = json!({
        "type": "Shared",
        "lastConsumedTimestamp": 1_700_000_000_002_i64,
        "earliestMsgPublishTimeInBacklog": 1_700_000_000_000_i64,
        "msgBacklog": 6,
    });
    assert_eq!(sum["subscriptions"]["s"], expected);
}

#[test]
fn average_message_size_is_weighted_by_rate() {
    let part = |rate: f64, throughput: f64, average: f64| json!({"msgRateIn": rate, "msgThroughputIn": throughput, "averageMsgSize": average});
    let sum = sum(&[part(3.0, 300.0, 100.0), part(0.0, 0.0, 0.0)]);
    assert_eq!(sum["averageMsgSize"], 100.0);
}

#[test]
fn partial_producers_are_matched_by_name_and_others_by_index() {
    let producer = |name, is_partial| json!({"producerName": name, "supportsPartialProducer": is_partial, "msgRateIn": 1});
    let mut sum = Vec::new();
    for [partial, other] in [["a", "x"], ["b", "y"], ["b", "z"]] {
        super::add_clients(
            &mut sum,
            &[producer(partial, true), producer(other, false)],
            "producerName",
        );
    }
    let rates = Value::from_iter(
        sum.iter()
            .map(|it| json!([it["producerName"], it["msgRateIn"]])),
    );
    assert_eq!(rates, json!([["a", 1], ["x", 3], ["b", 2]]));
}
