use super::{Addressee, Part, moved_from, part_of};
use bytes::Bytes;
use hulse_model::TopicName;
use hulse_pulsar_wire::dead_letter::{Origin, Property, UserFields, encode_entry};
use hulse_pulsar_wire::proto::MessageMetadata;

const FROM_ORDERS: (&str, &str) = (
    "REAL_TOPIC",
    "persistent://public/default/orders-partition-5",
);

fn metadata(producer: &str) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some(producer.to_owned()),
        sequence_id: Some(1),
        publish_time: Some(1),
        ..MessageMetadata::default()
    }
}

fn fields(properties: &[(&'static str, &'static str)]) -> UserFields {
    let property = |&(key, value): &(&'static str, &'static str)| Property {
        key: key.into(),
        value: value.into(),
    };
    UserFields {
        properties: properties.iter().map(property).collect(),
        key: None,
    }
}

fn of_library(producer: &str, properties: &[(&'static str, &'static str)]) -> Bytes {
    encode_entry(&metadata(producer), fields(properties), None, b"x")
}

/// Which subscriptions of `orders` get an entry of this topic.
fn owners(entry: &Bytes, dead_letter_topic: &str) -> Vec<&'static str> {
    let all = ["billing", "billing-eu", "audit"];
    let topic = TopicName::parse(dead_letter_topic).unwrap();
    let gets_it = |name: &&str| {
        let longer = all.iter().filter(|it| it.starts_with(&format!("{name}-")));
        let addressee = Addressee {
            topic: TopicName::parse("orders").unwrap(),
            subscription: (*name).to_owned(),
            longer_names: longer.map(|it| (*it).to_owned()).collect(),
        };
        part_of(entry, &topic, &addressee) == Part::Whole
    };
    all.into_iter().filter(gets_it).collect()
}

#[test]
fn the_origin_that_a_broker_has_recorded_beats_the_properties() {
    let origin = Origin {
        topic: "persistent://public/default/orders".to_owned(),
        subscription: "audit".to_owned(),
        ..Origin::default()
    };
    let claims = fields(&[FROM_ORDERS, ("REAL_SUBSCRIPTION", "billing")]);
    let entry = encode_entry(&metadata("p"), claims, Some(&origin), b"x");
    assert_eq!(owners(&entry, "failed"), ["audit"]);
    let without = Origin::remove(&entry).unwrap();
    assert_eq!(owners(&without, "failed"), ["billing"]);
}

#[test]
fn a_dead_letter_of_another_topic_is_nobody_s() {
    let entry = of_library(
        "p",
        &[("REAL_TOPIC", "bills"), ("REAL_SUBSCRIPTION", "billing")],
    );
    assert_eq!(owners(&entry, "orders-billing-DLQ"), [""; 0]);
    assert_eq!(owners(&of_library("p", &[]), "orders-billing-DLQ"), [""; 0]);
}

/// As the Python client 3.13 writes it.
#[test]
fn a_default_topic_names_the_subscription() {
    let entry = of_library("standalone-0-1", &[FROM_ORDERS]);
    assert_eq!(owners(&entry, "orders-billing-DLQ"), ["billing"]);
    assert_eq!(
        owners(&entry, "orders-partition-5-billing-eu-DLQ"),
        ["billing-eu"]
    );
    assert_eq!(owners(&entry, "failed"), ["billing", "billing-eu", "audit"]);
}

/// As the Go client 0.19 writes it.
#[test]
fn a_producer_s_name_names_the_subscription() {
    for (producer, owner) in [
        ("orders-billing-pod-7-xkcdq-DLQ", "billing"),
        ("orders-billing-eu-abcde-xkcdq-DLQ", "billing-eu"),
        ("-audit-abcde-xkcdq-DLQ", "audit"),
        (
            "persistent://public/default/orders-audit-abcde-xkcdq-DLQ",
            "audit",
        ),
    ] {
        let entry = of_library(producer, &[FROM_ORDERS]);
        for topic in ["failed", "orders-failed-DLQ"] {
            assert_eq!(owners(&entry, topic), [owner], "{producer} in {topic}");
        }
    }
}

#[test]
fn a_returned_message_is_no_dead_letter() {
    let returned = MessageMetadata {
        replicate_to: vec!["hulse.subscription:billing".to_owned()],
        ..metadata("p")
    };
    let entry = encode_entry(&returned, fields(&[FROM_ORDERS]), None, b"x");
    assert_eq!(moved_from(&entry), None);
}
