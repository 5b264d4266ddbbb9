//! The backlog analysis of the admin API.

use super::admin_ops::{outcome, submit};
use super::fixture::{Fixture, at, entry, keyed_entry};
use hulse_entry_filter::Filter;
use hulse_events::{AdminOp, AdminResult, BacklogAnalysis, ErrorCode, SubscriptionType};
use hulse_model::Position;

fn analyze(fixture: &mut Fixture, from: Option<Position>) -> Result<BacklogAnalysis, ErrorCode> {
    let subscription = "sub".to_owned();
    submit(fixture, AdminOp::AnalyzeBacklog { subscription, from });
    outcome(fixture).map(|result| match result {
        AdminResult::BacklogAnalysis(analysis) => *analysis,
        other => panic!("{other:?}"),
    })
}

#[test]
fn analysis_counts_the_unacknowledged_entries_and_their_messages() {
    let mut fixture = Fixture::with(|settings| settings.read_entries_max = 2);
    fixture.publish_many(0);
    assert_eq!(
        analyze(&mut fixture, None),
        Err(ErrorCode::SubscriptionNotFound)
    );
    fixture.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(analyze(&mut fixture, None), Ok(BacklogAnalysis::default()));
    (0..6)
        .for_each(|sequence_id| fixture.publish_entry(900, 1, sequence_id, entry(sequence_id, 3)));
    fixture.ack(1, 1, &[at(0), at(2)]);
    let expected = |entries, first| BacklogAnalysis {
        entries,
        messages: entries * 3,
        range: Some((at(first), at(5))),
        ..BacklogAnalysis::default()
    };
    assert_eq!(analyze(&mut fixture, None), Ok(expected(4, 1)));
    assert_eq!(analyze(&mut fixture, Some(at(4))), Ok(expected(2, 4)));
    fixture.log.reads_to_fail = 1;
    assert_eq!(
        analyze(&mut fixture, None),
        Err(ErrorCode::PersistenceError)
    );
}

#[test]
fn analysis_applies_filters_without_acknowledging_and_stops_at_its_limit() {
    let mut fixture = Fixture::with(|settings| {
        settings.entry_filter = Filter::parse("key == 'a'").ok();
        settings.backlog_scan_entries_max = 3;
    });
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.producer(2, 1, None);
    for key in ["a", "b", "b", "b"] {
        fixture.publish_entry(2, 1, 0, keyed_entry(0, 1, key));
    }
    let expected = BacklogAnalysis {
        entries: 3,
        messages: 3,
        rejected_entries: 2,
        rejected_messages: 2,
        range: Some((at(0), at(2))),
        is_aborted: true,
    };
    assert_eq!(analyze(&mut fixture, None), Ok(expected));
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 4);
}
