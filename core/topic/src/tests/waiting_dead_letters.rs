//! Counting, listing, returning and discarding some of a subscription's dead letters.

use super::admin_ops::{assert_done, outcome, submit};
use super::fixture::{Fixture, at, chunk_entry, code, entry};
use bytes::Bytes;
use hulse_events::SubscriptionType::Shared;
use hulse_events::dead_letter::DeadLetterAction::{self, Discard, List, Return};
use hulse_events::dead_letter::DeadLetterSelection::{self, All, One};
use hulse_events::dead_letter::{DeadLetterReport, RedriveRequest, redrive_cursor};
use hulse_events::{AdminOp, AdminResult, BacklogQuota, BacklogQuotaPolicy, ErrorCode};
use hulse_model::TopicName;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::{encode_entry, set_metadata_fields};
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata, SingleMessageMetadata};
use std::num::{NonZeroU32, NonZeroU64};

const SOURCE: &str = "persistent://public/default/source";

fn origin(subscription: &str) -> Vec<KeyValue> {
    let pair = |(key, value): (&str, &str)| KeyValue {
        key: Some(key.to_owned()),
        value: Some(value.to_owned()),
    };
    [("REAL_TOPIC", SOURCE), ("REAL_SUBSCRIPTION", subscription)]
        .map(pair)
        .into()
}

/// An entry as a library moves it.
pub(super) fn dead_letter_of(subscription: &str, entry: &[u8]) -> Bytes {
    let fields = MessageMetadata {
        properties: origin(subscription),
        ..MessageMetadata::default()
    };
    set_metadata_fields(entry, &fields).unwrap()
}

fn batch_of(subscriptions: &[&str]) -> Bytes {
    let mut batch = BatchBuilder::new();
    for subscription in subscriptions {
        let single = SingleMessageMetadata {
            properties: origin(subscription),
            ..SingleMessageMetadata::default()
        };
        batch.push(single, b"x");
    }
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: Some(subscriptions.len() as i32),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &batch.finish())
}

/// `work` has 0, 2:0, 2:2, 2:3 and the chunks 3 and 4.
fn with_dead_letters() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for entry in [
        dead_letter_of("work", &entry(0, 1)),
        dead_letter_of("other", &entry(0, 1)),
        batch_of(&["work", "other", "work", "work"]),
        dead_letter_of("work", &chunk_entry("m", 0, 2)),
        dead_letter_of("work", &chunk_entry("m", 1, 2)),
    ] {
        fixture.publish_entry(900, 1, 0, entry);
    }
    fixture
}

fn first(count: u64) -> DeadLetterSelection {
    DeadLetterSelection::First(NonZeroU64::new(count).unwrap())
}

fn try_act(
    fixture: &mut Fixture,
    subscription: &str,
    action: DeadLetterAction,
) -> Result<DeadLetterReport, ErrorCode> {
    let request = RedriveRequest {
        topic: TopicName::parse(SOURCE).unwrap(),
        subscription: subscription.to_owned(),
        role: None,
        longer_names: Vec::new(),
    };
    submit(fixture, AdminOp::DeadLetters(Box::new(request), action));
    match outcome(fixture)? {
        AdminResult::DeadLetters(report) => Ok(*report),
        other => panic!("{other:?}"),
    }
}

fn act(fixture: &mut Fixture, action: DeadLetterAction) -> DeadLetterReport {
    try_act(fixture, "work", action).unwrap()
}

fn waiting(fixture: &mut Fixture) -> String {
    let name = |(position, index): (hulse_model::Position, Option<u32>)| match index {
        Some(index) => format!("{}:{index}", position.entry),
        None => position.entry.to_string(),
    };
    let report = act(fixture, List(All));
    assert_eq!(report.waiting, report.listed.len() as u64);
    Vec::from_iter(report.listed.into_iter().map(name)).join(" ")
}

/// Confirms the copies that are requested, and names their messages.
fn returned(fixture: &mut Fixture) -> String {
    let mut names = Vec::new();
    while !fixture.dead_letter_requests.is_empty() {
        let request = fixture.complete_dead_letter(Ok(()));
        let entry = request.entry.position.entry;
        match request.remaining {
            Some(set) => {
                let indexes = (0..4).filter(|index| set.contains(*index));
                names.extend(indexes.map(|index| format!("{entry}:{index}")));
            }
            None => names.push(entry.to_string()),
        }
    }
    names.join(" ")
}

/// The subscription, waiting and received dead letters of each row of the statistics.
fn figures(fixture: &Fixture) -> Vec<(String, u64, u64)> {
    let rows = fixture.topic.stats().dead_letters.into_iter();
    rows.map(|row| (row.subscription.unwrap(), row.messages, row.received))
        .collect()
}

#[test]
fn the_statistics_count_each_subscription_s_waiting_dead_letters() {
    let mut fixture = with_dead_letters();
    let row = |name: &str, waiting, received| (name.to_owned(), waiting, received);
    fixture.advance(500);
    assert_eq!(figures(&fixture), [row("other", 2, 2), row("work", 5, 5)]);
    assert_eq!(fixture.topic.stats().dead_letters[0].oldest_ms, Some(1));
    act(&mut fixture, Return(All, None));
    returned(&mut fixture);
    assert_eq!(figures(&fixture), [row("other", 2, 2), row("work", 0, 5)]);
    fixture.advance(1000);
    fixture.crash();
    assert_done(&mut fixture, AdminOp::Open);
    fixture.advance(500);
    assert_eq!(figures(&fixture), [row("other", 2, 0), row("work", 0, 0)]);
    assert_done(&mut fixture, AdminOp::Unload);
    assert_eq!(figures(&fixture), [row("other", 2, 0), row("work", 0, 0)]);
}

#[test]
fn what_all_subscriptions_have_acknowledged_does_not_wait() {
    let mut fixture = with_dead_letters();
    fixture.consumer(1, 1, Shared);
    assert_eq!(waiting(&mut fixture), "0 2:0 2:2 2:3 4");
    fixture.ack(1, 1, &[at(0), at(2)]);
    assert_eq!(waiting(&mut fixture), "4");
}

#[test]
fn a_limit_ends_within_a_batch_also_over_a_crash() {
    for crashes in [false, true] {
        let mut fixture = with_dead_letters();
        assert_eq!(act(&mut fixture, Return(first(3), None)).selected, 3);
        if crashes {
            fixture.crash();
            assert_done(&mut fixture, AdminOp::Open);
        }
        assert_eq!(returned(&mut fixture), "0 2:0 2:2");
        assert_eq!(fixture.backlog(), 0);
        assert_eq!(waiting(&mut fixture), "2:3 4");
        assert_eq!(act(&mut fixture, Return(first(9), None)).selected, 2);
        assert_eq!(returned(&mut fixture), "2:3 3 4");
        assert_eq!(
            try_act(&mut fixture, "other", List(All)).unwrap().waiting,
            2
        );
    }
}

#[test]
fn a_single_redrive_leaves_all_others() {
    let mut fixture = with_dead_letters();
    for (selection, expected, left) in [
        (One(at(2), None), "", "0 2:0 2:2 2:3 4"),
        (One(at(2), Some(1)), "", "0 2:0 2:2 2:3 4"),
        (One(at(1), None), "", "0 2:0 2:2 2:3 4"),
        (One(at(4), None), "3 4", "0 2:0 2:2 2:3"),
        (One(at(2), Some(2)), "2:2", "0 2:0 2:3"),
        (One(at(2), Some(2)), "", "0 2:0 2:3"),
        (All, "0 2:0 2:3", ""),
    ] {
        let report = act(&mut fixture, Return(selection, None));
        assert_eq!(report.selected == 0, expected.is_empty(), "{selection:?}");
        assert_eq!(returned(&mut fixture), expected, "{selection:?}");
        assert_eq!(waiting(&mut fixture), left, "{selection:?}");
    }
}

#[test]
fn clearing_a_single_redrive_takes_no_other_dead_letter() {
    let mut fixture = with_dead_letters();
    act(&mut fixture, Return(One(at(2), Some(2)), None));
    fixture.complete_dead_letter(Err("it is full"));
    let refused = try_act(&mut fixture, "work", Return(first(1), None));
    assert_eq!(refused, Err(ErrorCode::NotAllowedError), "one is running");
    let clear = AdminOp::Skip {
        subscription: redrive_cursor(&TopicName::parse(SOURCE).unwrap(), "work"),
        entries: None,
    };
    assert_done(&mut fixture, clear);
    fixture.advance(5000);
    assert_eq!(returned(&mut fixture), "");
    assert_eq!(waiting(&mut fixture), "0 2:0 2:2 2:3 4");
}

#[test]
fn discarded_dead_letters_never_return() {
    let mut fixture = with_dead_letters();
    assert_eq!(act(&mut fixture, Discard(One(at(2), Some(2)))).selected, 1);
    assert_eq!(act(&mut fixture, Discard(first(1))).selected, 1);
    fixture.crash();
    assert_eq!(waiting(&mut fixture), "2:0 2:3 4");
    assert_eq!(act(&mut fixture, Discard(All)).selected, 3);
    act(&mut fixture, Return(All, None));
    assert_eq!(returned(&mut fixture), "");
    assert_eq!(
        try_act(&mut fixture, "other", List(All)).unwrap().waiting,
        2
    );
}

#[test]
fn a_rate_spreads_a_redrive() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    (0..100)
        .for_each(|id| fixture.publish_entry(900, 1, id, dead_letter_of("work", &entry(id, 1))));
    act(&mut fixture, Return(All, NonZeroU32::new(40)));
    let mut count = 0;
    for _ in 0..100 {
        count += returned(&mut fixture).split_whitespace().count();
        fixture.advance(10);
    }
    assert_eq!(count, 40);
}

#[test]
fn a_pause_stops_a_running_redrive() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for id in 0..3 {
        fixture.publish_entry(900, 1, id, dead_letter_of("work", &entry(id, 1)));
    }
    act(&mut fixture, Return(All, NonZeroU32::new(1)));
    assert_eq!(returned(&mut fixture), "0");
    let cursor = redrive_cursor(&TopicName::parse(SOURCE).unwrap(), "work");
    for (is_paused, expected) in [(true, ""), (false, "1")] {
        let op = AdminOp::Control {
            subscription: cursor.clone(),
            control: hulse_events::Control::Pause(is_paused),
        };
        assert_done(&mut fixture, op);
        fixture.advance(if is_paused { 5000 } else { 0 });
        assert_eq!(returned(&mut fixture), expected);
        let why = fixture.topic.why(&cursor, None, fixture.now()).unwrap();
        assert_eq!(why.reason == "paused", is_paused, "{}", why.text);
    }
}

#[test]
fn returned_and_discarded_dead_letters_do_not_count_towards_a_quota() {
    for (has_subscription, action) in [(false, Return(All, None)), (true, Discard(All))] {
        let mut fixture = Fixture::with(|settings| {
            settings.backlog_bytes = BacklogQuota {
                limit: Some(500),
                policy: BacklogQuotaPolicy::ProducerRequestHold,
            };
        });
        if has_subscription {
            fixture.consumer(1, 1, Shared);
        }
        fixture.publish_many(0);
        (0..10).for_each(|id| {
            fixture.publish_entry(900, 1, id, dead_letter_of("work", &entry(id, 1)))
        });
        let is_admitted = |fixture: &mut Fixture| {
            fixture.producer(5, 1, None);
            code(&fixture.take_events_for(5)[0]).is_none()
        };
        assert!(!is_admitted(&mut fixture));
        act(&mut fixture, action);
        returned(&mut fixture);
        assert!(is_admitted(&mut fixture));
    }
}
