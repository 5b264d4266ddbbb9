//! Exclusive producer access modes.

use super::fixture::{Fixture, add_producer, code, text};
use hulse_events::AccessMode::{self, Exclusive, ExclusiveWithFencing, Shared, WaitForExclusive};
use hulse_events::{ErrorCode, LogError, LogReply, LogRequest, SessionEvent, TopicCommand};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

/// Requests producer 1 on a session.
fn connect(fixture: &mut Fixture, session: u64, mode: AccessMode, epoch: Option<u64>) {
    connect_as(fixture, session, mode, epoch, &format!("p{session}"));
}

fn connect_as(
    fixture: &mut Fixture,
    session: u64,
    mode: AccessMode,
    epoch: Option<u64>,
    name: &str,
) {
    let mut add = add_producer(1);
    add.name = Some(name.to_owned());
    add.access_mode = mode;
    add.topic_epoch = epoch;
    fixture.send(session, TopicCommand::AddProducer(Box::new(add)));
}

fn close(fixture: &mut Fixture, session: u64) {
    let (request_id, producer_id) = (7, 1);
    fixture.send(
        session,
        TopicCommand::CloseProducer {
            request_id,
            producer_id,
        },
    );
}

/// Takes the events in short form: `1:ready 0`, `2:waits`, `3:ProducerBusy`.
fn event_summary(fixture: &mut Fixture) -> Vec<String> {
    let short = |(session, event): &(u64, SessionEvent)| {
        let kind = match event {
            SessionEvent::ProducerReady {
                ready: false,
                topic_epoch: None,
                ..
            } => "waits".to_owned(),
            SessionEvent::ProducerReady {
                topic_epoch,
                ready: true,
                ..
            } => match topic_epoch {
                Some(epoch) => format!("ready {epoch}"),
                None => "ready".to_owned(),
            },
            SessionEvent::ProducerClosed { .. } => "left".to_owned(),
            SessionEvent::CloseProducer { .. } => "closed".to_owned(),
            SessionEvent::Dropped { .. } => "dropped".to_owned(),
            SessionEvent::CheckLiveness { .. } => "there?".to_owned(),
            event => format!("{:?}", code(event).expect("an error")),
        };
        format!("{session}:{kind}")
    };
    fixture.take_events().iter().map(short).collect()
}

/// The error message of the only pending event.
fn error_message(fixture: &mut Fixture) -> String {
    let events = fixture.take_events();
    assert_eq!(events.len(), 1, "{events:?}");
    text(&events[0].1).to_owned()
}

#[test]
fn epoch_is_persisted_before_producer_is_ready() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    connect(&mut fixture, 1, Exclusive, None);
    fixture.complete(0);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::SetProperties { changes, .. }, LogRequest::Trim { .. }]
            if *changes == [("pulsar.topic.epoch".to_owned(), Some("0".to_owned()))]
    ));
    assert!(event_summary(&mut fixture).is_empty());
    fixture.complete(0);
    assert_eq!(event_summary(&mut fixture), ["1:ready 0"]);
    assert_eq!(fixture.topic.stats().producers[0].access_mode, Exclusive);
}

#[test]
fn each_grant_increments_epoch_across_restarts() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Exclusive, None);
    close(&mut fixture, 1);
    connect(&mut fixture, 2, WaitForExclusive, None);
    assert_eq!(
        event_summary(&mut fixture),
        ["1:ready 0", "1:left", "2:ready 1"]
    );
    fixture.crash();
    connect(&mut fixture, 3, ExclusiveWithFencing, None);
    assert_eq!(event_summary(&mut fixture), ["3:ready 2"]);
}

#[test]
fn shared_producer_receives_last_exclusive_epoch() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Shared, None);
    close(&mut fixture, 1);
    connect(&mut fixture, 1, Exclusive, None);
    close(&mut fixture, 1);
    connect(&mut fixture, 2, Shared, None);
    assert_eq!(
        event_summary(&mut fixture),
        ["1:ready", "1:left", "1:ready 0", "1:left", "2:ready 0"]
    );
}

#[test]
fn exclusive_producer_blocks_other_producers() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Exclusive, None);
    event_summary(&mut fixture);
    connect(&mut fixture, 2, Shared, None);
    assert_eq!(
        error_message(&mut fixture),
        "Topic has an existing exclusive producer: p1"
    );
    connect(&mut fixture, 2, Exclusive, None);
    assert_eq!(
        error_message(&mut fixture),
        "Topic has an existing exclusive producer: p1"
    );
    connect(&mut fixture, 2, Shared, None);
    connect(&mut fixture, 3, Exclusive, None);
    assert_eq!(
        event_summary(&mut fixture),
        ["2:ProducerBusy", "3:ProducerFenced"]
    );
}

#[test]
fn pending_epoch_write_blocks_other_producers() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 9, Shared, None);
    close(&mut fixture, 9);
    event_summary(&mut fixture);
    fixture.auto_complete_log = false;
    connect(&mut fixture, 1, Exclusive, None);
    connect(&mut fixture, 2, Shared, None);
    connect(&mut fixture, 3, Exclusive, None);
    connect(&mut fixture, 4, WaitForExclusive, None);
    connect(&mut fixture, 1, Exclusive, None);
    assert_eq!(
        event_summary(&mut fixture),
        [
            "2:ProducerBusy",
            "3:ProducerFenced",
            "4:waits",
            "1:ServiceNotReady"
        ]
    );
    fixture.complete_all();
    assert_eq!(event_summary(&mut fixture), ["1:ready 0"]);
}

#[test]
fn shared_producers_keep_an_exclusive_one_out() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Shared, None);
    event_summary(&mut fixture);
    connect(&mut fixture, 2, Exclusive, None);
    let events = fixture.take_events();
    assert_eq!(code(&events[0].1), Some(ErrorCode::ProducerFenced));
    assert_eq!(text(&events[0].1), "Topic has existing shared producers");
}

#[test]
fn waiting_producers_get_access_in_arrival_order() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Shared, None);
    connect(&mut fixture, 2, Shared, None);
    for session in 3..6 {
        connect(&mut fixture, session, WaitForExclusive, None);
    }
    // New producers cannot overtake waiting ones.
    connect(&mut fixture, 6, Shared, None);
    connect(&mut fixture, 7, Exclusive, None);
    assert_eq!(
        event_summary(&mut fixture)[2..],
        [
            "3:waits",
            "4:waits",
            "5:waits",
            "6:ProducerBusy",
            "7:ProducerFenced"
        ]
    );
    close(&mut fixture, 1);
    assert_eq!(event_summary(&mut fixture), ["1:left"]);
    // A waiting producer may close, or lose its connection.
    close(&mut fixture, 4);
    assert_eq!(event_summary(&mut fixture), ["4:ServiceNotReady", "4:left"]);
    close(&mut fixture, 2);
    assert_eq!(event_summary(&mut fixture), ["2:left", "3:ready 0"]);
    fixture.send(3, TopicCommand::SessionClosed);
    assert_eq!(event_summary(&mut fixture), ["5:ready 1"]);
}

/// The previous producer is closed because the disk is full, which must not admit the next one.
#[test]
fn waiting_producers_keep_waiting_while_disk_is_full() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Exclusive, None);
    connect(&mut fixture, 2, WaitForExclusive, None);
    assert_eq!(event_summary(&mut fixture), ["1:ready 0", "2:waits"]);
    fixture.set_disk_full(true);
    assert_eq!(event_summary(&mut fixture), ["1:closed"]);
    fixture.set_disk_full(false);
    assert_eq!(event_summary(&mut fixture), ["2:ready 1"]);
}

/// The disk fills up while the epoch is being written.
#[test]
fn pending_grant_completes_when_disk_has_space() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    connect(&mut fixture, 1, Exclusive, None);
    fixture.complete_all();
    event_summary(&mut fixture);
    close(&mut fixture, 1);
    connect(&mut fixture, 2, Exclusive, None);
    fixture.set_disk_full(true);
    fixture.complete_all();
    assert_eq!(event_summary(&mut fixture), ["1:left"]);
    fixture.set_disk_full(false);
    assert_eq!(event_summary(&mut fixture), ["2:ready 1"]);
}

#[test]
fn unnamed_waiting_producer_is_named_immediately() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Shared, None);
    fixture.take_events();
    connect_as(&mut fixture, 2, WaitForExclusive, None, "");
    close(&mut fixture, 1);
    let names: Vec<String> = fixture
        .take_events_for(2)
        .into_iter()
        .filter_map(|event| match event {
            SessionEvent::ProducerReady { name, .. } => Some(name),
            _ => None,
        })
        .collect();
    assert_eq!(names, ["standalone-7-0", "standalone-7-0"]);
}

#[test]
fn fencing_removes_connected_and_waiting_producers() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Exclusive, None);
    connect(&mut fixture, 2, WaitForExclusive, None);
    event_summary(&mut fixture);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    connect(&mut fixture, 3, ExclusiveWithFencing, None);
    let events = fixture.take_events();
    assert_eq!(text(&events[0].1), "Fenced out");
    fixture.events = events;
    assert_eq!(
        event_summary(&mut fixture),
        ["2:ProducerFenced", "1:dropped", "1:closed"]
    );
    fixture.complete_all();
    assert_eq!(event_summary(&mut fixture), ["3:ready 1"]);
    // The fenced producer reconnects with its old epoch.
    connect(&mut fixture, 1, Exclusive, Some(0));
    let now = "Topic epoch has already moved. Current epoch: 1, Producer epoch: 0";
    assert_eq!(error_message(&mut fixture), now);
}

#[test]
fn fenced_producer_cannot_fence_others() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, ExclusiveWithFencing, None);
    connect(&mut fixture, 2, ExclusiveWithFencing, None);
    connect(&mut fixture, 1, ExclusiveWithFencing, Some(0));
    assert_eq!(
        event_summary(&mut fixture),
        ["1:ready 0", "1:closed", "2:ready 1", "1:ProducerFenced"]
    );
    fixture.publish(2, 1, 0);
    assert!(matches!(
        fixture.take_events()[..],
        [(2, SessionEvent::Stored { .. })]
    ));
}

/// The old producer reconnects before the new epoch is persisted.
#[test]
fn fenced_producer_cannot_fence_pending_grant() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, ExclusiveWithFencing, None);
    event_summary(&mut fixture);
    fixture.auto_complete_log = false;
    connect(&mut fixture, 2, ExclusiveWithFencing, None);
    connect(&mut fixture, 1, ExclusiveWithFencing, Some(0));
    fixture.complete_all();
    assert_eq!(
        event_summary(&mut fixture),
        ["1:closed", "1:ProducerFenced", "2:ready 1"]
    );
}

/// A producer that takes over ends up as the only one.
#[test]
fn producer_limit_does_not_prevent_takeover() {
    let mut fixture = Fixture::with(|settings| settings.producers_max = 1);
    connect(&mut fixture, 1, Shared, None);
    connect(&mut fixture, 2, Shared, None);
    connect(&mut fixture, 3, WaitForExclusive, None);
    connect(&mut fixture, 4, ExclusiveWithFencing, None);
    assert_eq!(
        event_summary(&mut fixture),
        [
            "1:ready",
            "2:ProducerBusy",
            "3:waits",
            "3:ProducerFenced",
            "1:closed",
            "4:ready 0"
        ]
    );
}

#[test]
fn fencing_replaces_pending_grant() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 9, Shared, None);
    close(&mut fixture, 9);
    event_summary(&mut fixture);
    fixture.auto_complete_log = false;
    connect(&mut fixture, 1, Exclusive, None);
    connect(&mut fixture, 2, ExclusiveWithFencing, None);
    assert_eq!(event_summary(&mut fixture), ["1:ProducerFenced"]);
    fixture.complete(0);
    assert!(
        event_summary(&mut fixture).is_empty(),
        "this write belongs to a cancelled grant"
    );
    fixture.complete(0);
    assert_eq!(event_summary(&mut fixture), ["2:ready 1"]);
}

#[test]
fn reconnecting_producer_keeps_its_epoch() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Exclusive, None);
    fixture.send(1, TopicCommand::SessionClosed);
    connect(&mut fixture, 2, Exclusive, Some(0));
    fixture.send(2, TopicCommand::SessionClosed);
    connect(&mut fixture, 3, WaitForExclusive, Some(5));
    fixture.send(3, TopicCommand::SessionClosed);
    connect(&mut fixture, 4, Exclusive, Some(4));
    assert_eq!(
        event_summary(&mut fixture),
        ["1:ready 0", "2:ready 0", "3:ready 5", "4:ProducerFenced"]
    );
    fixture.crash();
    connect(&mut fixture, 4, Exclusive, Some(4));
    assert_eq!(event_summary(&mut fixture), ["4:ProducerFenced"]);
}

#[test]
fn waiting_producer_with_stale_epoch_is_fenced() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, WaitForExclusive, None);
    connect(&mut fixture, 2, WaitForExclusive, None);
    // On a new connection, before the old one is found to be dead.
    connect_as(&mut fixture, 3, WaitForExclusive, Some(0), "p1");
    connect(&mut fixture, 4, WaitForExclusive, None);
    close(&mut fixture, 1);
    close(&mut fixture, 2);
    assert_eq!(
        event_summary(&mut fixture),
        [
            "1:ready 0",
            "2:waits",
            "3:waits",
            "4:waits",
            "1:left",
            "2:ready 1",
            "2:left",
            "3:ProducerFenced",
            "4:ready 2"
        ]
    );
}

#[test]
fn reconnect_probes_old_connection() {
    let mut fixture = Fixture::new();
    connect_as(&mut fixture, 1, Exclusive, None, "p");
    connect_as(&mut fixture, 2, Exclusive, Some(0), "p");
    assert_eq!(event_summary(&mut fixture), ["1:ready 0", "1:there?"]);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(event_summary(&mut fixture), ["2:ready 0"]);
    connect_as(&mut fixture, 3, Exclusive, Some(0), "p");
    let SessionEvent::CheckLiveness { token, .. } = fixture.take_events()[0].1 else {
        panic!("expected a probe of the current producer");
    };
    fixture.send(2, TopicCommand::ConnectionAlive { token });
    assert_eq!(event_summary(&mut fixture), ["3:ProducerFenced"]);
}

#[test]
fn failed_epoch_write_rejects_producer_and_tries_next() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Shared, None);
    connect(&mut fixture, 2, WaitForExclusive, None);
    connect(&mut fixture, 3, WaitForExclusive, None);
    event_summary(&mut fixture);
    fixture.log.saves_to_fail = 1;
    close(&mut fixture, 1);
    assert_eq!(
        event_summary(&mut fixture),
        ["1:left", "2:PersistenceError", "3:ready 0"]
    );
    assert_eq!(fixture.reports.len(), 1);
}

#[test]
fn closing_during_epoch_write_passes_access_on() {
    for gone in [true, false] {
        let mut fixture = Fixture::new();
        connect(&mut fixture, 9, Shared, None);
        close(&mut fixture, 9);
        event_summary(&mut fixture);
        fixture.auto_complete_log = false;
        connect(&mut fixture, 1, Exclusive, None);
        connect(&mut fixture, 2, WaitForExclusive, None);
        match gone {
            true => fixture.send(1, TopicCommand::SessionClosed),
            false => close(&mut fixture, 1),
        }
        event_summary(&mut fixture);
        fixture.complete_all();
        assert_eq!(event_summary(&mut fixture), ["2:ready 1"]);
    }
}

#[test]
fn failed_append_passes_access_on_after_pending_appends() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Exclusive, None);
    connect(&mut fixture, 2, WaitForExclusive, None);
    event_summary(&mut fixture);
    fixture.auto_complete_log = false;
    fixture.log.appends_to_fail = 2;
    fixture.publish(1, 1, 0);
    fixture.publish(1, 1, 1);
    fixture.complete(0);
    assert_eq!(
        event_summary(&mut fixture),
        ["1:dropped", "1:dropped", "1:closed"]
    );
    fixture.complete_all();
    assert_eq!(event_summary(&mut fixture), ["2:ready 1"]);
}

#[test]
fn grant_waits_for_failed_appends_to_complete() {
    let mut fixture = Fixture::new();
    connect(&mut fixture, 1, Shared, None);
    event_summary(&mut fixture);
    fixture.auto_complete_log = false;
    fixture.log.appends_to_fail = 2;
    fixture.publish(1, 1, 0);
    fixture.publish(1, 1, 1);
    connect(&mut fixture, 2, ExclusiveWithFencing, None);
    fixture.complete(0);
    // The property write completes before the second append.
    fixture.complete(1);
    assert_eq!(
        event_summary(&mut fixture),
        ["1:dropped", "1:dropped", "1:closed"]
    );
    fixture.complete(0);
    assert_eq!(event_summary(&mut fixture), ["2:ready 0"]);
}

#[test]
fn lost_log_and_shutdown_reject_pending_producers() {
    for shut_down in [true, false] {
        let mut fixture = Fixture::new();
        connect(&mut fixture, 9, Shared, None);
        close(&mut fixture, 9);
        event_summary(&mut fixture);
        fixture.auto_complete_log = false;
        connect(&mut fixture, 1, Exclusive, None);
        connect(&mut fixture, 2, WaitForExclusive, None);
        event_summary(&mut fixture);
        match shut_down {
            true => fixture.shut_down(),
            false => {
                fixture.log.requests.clear();
                let error = LogError::Fenced("t".to_owned());
                fixture.reply(LogReply::Lost { error });
            }
        }
        assert_eq!(
            event_summary(&mut fixture),
            ["2:ServiceNotReady", "1:ServiceNotReady"]
        );
        fixture.auto_complete_log = true;
        fixture.complete_all();
        assert_eq!(fixture.unload_count, 1);
    }
}

#[test]
fn invalid_epoch_prevents_topic_load() {
    let mut fixture = Fixture::new();
    let key = "pulsar.topic.epoch".to_owned();
    fixture.log.properties.insert(key, "many".to_owned());
    connect(&mut fixture, 1, Shared, None);
    let events = fixture.take_events();
    assert_eq!(code(&events[0].1), Some(ErrorCode::PersistenceError));
    assert!(text(&events[0].1).contains("pulsar.topic.epoch is 'many'"));
}

fn config() -> Config {
    Config {
        cases: 400,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(5),
        ..Config::default()
    }
}

proptest! {
    #![proptest_config(config())]

    /// After every input the topic asserts that an exclusive producer is alone and that no producer
    /// waits for a free topic. Epochs never decrease.
    #[test]
    fn access_is_never_given_twice(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..80)) {
        let mut fixture = Fixture::new();
        let mut epochs: Vec<u64> = Vec::new();
        for (kind, client, variant) in steps {
            fixture.auto_complete_log = variant % 3 > 0;
            let session = 1 + u64::from(client % 5);
            match kind % 10 {
                0 => fixture.send(session, TopicCommand::SessionClosed),
                1..3 => close(&mut fixture, session),
                3 => {
                    fixture.log.appends_to_fail = u32::from(variant & 1);
                    fixture.log.saves_to_fail = u32::from(variant >> 1 & 1);
                    fixture.publish(session, 1, 0);
                }
                4 => fixture.complete_all(),
                _ => {
                    let modes = [Shared, Exclusive, WaitForExclusive, ExclusiveWithFencing];
                    connect(&mut fixture, session, modes[usize::from(variant % 4)], None);
                }
            }
            epochs.extend(reported_epochs(&mut fixture));
        }
        fixture.auto_complete_log = true;
        (fixture.log.appends_to_fail, fixture.log.saves_to_fail) = (0, 0);
        fixture.complete_all();
        for session in 1..6 {
            fixture.send(session, TopicCommand::SessionClosed);
        }
        epochs.extend(reported_epochs(&mut fixture));
        connect(&mut fixture, 9, Exclusive, None);
        let last = reported_epochs(&mut fixture);
        prop_assert_eq!(last.len(), 1, "a free topic can always be acquired");
        epochs.extend(last);
        prop_assert!(epochs.is_sorted(), "epochs decreased: {:?}", epochs);
    }
}

fn reported_epochs(fixture: &mut Fixture) -> Vec<u64> {
    let of = |(_, event)| match event {
        SessionEvent::ProducerReady {
            topic_epoch,
            ready: true,
            ..
        } => topic_epoch,
        _ => None,
    };
    fixture.take_events().into_iter().filter_map(of).collect()
}
