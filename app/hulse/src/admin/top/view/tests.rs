use super::*;
use serde_json::json;

/// The lines, with single spaces between their cells.
fn shown(overview: Value) -> Vec<String> {
    let overview = serde_json::from_value(overview).unwrap();
    let all = lines(&overview, Source::Overview, [usize::MAX; 3]);
    let words = |line: &String| Vec::from_iter(line.split_whitespace()).join(" ");
    all.iter().map(words).collect()
}

#[test]
fn dead_letters_have_a_table_and_a_state() {
    let waiting = json!({"topic": "t", "name": "a\u{1b}", "deadLetters": 500, "oldestDeadLetterAgeMillis": 180_000});
    let consumed = json!({"topic": "t", "name": "b", "deadLetterRate": 2.5});
    let unnamed = json!({"topic": "t", "deadLetters": 1, "oldestDeadLetterAgeMillis": 0});
    let lines = shown(json!({
        "subscriptions": {"count": 3, "rows": [waiting, consumed, {"topic": "t", "name": "c"}]},
        "deadLetters": {"count": 4, "rows": [waiting, unnamed, consumed]},
    }));
    let name = crate::escape::escape("a\u{1b}");
    assert_eq!(
        lines[2..],
        [
            "DEAD LETTERS NEW/S OLDEST FROM (3 of 4)",
            &format!("500 0 3 min {name} on t"),
            "1 0 0 s t",
            "0 2.5 - b on t",
            "",
            "STATE LAG OLDEST ACKS/S CONSUMERS SUBSCRIPTION",
            &format!("dead-letters 0 - 0 0 {name} on t"),
            "dead-letters 0 - 0 0 b on t",
            "ok 0 - 0 0 c on t",
        ]
    );
}
