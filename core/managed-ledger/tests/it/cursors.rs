//! How cursors are kept and restored, on a storage that does as it is told.

use crate::support::world::World;
use crate::support::{Asker, Trouble};
use bytes::Bytes;
use hulse_events::LogReply;
use hulse_events::log::CursorRecord;
use hulse_managed_ledger::{Input, Settings};
use std::time::Duration;

fn young() -> Settings {
    Settings {
        rollover_age_min: Duration::ZERO,
        ..Settings::default()
    }
}

fn opened(world: &mut World) -> Asker {
    let owner = world.open();
    world.settle();
    world.take_replies();
    owner
}

fn save(world: &mut World, owner: Asker, ticket: u64, record: CursorRecord) {
    world.tell(
        owner,
        Input::SaveCursor {
            ticket,
            name: "a/b".to_owned(),
            record,
        },
    );
}

fn delta(text: &'static str) -> CursorRecord {
    CursorRecord::Delta(Bytes::from_static(text.as_bytes()))
}

fn snapshot(text: &'static str) -> CursorRecord {
    CursorRecord::Snapshot(Bytes::from_static(text.as_bytes()))
}

/// Snapshot and deltas of the one cursor, after a crash.
fn restored(world: &mut World, owner: Asker) -> (Asker, String) {
    world.crash(owner);
    world.take_replies();
    let owner = world.open();
    world.settle();
    let replies = world.take_replies();
    let [(_, LogReply::Opened { cursors, .. })] = replies.as_slice() else {
        panic!("{replies:?}")
    };
    let [cursor] = cursors.as_slice() else {
        return (owner, "none".to_owned());
    };
    assert_eq!(cursor.name, "a/b");
    let deltas = cursor
        .deltas
        .iter()
        .map(|delta| format!("+{}", String::from_utf8_lossy(delta)));
    (
        owner,
        format!(
            "{}{}",
            String::from_utf8_lossy(&cursor.snapshot),
            deltas.collect::<String>()
        ),
    )
}

fn with_cursor(settings: Settings) -> (World, Asker) {
    let mut world = World::new(1, settings);
    let owner = opened(&mut world);
    let snapshot = Bytes::from_static(b"zero");
    world.tell(
        owner,
        Input::CreateCursor {
            ticket: 1,
            name: "a/b".to_owned(),
            snapshot,
        },
    );
    world.settle();
    (world, owner)
}

#[test]
fn a_cursor_is_restored_from_node_ledger_and_the_ledger_after_that() {
    let (mut world, owner) = with_cursor(young());
    assert!(
        world
            .storage
            .nodes
            .contains_key("/managed-ledgers/public/default/persistent/orders/a%2Fb")
    );
    let (owner, found) = restored(&mut world, owner);
    assert_eq!(found, "zero");
    for (ticket, record) in [delta("1"), delta("2")].into_iter().enumerate() {
        save(&mut world, owner, ticket as u64, record);
    }
    world.settle();
    let (owner, found) = restored(&mut world, owner);
    assert_eq!(found, "zero+1+2");
    save(&mut world, owner, 3, delta("3"));
    save(&mut world, owner, 4, snapshot("four"));
    save(&mut world, owner, 5, delta("5"));
    world.settle();
    let (owner, found) = restored(&mut world, owner);
    assert_eq!(found, "four+5");
    assert_eq!(
        world.storage.ledgers.len(),
        1,
        "a ledger that is left behind is deleted"
    );
    world.tell(
        owner,
        Input::DeleteCursor {
            ticket: 6,
            name: "a/b".to_owned(),
        },
    );
    world.settle();
    assert!(world.storage.ledgers.is_empty());
    assert_eq!(restored(&mut world, owner).1, "none");
}

#[test]
fn an_unfinished_snapshot_does_not_count() {
    let (mut world, owner) = with_cursor(Settings {
        cursor_part_bytes_max: 2,
        ..young()
    });
    save(&mut world, owner, 1, snapshot("abcdef"));
    save(&mut world, owner, 2, delta("123"));
    world.settle();
    let (owner, found) = restored(&mut world, owner);
    assert_eq!(found, "abcdef+123");
    save(&mut world, owner, 3, delta("4"));
    world.settle();
    save(&mut world, owner, 4, snapshot("uvwxyz"));
    for _ in 0..2 {
        assert!(world.step());
    }
    let (owner, found) = restored(&mut world, owner);
    assert_eq!(found, "abcdef+123+4");
    save(&mut world, owner, 5, delta("567"));
    world.settle();
    assert_eq!(restored(&mut world, owner).1, "abcdef+123+4+567");
}

#[test]
fn a_grown_cursor_ledger_is_left_at_a_snapshot() {
    let (mut world, owner) = with_cursor(Settings {
        cursor_ledger_entries_max: 3,
        ..young()
    });
    for ticket in 0..4 {
        save(&mut world, owner, ticket, delta("d"));
    }
    world.settle();
    let before: Vec<i64> = world.storage.ledgers.keys().copied().collect();
    save(&mut world, owner, 4, snapshot("s"));
    save(&mut world, owner, 5, delta("e"));
    world.settle();
    let after: Vec<i64> = world.storage.ledgers.keys().copied().collect();
    assert_ne!(before, after);
    assert_eq!(restored(&mut world, owner).1, "s+e");
}

#[test]
fn after_a_failed_record_only_a_snapshot_helps() {
    let (mut world, owner) = with_cursor(young());
    save(&mut world, owner, 1, delta("1"));
    world.settle();
    world.take_replies();
    world.storage.trouble = Trouble {
        errors: 1000,
        timeouts: 0,
    };
    save(&mut world, owner, 2, delta("2"));
    save(&mut world, owner, 3, delta("3"));
    assert!(world.step());
    world.storage.trouble = Trouble::default();
    save(&mut world, owner, 4, delta("4"));
    save(&mut world, owner, 5, snapshot("five"));
    save(&mut world, owner, 6, delta("6"));
    world.settle();
    let results: Vec<(u64, bool)> = world
        .take_replies()
        .into_iter()
        .filter_map(|(_, reply)| match reply {
            LogReply::CursorSaved { ticket, result, .. } => Some((ticket, result.is_ok())),
            _ => None,
        })
        .collect();
    assert_eq!(
        results,
        [(2, false), (3, false), (4, false), (5, true), (6, true)]
    );
    assert_eq!(restored(&mut world, owner).1, "five+6");
}

#[test]
fn a_second_owner_ends_the_log_at_the_next_record() {
    for saves_before in [0, 1] {
        let (mut world, first) = with_cursor(young());
        for ticket in 0..saves_before {
            save(&mut world, first, ticket, delta("1"));
        }
        world.settle();
        opened(&mut world);
        save(&mut world, first, 9, delta("2"));
        world.settle();
        let replies = world.take_replies();
        let ended = matches!(
            replies.as_slice(),
            [
                (
                    _,
                    LogReply::CursorSaved {
                        ticket: 9,
                        result: Err(hulse_events::LogError::Fenced(_)),
                        ..
                    }
                ),
                (_, LogReply::Lost { .. }),
            ]
        );
        assert_eq!(
            ended,
            saves_before > 0,
            "a cursor ledger is fenced, a node is not: {replies:?}"
        );
    }
}

#[test]
fn a_cursor_that_another_owner_moved_ends_the_log() {
    let (mut world, first) = with_cursor(young());
    let second = opened(&mut world);
    save(&mut world, second, 1, delta("1"));
    world.settle();
    world.take_replies();
    save(&mut world, first, 2, delta("2"));
    world.settle();
    let replies = world.take_replies();
    assert!(
        matches!(replies.last(), Some((owner, LogReply::Lost { .. })) if *owner == first),
        "{replies:?}"
    );
    assert_eq!(restored(&mut world, second).1, "zero+1");
}

/// What is lost of the one cursor, after a crash, and its snapshot.
fn restored_in_part(world: &mut World, owner: Asker) -> (Asker, String, Option<String>) {
    world.crash(owner);
    world.take_replies();
    let owner = world.open();
    world.settle();
    let replies = world.take_replies();
    let [(_, LogReply::Opened { cursors, .. })] = replies.as_slice() else {
        panic!("{replies:?}")
    };
    let [cursor] = cursors.as_slice() else {
        panic!("{cursors:?}")
    };
    assert!(cursor.deltas.is_empty());
    let snapshot = String::from_utf8_lossy(&cursor.snapshot).into_owned();
    (owner, snapshot, cursor.lost.clone())
}

#[test]
fn a_cursor_whose_ledger_is_gone_or_damaged_begins_at_what_its_node_remembers() {
    for gone in [true, false] {
        for (small, remembered) in [(1024, "one"), (2, "")] {
            let (mut world, owner) = with_cursor(Settings {
                node_snapshot_bytes_max: small,
                ..young()
            });
            save(&mut world, owner, 1, snapshot("one"));
            save(&mut world, owner, 2, delta("2"));
            world.settle();
            let ids: Vec<i64> = world.storage.ledgers.keys().copied().collect();
            let [ledger] = ids[..] else { panic!("{ids:?}") };
            match gone {
                true => drop(world.storage.ledgers.remove(&ledger)),
                false => world.storage.damaged.push(ledger),
            }
            let (owner, found, lost) = restored_in_part(&mut world, owner);
            assert_eq!(found, remembered);
            let lost = lost.expect("something is lost");
            assert!(lost.contains(&format!("ledger {ledger}")), "{lost}");
            // A delta to what is not there would be nonsense; a snapshot makes it whole, in a ledger of its own.
            save(&mut world, owner, 3, delta("3"));
            save(&mut world, owner, 4, snapshot("four"));
            save(&mut world, owner, 5, delta("5"));
            world.settle();
            let saved: Vec<(u64, bool)> = world
                .take_replies()
                .into_iter()
                .filter_map(|(_, reply)| match reply {
                    LogReply::CursorSaved { ticket, result, .. } => Some((ticket, result.is_ok())),
                    _ => None,
                })
                .collect();
            assert_eq!(saved, [(3, false), (4, true), (5, true)]);
            assert!(!world.storage.ledgers.contains_key(&ledger));
            assert_eq!(restored(&mut world, owner).1, "four+5");
        }
    }
}

#[test]
fn what_the_node_remembers_is_never_ahead_of_a_cursor_that_went_back() {
    for kept in [1024, 2] {
        let (mut world, owner) = with_cursor(Settings {
            node_snapshot_bytes_max: kept,
            ..young()
        });
        save(&mut world, owner, 1, snapshot("ahead"));
        save(&mut world, owner, 2, CursorRecord::Anew("back".into()));
        save(&mut world, owner, 3, delta("+"));
        world.settle();
        let ids: Vec<i64> = world.storage.ledgers.keys().copied().collect();
        let [ledger] = ids[..] else { panic!("{ids:?}") };
        world.storage.damaged.push(ledger);
        let (_, found, lost) = restored_in_part(&mut world, owner);
        let remembered = if kept == 2 { "" } else { "back" };
        assert_eq!((found.as_str(), lost.is_some()), (remembered, true));
    }
}

#[test]
fn a_cursor_that_could_not_be_removed_is_kept_from_its_next_snapshot_on() {
    for removals in [[false, false, false], [false, false, true]] {
        let (mut world, owner) = with_cursor(young());
        save(&mut world, owner, 1, delta("1"));
        world.settle();
        world.take_replies();
        world.storage.changes_late = removals.into();
        let name = "a/b".to_owned();
        world.tell(owner, Input::DeleteCursor { ticket: 2, name });
        world.settle();
        save(&mut world, owner, 3, delta("3"));
        save(&mut world, owner, 4, snapshot("four"));
        save(&mut world, owner, 5, delta("5"));
        world.settle();
        let results: Vec<(u64, bool)> = world
            .take_replies()
            .into_iter()
            .map(|(_, reply)| match reply {
                LogReply::CursorSaved { ticket, result, .. }
                | LogReply::CursorDeleted { ticket, result, .. } => (ticket, result.is_ok()),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(results, [(2, false), (3, false), (4, true), (5, true)]);
        assert_eq!(world.storage.ledgers.len(), 1, "the old one is gone");
        assert_eq!(restored(&mut world, owner).1, "four+5");
    }
}

/// Nearly nothing is answered in time for a while, but some of it happens: nobody else has written here.
#[test]
fn writes_of_its_own_that_were_unclear_are_not_taken_for_those_of_another_owner() {
    for seed in 0..300 {
        let mut world = World::new(seed, young());
        let owner = opened(&mut world);
        let create = Input::CreateCursor {
            ticket: 1,
            name: "a/b".to_owned(),
            snapshot: Bytes::from_static(b"0"),
        };
        world.tell(owner, create);
        world.settle();
        world.storage.trouble.timeouts = 700;
        for ticket in 2..40 {
            save(
                &mut world,
                owner,
                ticket,
                CursorRecord::Anew(Bytes::from_static(b"s")),
            );
            world.settle();
            world.pass(60_000);
        }
        world.storage.trouble = Trouble::default();
        save(&mut world, owner, 40, snapshot("last"));
        world.settle();
        let replies = world.take_replies();
        let lost = replies
            .iter()
            .find(|(_, reply)| matches!(reply, LogReply::Lost { .. }));
        assert_eq!(lost, None, "seed {seed}");
    }
}

/// Who was told that there is no such cursor can make it, whatever lies in its node by then.
#[test]
fn a_cursor_that_could_not_be_made_can_be_made_later() {
    for seed in 0..300 {
        let mut world = World::new(seed, young());
        let owner = opened(&mut world);
        world.storage.trouble.timeouts = 700;
        let make = |world: &mut World, ticket: u64, text: &'static str| {
            let create = Input::CreateCursor {
                ticket,
                name: "a/b".to_owned(),
                snapshot: Bytes::from_static(text.as_bytes()),
            };
            world.tell(owner, create);
            world.settle();
            let is_made = |(_, reply): &(Asker, LogReply)| {
                matches!(reply, LogReply::CursorSaved { result: Ok(()), .. })
            };
            world.take_replies().iter().any(is_made)
        };
        if ["0", "1", "2"]
            .into_iter()
            .zip(1..)
            .any(|(text, ticket)| make(&mut world, ticket, text))
        {
            continue;
        }
        world.storage.trouble = Trouble::default();
        assert!(make(&mut world, 9, "last"), "seed {seed}");
        assert_eq!(restored(&mut world, owner).1, "last");
    }
}
