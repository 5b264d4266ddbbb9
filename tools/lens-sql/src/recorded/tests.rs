use crate::database::tests::rows;
use crate::{Database, SqlError, recorded};
use hulse_lens::recording::Recording;
use hulse_model::TopicName;

const RECORDING: &str = r#"# Two consumers
0 1 opened
1 1 C SUBSCRIBE topic="a" subscription="s" subType=Shared consumer_id=1 request_id=7
2 1 C SUBSCRIBE topic="b-partition-0" subscription="s" subType=Shared consumer_id=2 request_id=8
5 1 B SUCCESS request_id=7
6 1 C FLOW consumer_id=1 messagePermits=10
7 1 B MESSAGE consumer_id=1 message_id={ledgerId=3 entryId=4} message_permits=4 + 0e010000000000000000
8 1 B! 00ff
"#;

fn query(
    text: &str,
    topics: &[&str],
    max_bytes: u64,
    query: &str,
) -> Result<Vec<String>, SqlError> {
    let topics: Vec<_> = topics
        .iter()
        .map(|it| TopicName::parse(it).unwrap())
        .collect();
    let database = Database::new(recorded::TABLES, max_bytes)?;
    recorded::load(
        &database,
        recorded::TABLES,
        &mut Recording::new(text.as_bytes()),
        &topics,
    )?;
    rows(database, query)
}

#[test]
fn frames_have_their_topic_and_their_request() {
    let select = "SELECT line, command, substr(topic, 29), reply_to, latency_ms, message_id, \
                  checksum_valid, fields ->> 'messagePermits' FROM frames WHERE line > 4";
    assert_eq!(
        query(RECORDING, &[], u64::MAX, select).unwrap(),
        [
            "5|SUCCESS|a|3|4|||",
            "6|FLOW|a|||||10",
            "7|MESSAGE|a|||3:4|0|",
            "8|||||||"
        ]
    );
    let select = "SELECT command, change, balance FROM permits";
    assert_eq!(
        query(RECORDING, &[], u64::MAX, select).unwrap(),
        ["FLOW|10|10", "MESSAGE|-4|6"]
    );
}

#[test]
fn a_large_recording_asks_for_a_topic_and_loads_with_one() {
    let text = RECORDING.to_owned() + &"9 1 C FLOW consumer_id=1 messagePermits=1\n".repeat(500);
    let select = "SELECT line FROM frames";
    let error = query(&text, &[], 40_000, select).unwrap_err().to_string();
    assert!(
        error.contains("40000 bytes") && error.contains("--topic"),
        "{error}"
    );
    assert_eq!(query(&text, &["b"], 40_000, select).unwrap(), ["4"]);
}
