use super::line;
use hulse_model::TopicName;
use serde_json::json;

#[test]
fn line_shows_backlog_age_and_drain_time() {
    let topic = TopicName::parse("t").unwrap();
    let lag = json!({"topic": topic.to_string(), "subscription": "s", "messages": 1300, "deliverable": 1000,
        "delayed": 100, "inFlight": 200, "guessed": 0, "oldestAgeMillis": 200_000, "drainRate": 40.0,
        "secondsToDrain": 32.5});
    assert_eq!(
        line(&lag, &topic),
        "subscription 's': 1300 messages behind (1000 deliverable, 100 delayed, 200 in flight), the oldest for 3 min; \
         40 acknowledged a second, done in 32 s"
    );
    let other = json!({"topic": "persistent://public/default/t-partition-0", "subscription": "s", "messages": 7,
        "deliverable": 7, "guessed": 7, "drainRate": 0.0, "secondsToDrain": null});
    assert_eq!(
        line(&other, &topic),
        "persistent://public/default/t-partition-0, subscription 's': about 7 messages behind (7 deliverable, \
         0 delayed, 0 in flight); 0 acknowledged a second, not catching up"
    );
}

#[test]
fn a_total_drains_with_its_slowest_partition() {
    let topic = hulse_model::TopicName::parse("t").unwrap();
    let part = |name: &str, messages: u64, seconds: Option<f64>| serde_json::json!({"subscription": name, "messages": messages, "secondsToDrain": seconds});
    let parts = [
        part("a", 5, Some(9.0)),
        part("b", 1, None),
        part("a", 2, Some(1.0)),
        part("a", 0, None),
        part("b", 1, Some(1.0)),
    ];
    let totals = super::totals(&parts, &topic);
    let found = totals
        .iter()
        .map(|it| (it["messages"].as_u64(), it["secondsToDrain"].as_f64()));
    assert_eq!(
        Vec::from_iter(found),
        [(Some(7), Some(9.0)), (Some(2), None)]
    );
}

#[test]
fn dead_letters_get_a_line_only_if_there_are_any() {
    let topic = TopicName::parse("t").unwrap();
    let line = |lag| super::dead_letter_line(&super::totals(&[lag], &topic)[0], &topic);
    let waiting = json!({"subscription": "s", "deadLetters": 500, "deadLetterRate": 12.2,
        "oldestDeadLetterAgeMillis": 200_000});
    assert_eq!(
        line(waiting).unwrap(),
        "subscription 's': 500 dead letters waiting, the oldest for 3 min; 12 new a second"
    );
    let consumed = json!({"subscription": "s", "deadLetters": 0, "deadLetterRate": 3.0});
    assert_eq!(
        line(consumed).unwrap(),
        "subscription 's': 0 dead letters waiting; 3 new a second"
    );
    let none = json!({"subscription": "s", "deadLetters": 0, "deadLetterRate": 0.0});
    assert_eq!(line(none), None);
    // An earlier release does not count them.
    assert_eq!(line(json!({"subscription": "s"})), None);
}
