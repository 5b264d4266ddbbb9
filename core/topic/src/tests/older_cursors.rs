//! Cumulative acks of copies from before a cursor has gone back to an older state.

use super::fixture::{Fixture, at};
use hulse_events::AckKind::Cumulative;
use hulse_events::SessionEvent;
use hulse_events::SubscriptionType::Exclusive;

#[derive(Clone, Copy, PartialEq)]
enum Load {
    Ordinary,
    FirstAfterRestore,
    DuringHold,
    WithLostCursor,
}

/// A consumer has got five messages, and two of them again after a reload.
fn reloaded(load: Load) -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.is_restored = load == Load::DuringHold);
    fixture.publish_many(5);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 5);
    fixture.log.is_restored = load == Load::FirstAfterRestore;
    if load == Load::WithLostCursor {
        fixture.log.cursors.get_mut("sub").unwrap().lost = Some("unreadable".to_owned());
    }
    fixture.crash();
    fixture.take_events();
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 2);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture
}

fn is_taken(fixture: &mut Fixture, entry: i64) -> bool {
    fixture.take_events();
    fixture.ack_with(1, 1, Some(7), Cumulative, at(entry), None);
    match &fixture.take_events_for(1)[..] {
        [SessionEvent::AckDone { error, .. }] => error.is_none(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_older_cursor_takes_a_cumulative_ack_only_of_what_the_connection_has_received() {
    for load in [
        Load::FirstAfterRestore,
        Load::DuringHold,
        Load::WithLostCursor,
    ] {
        let mut fixture = reloaded(load);
        assert!(!is_taken(&mut fixture, 3));
        assert_eq!(fixture.backlog(), 5);

        assert!(is_taken(&mut fixture, 1));
        fixture.flow(1, 1, 2);
        assert!(is_taken(&mut fixture, 3));
        assert_eq!(fixture.backlog(), 1);
    }
}

#[test]
fn an_intact_cursor_takes_the_ack_of_a_copy_from_before_the_load() {
    let mut fixture = reloaded(Load::Ordinary);
    assert!(is_taken(&mut fixture, 3));
    assert_eq!(fixture.backlog(), 1);
}
