//! Ledgers that nobody needs go, whatever comes in between.

use crate::support::Asker;
use crate::support::world::World;
use bytes::Bytes;
use hulse_events::LogReply;
use hulse_events::log::CursorRecord;
use hulse_managed_ledger::{Input, Settings};
use hulse_model::Position;
use std::collections::BTreeSet;
use std::time::Duration;

fn opened(world: &mut World) -> Asker {
    let owner = world.open();
    world.settle();
    let replies = world.take_replies();
    let is_open = matches!(replies.as_slice(), [.., (_, LogReply::Opened { .. })]);
    assert!(is_open, "{replies:?}");
    owner
}

/// A log whose first ledgers are full.
fn filled(seed: u64) -> (World, Asker) {
    let settings = Settings {
        ledger_entries_max: 1,
        rollover_age_min: Duration::ZERO,
        ..Settings::default()
    };
    let mut world = World::new(seed, settings);
    let owner = opened(&mut world);
    (0..3).for_each(|ticket| append(&mut world, owner, ticket));
    world.settle();
    world.take_replies();
    (world, owner)
}

fn append(world: &mut World, owner: Asker, ticket: u64) {
    let (messages, body) = (1, Bytes::from_static(b"m"));
    let append = Input::Append {
        ticket,
        messages,
        deliver_at_ms: None,
        body,
    };
    world.tell(owner, append);
}

fn trim(world: &mut World, owner: Asker, up_to: Position) {
    world.tell(
        owner,
        Input::Trim {
            up_to,
            no_subscription: false,
        },
    );
}

/// Ledgers that are there and that the log does not know.
fn forgotten(world: &World, owner: Asker) -> Vec<i64> {
    let details = world.owners[&owner].details();
    let of_cursors = details.cursor_ledgers.iter().map(|(_, ledger)| *ledger);
    let listed = details.ledgers.iter().map(|listed| listed.ledger);
    let known: BTreeSet<i64> = listed.chain(of_cursors).collect();
    let there = world.storage.ledgers.keys().copied();
    there.filter(|ledger| !known.contains(ledger)).collect()
}

#[test]
fn a_crash_at_any_moment_of_a_trim_leaves_no_ledger_lying() {
    for steps in 0..6 {
        let (mut world, owner) = filled(steps);
        trim(&mut world, owner, Position::new(2, 0));
        for _ in 0..steps {
            world.step();
        }
        world.crash(owner);
        let owner = opened(&mut world);
        assert_eq!(forgotten(&world, owner), [], "after {steps} answers");
    }
}

/// Ledger 1 is consumed, but could not be deleted.
fn with_one_that_stayed() -> (World, Asker) {
    let (mut world, owner) = filled(1);
    world.storage.undeletable = true;
    trim(&mut world, owner, Position::new(1, 0));
    world.settle();
    assert_eq!(forgotten(&world, owner), [1]);
    world.storage.undeletable = false;
    (world, owner)
}

#[test]
fn a_ledger_that_cannot_be_deleted_goes_when_the_list_is_next_written() {
    let (mut world, owner) = with_one_that_stayed();
    trim(&mut world, owner, Position::new(2, 0));
    world.settle();
    assert_eq!(forgotten(&world, owner), []);
}

/// Its deletion fails while a list without any ledger is being written.
#[test]
fn an_old_ledger_that_stays_does_not_make_the_log_begin_before_its_end() {
    for seed in 0..200 {
        let (mut world, owner) = filled(seed);
        world.storage.undeletable = true;
        trim(&mut world, owner, Position::new(1, 0));
        for _ in 0..seed % 8 {
            world.step();
        }
        let all = Input::TrimNow {
            ticket: 1,
            up_to: Position::new(3, 0),
            regardless: true,
            open_too: true,
        };
        world.tell(owner, all);
        world.settle();
        let replies = world.take_replies();
        let first = replies.iter().rev().find_map(|(_, reply)| match reply {
            LogReply::Trimmed { first } => Some(*first),
            _ => None,
        });
        assert!(
            first > Some(Position::new(3, 0)),
            "seed {seed}: {replies:?}"
        );
    }
}

#[test]
fn a_ledger_that_could_not_be_deleted_goes_with_its_log() {
    let (mut world, owner) = with_one_that_stayed();
    world.tell(owner, Input::Delete);
    world.settle();
    assert!(world.storage.ledgers.is_empty());
}

#[test]
fn what_is_gone_is_named_no_more_and_costs_no_write_of_its_own() {
    let (mut world, owner) = filled(1);
    let version = world.owners[&owner].details().version;
    trim(&mut world, owner, Position::new(1, 0));
    world.settle();
    assert_eq!(world.owners[&owner].details().version, version + 1);
    world.crash(owner);
    let owner = opened(&mut world);
    assert_eq!(world.stored_list().expect("a list").properties, []);
    world.storage.deleted.clear();
    world.crash(owner);
    opened(&mut world);
    assert!(world.storage.deleted.is_empty(), "it was deleted before");
}

fn save(world: &mut World, owner: Asker, ticket: u64) {
    let (name, record) = ("a".to_owned(), CursorRecord::Anew(Bytes::from_static(b"s")));
    let save = Input::SaveCursor {
        ticket,
        name,
        record,
    };
    world.tell(owner, save);
}

fn with_cursor(seed: u64) -> (World, Asker) {
    let mut world = World::new(seed, Settings::default());
    let owner = opened(&mut world);
    let (ticket, name, snapshot) = (1, "a".to_owned(), Bytes::from_static(b"s"));
    let create = Input::CreateCursor {
        ticket,
        name,
        snapshot,
    };
    world.tell(owner, create);
    save(&mut world, owner, 2);
    world.settle();
    world.take_replies();
    (world, owner)
}

#[test]
fn a_cursor_ledger_that_was_replaced_goes_after_a_crash() {
    let mut left = 0;
    for steps in 0..6 {
        let (mut world, owner) = with_cursor(steps);
        save(&mut world, owner, 3);
        for _ in 0..steps {
            world.step();
        }
        let is_replaced = world.owners[&owner].details().cursor_ledgers != [("a".to_owned(), 1)];
        left += usize::from(is_replaced && world.storage.ledgers.contains_key(&1));
        world.crash(owner);
        let owner = opened(&mut world);
        let old = forgotten(&world, owner).contains(&1);
        assert!(!old, "after {steps} answers");
    }
    assert!(left > 0, "no crash came in between");
}

#[test]
fn a_cursor_ledger_that_was_replaced_and_could_not_be_deleted_goes_with_the_log() {
    let (mut world, owner) = with_cursor(1);
    world.storage.undeletable = true;
    save(&mut world, owner, 3);
    world.settle();
    assert_eq!(forgotten(&world, owner), [1]);
    world.storage.undeletable = false;
    world.tell(owner, Input::Delete);
    world.settle();
    assert!(world.storage.ledgers.is_empty());
}

fn unsubscribe(world: &mut World, owner: Asker, ticket: u64) {
    let name = "a".to_owned();
    world.tell(owner, Input::DeleteCursor { ticket, name });
}

fn is_removed(world: &mut World) -> bool {
    let replies = world.take_replies();
    let removed =
        |reply: &LogReply| matches!(reply, LogReply::CursorDeleted { result: Ok(()), .. });
    replies.iter().any(|(_, reply)| removed(reply))
}

#[test]
fn a_crash_at_any_moment_of_an_unsubscription_leaves_nothing_lying() {
    let (mut between, mut steps) = (0, 0);
    loop {
        let (mut world, owner) = with_cursor(steps);
        unsubscribe(&mut world, owner, 3);
        let is_over = (0..steps).any(|_| !world.step());
        let was_told = is_removed(&mut world);
        between += usize::from(was_told && !world.storage.ledgers.is_empty());
        world.crash(owner);
        let owner = opened(&mut world);
        let replies = world.take_replies();
        assert!(replies.is_empty(), "nobody asked for anything: {replies:?}");
        assert_eq!(forgotten(&world, owner), [], "after {steps} answers");
        let is_there = !world.owners[&owner].details().cursor_ledgers.is_empty();
        assert!(!(was_told && is_there), "after {steps} answers it is back");
        assert_eq!(is_there, world.storage.nodes.len() == 3, "and its node");
        if is_over {
            break;
        }
        steps += 1;
    }
    assert!(between > 0, "no crash came in between");
}

#[test]
fn what_an_unsubscription_could_not_delete_goes_with_the_next_cursor_of_that_name_or_the_next_opening()
 {
    for is_subscribed_again in [true, false] {
        let (mut world, mut owner) = with_cursor(1);
        world.storage.undeletable = true;
        unsubscribe(&mut world, owner, 3);
        world.settle();
        assert!(is_removed(&mut world));
        assert_eq!(forgotten(&world, owner), [1]);
        world.storage.undeletable = false;
        if is_subscribed_again {
            let (ticket, name, snapshot) = (4, "a".to_owned(), Bytes::from_static(b"new"));
            let create = Input::CreateCursor {
                ticket,
                name,
                snapshot,
            };
            world.tell(owner, create);
            world.settle();
            let replies = world.take_replies();
            let saved = matches!(
                replies.as_slice(),
                [(_, LogReply::CursorSaved { result: Ok(()), .. })]
            );
            assert!(saved, "{replies:?}");
        } else {
            world.crash(owner);
            owner = opened(&mut world);
        }
        assert_eq!(forgotten(&world, owner), []);
        unsubscribe(&mut world, owner, 5);
        world.settle();
        assert!(world.storage.ledgers.is_empty());
        assert_eq!(world.storage.nodes.len(), 2, "the namespace and the list");
    }
}

#[test]
fn what_an_unsubscription_left_goes_with_the_log() {
    let (mut world, owner) = with_cursor(1);
    world.storage.undeletable = true;
    unsubscribe(&mut world, owner, 3);
    world.settle();
    world.storage.undeletable = false;
    world.tell(owner, Input::Delete);
    world.settle();
    assert!(world.storage.ledgers.is_empty());
}

#[test]
fn what_an_unsubscription_could_not_delete_goes_when_the_list_is_next_written() {
    let (mut world, owner) = with_cursor(1);
    world.storage.undeletable = true;
    unsubscribe(&mut world, owner, 3);
    world.settle();
    assert_eq!(forgotten(&world, owner), [1]);
    world.storage.undeletable = false;
    // The first entry needs a ledger, which the list has to name.
    append(&mut world, owner, 4);
    world.settle();
    assert_eq!(forgotten(&world, owner), []);
}
