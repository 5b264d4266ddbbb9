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
