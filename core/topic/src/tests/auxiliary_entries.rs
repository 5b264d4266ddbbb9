//! Markers, and each chunk but the last, are no messages: they add nothing to a lag.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, at, chunk_entry, entry, with_deliver_at};
use super::replicated_subscriptions::{receive, replicated_to, update};
use super::subscription_control::redrive;
use crate::Lag;
use hulse_events::AdminOp;
use hulse_events::SubscriptionType::{Exclusive, Shared};

const RELOADS: [fn(&mut Fixture); 3] = [
    |_| {},
    |fixture| assert_done(fixture, AdminOp::Unload),
    Fixture::crash,
];

/// A replicated topic with the subscription `sub`, which has no consumer, and these entries: `m` is a
/// message, `-` a marker, and `A0` the first of two chunks.
fn with_entries(entries: &str) -> Fixture {
    let mut fixture = replicated_to(&["east"]);
    fixture.consumer(1, 1, Exclusive);
    fixture.close_consumer(1, 1);
    fixture.publish_many(0);
    for name in entries.split(' ') {
        match name.split_at(1) {
            ("-", _) => receive(&mut fixture, "east", update("sub", &[])),
            ("m", _) => fixture.publish_entry(900, 1, 0, entry(0, 1)),
            (uuid, id) => {
                fixture.publish_entry(900, 1, 0, chunk_entry(uuid, id.parse().unwrap(), 2))
            }
        }
    }
    fixture
}

fn lag(fixture: &Fixture) -> Lag {
    let stats = fixture.topic.stats_at(fixture.now());
    stats.client_subscriptions().next().unwrap().lag
}

/// Acknowledges the first entry durably.
fn consume_first(fixture: &mut Fixture) {
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1);
    fixture.ack(1, 1, &[at(0)]);
    fixture.close_consumer(1, 1);
    fixture.advance(1000);
}

#[test]
fn a_recount_leaves_out_markers_and_earlier_chunks() {
    for reload in RELOADS {
        let mut fixture = with_entries("m A0 - B0 m A1 - C0 B1 -");
        assert_eq!(fixture.topic.stats().whole_messages_in(), 4);
        consume_first(&mut fixture);
        reload(&mut fixture);
        assert_done(&mut fixture, AdminOp::ComputeLag);
        let lag = lag(&fixture);
        assert_eq!((lag.messages(), lag.estimated), (3, 0));
    }
}

#[test]
fn chunks_and_whole_ledgers_need_no_recount_after_an_unload() {
    let mut partly_acked = with_entries("m A0 B0 A1 C0 B1");
    consume_first(&mut partly_acked);
    for mut fixture in [partly_acked, with_entries("m - A0 - A1")] {
        assert_done(&mut fixture, AdminOp::Unload);
        assert_done(&mut fixture, AdminOp::Open);
        let lag = lag(&fixture);
        assert_eq!((lag.messages(), lag.estimated), (2, 0));
    }
}

#[test]
fn a_chunked_message_is_in_flight_once_and_an_incomplete_one_leaves_nothing_to_wait_for() {
    for kind in [Exclusive, Shared] {
        for reload in RELOADS {
            let mut fixture = with_entries("A0 B0 B1");
            fixture.consumer(1, 1, kind);
            fixture.flow(1, 1, 10);
            assert_eq!((lag(&fixture).messages(), lag(&fixture).in_flight), (1, 1));
            fixture.ack(1, 1, &[at(2)]);
            fixture.advance(1000);
            reload(&mut fixture);
            assert_done(&mut fixture, AdminOp::Open);
            let lag = lag(&fixture);
            assert_eq!((lag.messages(), lag.oldest), (0, None));
            assert_eq!(lag.oldest_entry().unwrap().0, at(0));
            let why = fixture.topic.why("sub", None, fixture.now()).unwrap();
            assert_eq!(why.reason, "caught-up");
        }
    }
}

#[test]
fn a_chunked_message_is_delayed_once() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(0);
    for (uuid, id, delay) in [
        ("A", 0, 5000),
        ("A", 1, 5000),
        ("B", 0, 60_000),
        ("B", 1, 60_000),
        ("C", 0, 60_000),
    ] {
        let due_ms = fixture.now().wall.0.cast_signed() + delay;
        fixture.publish_entry(
            900,
            1,
            0,
            with_deliver_at(&chunk_entry(uuid, id, 2), due_ms),
        );
    }
    let counts = |lag: Lag| (lag.deliverable, lag.delayed, lag.delayed_entries());
    assert_eq!(counts(lag(&fixture)), (0, 2, 5));
    fixture.advance(10_000);
    assert_eq!(counts(lag(&fixture)), (1, 1, 3));
}

#[test]
fn a_redrive_lags_by_the_messages_that_it_has_yet_to_return() {
    let mut fixture = with_entries("A0 A1 m");
    redrive(&mut fixture);
    fixture.publish(900, 1, 1);
    let redrive = fixture.topic.stats().subscriptions.remove(0);
    assert_eq!((redrive.lag.messages(), redrive.backlog_entries), (2, 3));
}
