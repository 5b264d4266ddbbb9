//! The end of a log's growth, and trims that somebody waits for.

use crate::support::world::World;
use crate::support::{Asker, Trouble};
use bytes::Bytes;
use hulse_events::{LogError, LogReply};
use hulse_managed_ledger::{Input, Settings};
use hulse_model::Position;
use std::time::Duration;

fn opened(settings: Settings) -> (World, Asker) {
    let mut world = World::new(1, settings);
    let owner = world.open();
    world.settle();
    world.take_replies();
    (world, owner)
}

fn append(world: &mut World, owner: Asker, ticket: u64) {
    let body = Bytes::from(format!("m{ticket}"));
    world.tell(
        owner,
        Input::Append {
            ticket,
            messages: 1,
            deliver_at_ms: None,
            body,
        },
    );
}

fn said(world: &mut World) -> Vec<LogReply> {
    let replies = world.take_replies().into_iter();
    replies.map(|(_, reply)| reply).collect()
}

fn terminated(world: &mut World, owner: Asker) -> Option<Position> {
    world.crash(owner);
    world.open();
    world.settle();
    match said(world).as_slice() {
        [LogReply::Opened { terminated, .. }] => *terminated,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_terminated_log_holds_what_was_asked_for_before_and_takes_nothing_after() {
    for under_way in [false, true] {
        let (mut world, owner) = opened(Settings::default());
        append(&mut world, owner, 1);
        if !under_way {
            world.settle();
        }
        append(&mut world, owner, 2);
        world.tell(owner, Input::Terminate);
        append(&mut world, owner, 3);
        world.settle();
        append(&mut world, owner, 4);
        let last = Position::new(1, 1);
        let late = |ticket| LogReply::NotStored {
            ticket,
            error: LogError::Terminated(world.topic.to_string()),
        };
        let position = Position::new(1, 0);
        let expected = [
            LogReply::Stored {
                ticket: 1,
                position,
            },
            LogReply::Stored {
                ticket: 2,
                position: last,
            },
            late(3),
            LogReply::Terminated { result: Ok(last) },
            late(4),
        ];
        assert_eq!(said(&mut world), expected);
        let list = world.stored_list().expect("a list");
        assert_eq!(list.terminated, Some(last));
        assert_eq!(terminated(&mut world, owner), Some(last));
    }
}

#[test]
fn a_log_that_was_never_written_to_ends_before_its_first_entry() {
    let (mut world, owner) = opened(Settings::default());
    for _ in 0..2 {
        world.tell(owner, Input::Terminate);
        world.settle();
        let last = Position::EARLIEST;
        let ended = LogReply::Terminated { result: Ok(last) };
        assert_eq!(said(&mut world), [ended]);
    }
    assert_eq!(terminated(&mut world, owner), Some(Position::EARLIEST));
}

#[test]
fn an_end_that_could_not_be_stored_is_said_so_and_asked_for_again() {
    let (mut world, owner) = opened(Settings::default());
    append(&mut world, owner, 1);
    world.settle();
    world.take_replies();
    world.storage.trouble = Trouble {
        errors: 1000,
        timeouts: 0,
    };
    world.tell(owner, Input::Terminate);
    append(&mut world, owner, 2);
    world.settle();
    let replies = said(&mut world);
    let [
        LogReply::Terminated { result: Err(_) },
        LogReply::NotStored { ticket: 2, .. },
    ] = replies.as_slice()
    else {
        panic!("{replies:?}")
    };
    world.storage.trouble = Trouble::default();
    world.tell(owner, Input::Terminate);
    world.settle();
    let last = Position::new(1, 0);
    assert_eq!(
        said(&mut world),
        [LogReply::Terminated { result: Ok(last) }]
    );
}

/// Producers hear of it, and consumers have to.
#[test]
fn an_end_that_is_stored_after_all_is_said_though_nobody_asks_again() {
    let (mut world, owner) = opened(Settings::default());
    append(&mut world, owner, 1);
    world.settle();
    world.take_replies();
    world.storage.trouble = Trouble {
        errors: 1000,
        timeouts: 0,
    };
    world.tell(owner, Input::Terminate);
    world.settle();
    assert!(matches!(
        said(&mut world)[..],
        [LogReply::Terminated { result: Err(_) }]
    ));
    world.storage.trouble = Trouble::default();
    world.pass(10_000);
    world.settle();
    let last = Position::new(1, 0);
    assert_eq!(
        said(&mut world),
        [LogReply::Terminated { result: Ok(last) }]
    );
}

#[test]
fn a_trim_that_is_waited_for_keeps_to_retention_unless_told_otherwise() {
    let (mut world, owner) = opened(Settings {
        ledger_entries_max: 1,
        rollover_age_min: Duration::ZERO,
        retention_age: None,
        retention_bytes: None,
        ..Settings::default()
    });
    for ticket in 1..=3 {
        append(&mut world, owner, ticket);
        world.settle();
    }
    world.take_replies();
    let trim = |ticket, regardless| Input::TrimNow {
        ticket,
        up_to: Position::new(2, 0),
        regardless,
        open_too: false,
    };
    let done = |ticket| LogReply::TrimDone {
        ticket,
        result: Ok(()),
    };
    world.tell(owner, trim(7, false));
    world.settle();
    assert_eq!(said(&mut world), [done(7)]);
    world.tell(owner, trim(8, true));
    world.tell(owner, trim(9, true));
    world.settle();
    let first = Position::new(3, 0);
    let trimmed = LogReply::Trimmed { first };
    assert_eq!(said(&mut world), [trimmed, done(8), done(9)]);
    assert_eq!(world.entries(owner).len(), 1);
}
