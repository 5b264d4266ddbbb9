use super::{RetryPolicy, check_properties};
use hulse_model::TopicName;
use std::time::Duration;

fn check(pairs: &[(&str, &str)]) -> Result<(), String> {
    let topic = TopicName::parse("t-partition-3").unwrap();
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let pairs: Vec<(String, String)> = pairs.iter().map(owned).collect();
    check_properties(&topic, "sub", &pairs)
}

#[test]
fn invalid_properties_are_rejected_with_a_reason() {
    let max = "hulse.dead-letter.max-deliveries";
    let target = "hulse.dead-letter.topic";
    let backoff = "hulse.redelivery.backoff-ms";
    let backoff_max = "hulse.redelivery.backoff-max-ms";
    assert_eq!(check(&[("color", "red"), ("hulse.other", "x")]), Ok(()));
    assert_eq!(
        check(&[(max, "3"), (target, "graves"), (backoff, "100")]),
        Ok(())
    );
    assert_eq!(check(&[(backoff, "100"), (backoff_max, "100")]), Ok(()));
    for (expected, pairs) in [
        ("from 1 to 1000000, not '0'", vec![(max, "0")]),
        ("not 'three'", vec![(max, "three")]),
        ("not '-1'", vec![(backoff, "-1")]),
        ("need hulse.dead-letter.max-deliveries", vec![(target, "x")]),
        (
            "cannot be 'pulsar.dedup'",
            vec![
                (max, "3"),
                ("hulse.dead-letter.initial-subscription", "pulsar.dedup"),
            ],
        ),
        (
            "must be a persistent topic",
            vec![(max, "3"), (target, "non-persistent://a/b/c")],
        ),
        ("the topic itself", vec![(max, "3"), (target, "t")]),
        ("a/b/c/d", vec![(max, "3"), (target, "a/b/c/d")]),
        (
            "no less than that",
            vec![(backoff, "100"), (backoff_max, "99")],
        ),
        (
            "needs hulse.redelivery.backoff-ms",
            vec![(backoff_max, "99")],
        ),
        (
            "Unknown property hulse.dead-letter.max-delivery",
            vec![("hulse.dead-letter.max-delivery", "3")],
        ),
    ] {
        let error = check(&pairs).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let long = "x".repeat(300_000);
    assert!(
        check(&[("note", &long)])
            .unwrap_err()
            .contains("262144 bytes")
    );
}

#[test]
fn invalid_default_topic_name_requires_an_explicit_one() {
    let topic = TopicName::parse("t").unwrap();
    let pairs = [(
        "hulse.dead-letter.max-deliveries".to_owned(),
        "3".to_owned(),
    )];
    let error = check_properties(&topic, "a/b", &pairs).unwrap_err();
    assert!(
        error.contains("set a dead-letter topic with hulse.dead-letter.topic"),
        "{error}"
    );
}

#[test]
fn backoff_doubles_up_to_the_maximum() {
    let pairs = [
        ("hulse.redelivery.backoff-ms", "100"),
        ("hulse.redelivery.backoff-max-ms", "350"),
        ("hulse.dead-letter.max-deliveries", "5"),
    ];
    let policy = RetryPolicy::parse(pairs.into_iter()).unwrap();
    let backoffs: Vec<u128> = (1..=5)
        .map(|count| policy.backoff_for(count).as_millis())
        .collect();
    assert_eq!(
        backoffs,
        [100, 200, 350, 350, 250],
        "at the delivery limit, only the wait for a batch's acks"
    );
    let unlimited =
        RetryPolicy::parse([("hulse.redelivery.backoff-ms", "100")].into_iter()).unwrap();
    assert_eq!(unlimited.backoff_for(u32::MAX), Duration::from_secs(600));
}

#[test]
fn partitions_share_the_default_dead_letter_topic() {
    let topic = TopicName::parse("persistent://a/b/t-partition-3").unwrap();
    let target = RetryPolicy::default().target(&topic, "sub").unwrap();
    assert_eq!(target.as_str(), "persistent://a/b/t-sub-DLQ");
}
