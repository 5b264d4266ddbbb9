use super::{Analyzer, Finding, FindingKind, Observation};
use crate::recording::Recording;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_transcript::command::push_hex;

const SUBSCRIBE: &str =
    r#"C SUBSCRIBE topic="t" subscription="s" subType=Shared consumer_id=1 request_id=1"#;

fn entry(messages: i32) -> String {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: Some(messages),
        ..MessageMetadata::default()
    };
    let mut text = String::new();
    push_hex(&mut text, &encode_entry(&metadata, b"payload"));
    text
}

fn message(id: u32, messages: i32) -> String {
    let entry = entry(messages);
    format!("B MESSAGE consumer_id=1 message_id={{ledgerId=1 entryId={id}}} + {entry}")
}

fn ack(id: i32, more: &str) -> String {
    format!(
        "C ACK consumer_id=1 ack_type=Individual message_id=[{{ledgerId=1 entryId={id}}}] {more}"
    )
}

fn cumulative_ack(id: i32) -> String {
    ack(id, "").replace("Individual", "Cumulative")
}

fn flow(permits: u32) -> String {
    format!("C FLOW consumer_id=1 messagePermits={permits}")
}

fn analyze(text: &str) -> (Vec<Observation>, Vec<Finding>) {
    let mut analyzer = Analyzer::default();
    let lines = Recording::new(text.as_bytes()).map(Result::unwrap);
    let observations = lines.map(|line| analyzer.observe(line.number, &line.line));
    let observations = observations.collect();
    analyzer.finish();
    (observations, analyzer.take_findings())
}

/// Analyzes one connection whose consumer has subscribed. The first event is line 4.
fn session(events: &[String]) -> (Vec<Observation>, Vec<Finding>) {
    let start = ["opened", SUBSCRIBE, "B SUCCESS request_id=1"];
    let events = start.into_iter().chain(events.iter().map(String::as_str));
    let lines = events
        .enumerate()
        .map(|(at, event)| format!("{} 1 {event}\n", 10 * at));
    analyze(&lines.collect::<String>())
}

/// The kind and the lines of each finding.
fn found(events: &[String]) -> Vec<(FindingKind, Vec<u64>)> {
    let lines = |finding: &Finding| finding.frames.iter().map(|frame| frame.line).collect();
    let findings = session(events).1;
    findings
        .iter()
        .map(|finding| (finding.kind, lines(finding)))
        .collect()
}

#[test]
fn a_delivery_uses_the_permits_of_its_remaining_messages() {
    let partial = message(1, 5).replace(" + ", " ack_set=[6] + ");
    let stated = message(2, 5).replace(" + ", " message_permits=1 + ");
    let (observations, _) = session(&[flow(10), message(0, 5), partial, stated]);
    let changes = observations.into_iter().filter_map(|seen| seen.permits);
    let changes: Vec<_> = changes.map(|it| (it.change, it.after.balance())).collect();
    assert_eq!(changes, [(10, 10), (-5, 5), (-2, 3), (-1, 2)]);
}

#[test]
fn only_the_first_chunk_of_a_message_needs_a_permit() {
    let chunk = |id: u32, chunk_id| {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(1),
            uuid: Some("u".to_owned()),
            chunk_id: Some(chunk_id),
            num_chunks_from_msg: Some(2),
            ..MessageMetadata::default()
        };
        let mut line = message(id, 1).replace(&entry(1), "");
        push_hex(&mut line, &encode_entry(&metadata, b"part"));
        line
    };
    let events = [flow(1), chunk(0, 0), chunk(1, 1), chunk(2, 0)];
    assert_eq!(found(&events), [(FindingKind::ExcessPermits, vec![7])]);
}

#[test]
fn one_permit_for_a_discarded_batch_is_a_leak() {
    let discard = ack(0, "validation_error=ChecksumMismatch");
    let events = |returned| {
        [
            flow(100),
            message(0, 5) + "00",
            discard.clone(),
            flow(returned),
        ]
    };
    let bad_checksum = (FindingKind::BadChecksum, vec![5]);
    let leak = (FindingKind::LeakedPermits, vec![4, 5, 6, 7]);
    assert_eq!(found(&events(1)), [bad_checksum.clone(), leak]);
    let text = &session(&events(1)).1[1].text;
    assert!(text.contains("did not return 4 of the 5 permits"), "{text}");
    assert_eq!(found(&events(5)), [bad_checksum]);
}

#[test]
fn a_client_may_hold_back_half_its_window_and_what_is_in_its_queue() {
    assert_eq!(found(&[flow(10), message(0, 5), ack(0, "")]), []);
    assert_eq!(found(&[flow(10), message(0, 10)]), []);
    let partly = ack(0, "").replace("entryId=0", "entryId=0 ack_set=[1022]");
    assert_eq!(found(&[flow(10), message(0, 10), partly]), []);
    for acknowledgement in [ack(0, ""), cumulative_ack(0)] {
        let (_, findings) = session(&[flow(10), message(0, 10), acknowledgement]);
        assert_eq!(findings[0].kind, FindingKind::LeakedPermits);
        assert!(findings[0].text.ends_with("stalled"), "{findings:?}");
    }
}

#[test]
fn one_short_flow_may_be_a_race_and_two_are_a_leak() {
    let mut events = vec![flow(100), message(0, 5), ack(0, ""), flow(4)];
    assert_eq!(found(&events), []);
    events.extend([message(1, 5), ack(1, ""), flow(5)]);
    assert_eq!(found(&events)[0].0, FindingKind::LeakedPermits);
    events.push(flow(1));
    assert_eq!(found(&events), []);
}

#[test]
fn permits_beyond_the_window_are_excess() {
    let excess = |lines: &[u64]| [(FindingKind::ExcessPermits, lines.to_vec())];
    assert_eq!(found(&[flow(10), message(0, 2), flow(2)]), []);
    assert_eq!(found(&[flow(10), message(0, 2), flow(3)]), excess(&[4, 6]));
    assert_eq!(found(&[flow(2), message(0, 5), message(1, 5)]), []);
    assert_eq!(
        found(&[flow(1), message(0, 1), message(1, 1)]),
        excess(&[6])
    );
}

#[test]
fn a_client_that_resizes_its_window_may_double_it() {
    let kinds = |last: String| {
        let connect = [
            r#"C CONNECT client_version="Hulse-client-v1""#.to_owned(),
            r#"B CONNECTED server_version="s""#.to_owned(),
        ];
        let events = [&connect[..], &[flow(10), message(0, 10), ack(0, ""), last]].concat();
        Vec::from_iter(found(&events).into_iter().map(|(kind, _)| kind))
    };
    assert_eq!(kinds(flow(20)), []);
    assert_eq!(kinds(flow(2)), []);
    assert_eq!(kinds(flow(21)), [FindingKind::ExcessPermits]);
    assert_eq!(kinds("B PONG".to_owned()), [FindingKind::LeakedPermits]);
}

#[test]
fn subscribing_again_starts_a_new_balance_and_keeps_the_deliveries() {
    let close = "B CLOSE_CONSUMER consumer_id=1 request_id=-1".to_owned();
    let again = [SUBSCRIBE.to_owned(), "B SUCCESS request_id=1".to_owned()];
    let events = [
        &[flow(10), message(0, 1), close],
        &again[..],
        &[flow(10), ack(0, "")],
    ];
    assert_eq!(found(&events.concat()), []);
}

#[test]
fn acknowledgements_of_unknown_entries_and_consumers_are_reported() {
    let delivered = [
        flow(100),
        message(2, 1),
        message(0, 1),
        message(4, 1),
        message(1, 1),
    ];
    let with = |ack: String| found(&[&delivered[..], &[ack]].concat());
    let unknown = [(FindingKind::UnknownAck, vec![9])];
    for known in [0, 1, 2, 4] {
        assert_eq!(with(ack(known, "")), []);
    }
    assert_eq!(with(cumulative_ack(-1)), []);
    assert_eq!(with(ack(3, "")), unknown);
    assert_eq!(with(cumulative_ack(5)), unknown);
    assert_eq!(
        with(ack(0, "").replace("consumer_id=1", "consumer_id=2")),
        unknown
    );
}

#[test]
fn replies_are_paired_in_order_and_the_rest_is_reported() {
    let send = format!("C SEND producer_id=1 sequence_id=7 + {}", entry(1));
    let receipt = "B SEND_RECEIPT producer_id=1 sequence_id=7".to_owned();
    let stray = "B SUCCESS request_id=9".to_owned();
    let events = [send.clone(), send, receipt, stray];
    let request = session(&events).0[5].request.unwrap();
    assert_eq!((request.line, request.millis), (4, 20));
    let expected = [
        (FindingKind::UnexpectedReply, vec![7]),
        (FindingKind::UnansweredRequest, vec![5]),
    ];
    assert_eq!(found(&events), expected);
}

#[test]
fn a_limit_is_reported_once() {
    let mut analyzer = Analyzer::default();
    let line = "0 1 C PING".parse().unwrap();
    for number in 0..50_010 {
        analyzer.observe(number, &line);
    }
    let findings = analyzer.take_findings();
    assert_eq!(findings.len(), 1);
    assert_eq!(findings[0].kind, FindingKind::Incomplete);
}
