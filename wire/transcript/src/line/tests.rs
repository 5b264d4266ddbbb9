use crate::{Endpoint, Line, LineEvent};
use proptest::prelude::*;

fn assert_round_trip(text: &str) {
    let line: Line = text.parse().unwrap();
    assert_eq!(line.to_string(), text);
}

#[test]
fn lines_round_trip() {
    assert_round_trip("0      1 opened");
    assert_round_trip("12     1 C PING");
    assert_round_trip(
        "123456 70 B SEND_RECEIPT producer_id=1 sequence_id=0 message_id={ledgerId=3 entryId=0}",
    );
    assert_round_trip("5      2 C SEND producer_id=1 sequence_id=0 + 00ff0a");
    assert_round_trip("5      2 C! 0000000a");
    assert_round_trip("9      2 closed by broker");
}

#[test]
fn parses_time_connection_and_event() {
    let line: Line = "7 3 B! 01ff".parse().unwrap();
    assert_eq!((line.at_millis, line.connection), (7, 3));
    let bytes = bytes::Bytes::from_static(&[1, 255]);
    assert_eq!(line.event, LineEvent::Bytes(Endpoint::Broker, bytes));
}

#[test]
fn parse_errors_name_the_problem() {
    let error = |text: &str| text.parse::<Line>().unwrap_err().to_string();
    assert!(error("").contains("milliseconds"));
    assert!(error("x 1 opened").contains("milliseconds"));
    assert!(error("1 x opened").contains("a connection's number"));
    assert!(error("1 99999999999 opened").contains("a connection's number"));
    assert!(error("1 1 D PING").contains("C, B, C!, B!, opened or closed"));
    assert!(error("1 1 C! 0").contains("pairs of hex digits"));
    assert!(error("1 1 C SEND + 0g").contains("pairs of hex digits"));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(7), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_text_does_not_panic(text in "\\PC{0,80}") {
        let _ = text.parse::<Line>();
        let _ = format!("1 1 C {text}").parse::<Line>();
    }
}
