use super::*;
use crate::overview::Sort;

fn key(topic: &str, name: &str) -> Key {
    Key {
        topic: topic.to_owned(),
        name: name.to_owned(),
        ..Key::default()
    }
}

fn selection() -> Selection {
    Selection {
        topics: Some(Sort::Name),
        subscriptions: Some(Sort::Name),
        ..Selection::default()
    }
}

/// The part of a broker with these subscriptions of `topic`.
fn with_subscriptions(topic: &str, names: &[&str]) -> Overview {
    let mut overview = Overview::default();
    overview.topics.push(key(topic, ""), Figures::default());
    for name in names {
        let figures = Figures {
            shares_topic: names.len() > 1,
            ..Figures::default()
        };
        overview.subscriptions.push(key(topic, name), figures);
    }
    overview
}

fn part(dead_letter_topic: &str, source: Key, waiting: u64) -> DeadLetterPart {
    DeadLetterPart {
        dead_letter_topic: TopicName::parse(dead_letter_topic).unwrap(),
        source,
        waiting,
        rate: 1.5,
        oldest_age_millis: Some(waiting * 1000),
    }
}

fn counts(table: &Table) -> Vec<(&str, u64)> {
    let rows = table.rows.iter();
    rows.map(|row| (row.key.name.as_str(), row.figures.dead_letters))
        .collect()
}

#[test]
fn the_parts_of_all_brokers_count_once() {
    let mut all = with_subscriptions("t", &["a", "b"]);
    all.push_dead_letters(part("first", key("t", "b"), 2));
    let mut other = with_subscriptions("t", &["a", "b"]);
    other.push_dead_letters(part("second", key("t", "b"), 5));
    let sent = serde_json::to_string(&other).unwrap();
    all.merge(serde_json::from_str(&sent).unwrap());
    all.attribute_dead_letters(&selection(), |_| true);

    assert_eq!(counts(&all.subscriptions), [("a", 0), ("b", 7)]);
    let expected = Figures {
        dead_letters: 7,
        dead_letter_rate: 3.0,
        oldest_dead_letter_age_millis: Some(5000),
        ..Figures::default()
    };
    assert_eq!(all.subscriptions.rows[1].figures, expected);
    assert_eq!(all.topics.rows[0].figures, expected);
    assert_eq!(all.total, expected);
    let json = serde_json::to_string(&all).unwrap();
    assert!(
        !json.contains("second") && !json.contains("sharesTopic"),
        "{json}"
    );
}

#[test]
fn a_subscription_beyond_the_limit_is_listed_and_is_a_problem() {
    let mut all = with_subscriptions("t", &["a", "b", "c"]);
    all.push_dead_letters(part("failed", key("t", "b"), 1));
    all.push_dead_letters(part("failed", key("t", "c"), 4));
    all.attribute_dead_letters(&selection(), |_| true);
    all.keep_first(&selection(), 1);

    assert_eq!(counts(&all.subscriptions), [("a", 0)]);
    assert_eq!(counts(&all.dead_letters), [("c", 4)]);
    assert_eq!(all.dead_letters.count, 2);
    let problem = &all.problems[0];
    assert_eq!(problem.kind, "dead-letters");
    assert!(!problem.blocks_writes);
    assert_eq!(
        problem.message,
        "5 dead letters wait, 4 of them from subscription 'c' of t"
    );
}

#[test]
fn those_without_a_name_belong_to_an_only_subscription() {
    let mut all = with_subscriptions("one", &["only"]);
    all.merge(with_subscriptions("two", &["a", "b"]));
    all.push_dead_letters(part("failed", key("one", ""), 3));
    all.push_dead_letters(part("failed", key("two", ""), 2));
    all.attribute_dead_letters(&selection(), |_| true);

    assert_eq!(
        counts(&all.subscriptions),
        [("only", 3), ("a", 0), ("b", 0)]
    );
    assert_eq!(counts(&all.topics), [("", 3), ("", 2)]);
    assert_eq!(counts(&all.dead_letters), [("only", 3), ("", 2)]);
}

#[test]
fn those_that_do_not_wait_are_no_problem() {
    let mut all = with_subscriptions("t", &["s"]);
    all.push_dead_letters(part("failed", key("t", "s"), 0));
    all.attribute_dead_letters(&selection(), |_| true);
    assert!(all.problems.is_empty());
    assert_eq!(counts(&all.dead_letters), [("s", 0)]);
}

#[test]
fn a_broker_keeps_the_largest_of_very_many_parts() {
    let mut all = Overview::default();
    for waiting in 1..=2 * PARTS_KEPT as u64 {
        all.push_dead_letters(part("failed", key("t", "s"), waiting));
    }
    assert_eq!(all.dead_letter_parts.len(), PARTS_KEPT);
    assert_eq!(all.dead_letter_parts[0].waiting, 2 * PARTS_KEPT as u64);
}
