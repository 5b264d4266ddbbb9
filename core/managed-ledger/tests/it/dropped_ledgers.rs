//! Obsolete ledgers are deleted despite crashes and storage faults.

use crate::support::OwnerId;
use crate::support::fixture::Fixture;
use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_events::{LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_model::Position;
use std::collections::BTreeSet;
use std::time::Duration;

fn opened(fixture: &mut Fixture) -> OwnerId {
    let owner = fixture.open();
    fixture.settle();
    let replies = fixture.take_replies();
    let is_open = matches!(replies.as_slice(), [.., (_, LogReply::Opened { .. })]);
    assert!(is_open, "{replies:?}");
    owner
}

/// A log whose first ledgers are full.
fn filled(seed: u64) -> (Fixture, OwnerId) {
    let settings = Settings {
        ledger_entries_max: 1,
        rollover_age_min: Duration::ZERO,
        ..Settings::default()
    };
    let mut fixture = Fixture::new(seed, settings);
    let owner = opened(&mut fixture);
    (0..3).for_each(|op_id| append(&mut fixture, owner, op_id));
    fixture.settle();
    fixture.take_replies();
    (fixture, owner)
}

fn append(fixture: &mut Fixture, owner: OwnerId, op_id: u64) {
    let (messages, body) = (1, Bytes::from_static(b"m"));
    let append = LogRequest::Append {
        op_id,
        messages,
        deliver_at_ms: None,
        body,
    };
    fixture.send(owner, append);
}

fn trim(fixture: &mut Fixture, owner: OwnerId, up_to: Position) {
    fixture.send(
        owner,
        LogRequest::Trim {
            up_to,
            no_subscription: false,
        },
    );
}

/// Stored ledgers that the log does not refer to.
fn orphans(fixture: &Fixture, owner: OwnerId) -> Vec<i64> {
    let details = fixture.owners[&owner].details();
    let of_cursors = details.cursor_ledgers.iter().map(|(_, ledger)| *ledger);
    let listed = details.ledgers.iter().map(|listed| listed.ledger);
    let known: BTreeSet<i64> = listed.chain(of_cursors).collect();
    let stored = fixture.storage.ledgers.keys().copied();
    stored.filter(|ledger| !known.contains(ledger)).collect()
}

#[test]
fn a_crash_during_trim_leaves_no_orphan() {
    for steps in 0..6 {
        let (mut fixture, owner) = filled(steps);
        trim(&mut fixture, owner, Position::new(2, 0));
        for _ in 0..steps {
            fixture.step();
        }
        fixture.crash(owner);
        let owner = opened(&mut fixture);
        assert_eq!(orphans(&fixture, owner), [0; 0], "after {steps} replies");
    }
}

/// Ledger 1 is consumed, but could not be deleted.
fn with_failed_delete() -> (Fixture, OwnerId) {
    let (mut fixture, owner) = filled(1);
    fixture.storage.undeletable = true;
    trim(&mut fixture, owner, Position::new(1, 0));
    fixture.settle();
    assert_eq!(orphans(&fixture, owner), [1]);
    fixture.storage.undeletable = false;
    (fixture, owner)
}

#[test]
fn a_failed_delete_is_retried_at_the_next_list_write() {
    let (mut fixture, owner) = with_failed_delete();
    trim(&mut fixture, owner, Position::new(2, 0));
    fixture.settle();
    assert_eq!(orphans(&fixture, owner), [0; 0]);
}

/// The delete fails while an empty ledger list is being written.
#[test]
fn a_failed_delete_does_not_move_the_first_position_back() {
    for seed in 0..200 {
        let (mut fixture, owner) = filled(seed);
        fixture.storage.undeletable = true;
        trim(&mut fixture, owner, Position::new(1, 0));
        for _ in 0..seed % 8 {
            fixture.step();
        }
        let all = LogRequest::TrimNow {
            op_id: 1,
            up_to: Position::new(3, 0),
            ignore_retention: true,
            include_open_ledger: true,
        };
        fixture.send(owner, all);
        fixture.settle();
        let replies = fixture.take_replies();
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
fn log_deletion_removes_dropped_ledgers() {
    let (mut fixture, owner) = with_failed_delete();
    fixture.send(owner, LogRequest::Delete);
    fixture.settle();
    assert!(fixture.storage.ledgers.is_empty());
}

#[test]
fn deleted_ledgers_are_unlisted_without_an_extra_write() {
    let (mut fixture, owner) = filled(1);
    let version = fixture.owners[&owner].details().version;
    trim(&mut fixture, owner, Position::new(1, 0));
    fixture.settle();
    assert_eq!(fixture.owners[&owner].details().version, version + 1);
    fixture.crash(owner);
    let owner = opened(&mut fixture);
    assert_eq!(fixture.stored_list().expect("a list").properties, []);
    fixture.storage.deleted.clear();
    fixture.crash(owner);
    opened(&mut fixture);
    assert!(fixture.storage.deleted.is_empty(), "it was deleted before");
}

fn save(fixture: &mut Fixture, owner: OwnerId, op_id: u64) {
    let (name, record) = (
        "a".to_owned(),
        CursorRecord::Reset(Bytes::from_static(b"s")),
    );
    let save = LogRequest::SaveCursor {
        op_id,
        name,
        record,
    };
    fixture.send(owner, save);
}

fn with_cursor(seed: u64) -> (Fixture, OwnerId) {
    let mut fixture = Fixture::new(seed, Settings::default());
    let owner = opened(&mut fixture);
    let (op_id, name, snapshot) = (1, "a".to_owned(), Bytes::from_static(b"s"));
    let create = LogRequest::CreateCursor {
        op_id,
        name,
        snapshot,
    };
    fixture.send(owner, create);
    save(&mut fixture, owner, 2);
    fixture.settle();
    fixture.take_replies();
    (fixture, owner)
}

#[test]
fn a_replaced_cursor_ledger_is_deleted_after_a_crash() {
    let mut left = 0;
    for steps in 0..6 {
        let (mut fixture, owner) = with_cursor(steps);
        save(&mut fixture, owner, 3);
        for _ in 0..steps {
            fixture.step();
        }
        let is_replaced = fixture.owners[&owner].details().cursor_ledgers != [("a".to_owned(), 1)];
        left += usize::from(is_replaced && fixture.storage.ledgers.contains_key(&1));
        fixture.crash(owner);
        let owner = opened(&mut fixture);
        let old = orphans(&fixture, owner).contains(&1);
        assert!(!old, "after {steps} replies");
    }
    assert!(left > 0, "no crash hit the window before the delete");
}

#[test]
fn log_deletion_removes_replaced_cursor_ledgers() {
    let (mut fixture, owner) = with_cursor(1);
    fixture.storage.undeletable = true;
    save(&mut fixture, owner, 3);
    fixture.settle();
    assert_eq!(orphans(&fixture, owner), [1]);
    fixture.storage.undeletable = false;
    fixture.send(owner, LogRequest::Delete);
    fixture.settle();
    assert!(fixture.storage.ledgers.is_empty());
}

fn unsubscribe(fixture: &mut Fixture, owner: OwnerId, op_id: u64) {
    let name = "a".to_owned();
    fixture.send(owner, LogRequest::DeleteCursor { op_id, name });
}

fn is_removed(fixture: &mut Fixture) -> bool {
    let replies = fixture.take_replies();
    let removed =
        |reply: &LogReply| matches!(reply, LogReply::CursorDeleted { result: Ok(()), .. });
    replies.iter().any(|(_, reply)| removed(reply))
}

#[test]
fn a_crash_during_unsubscribe_leaves_no_orphan() {
    let (mut between, mut steps) = (0, 0);
    loop {
        let (mut fixture, owner) = with_cursor(steps);
        unsubscribe(&mut fixture, owner, 3);
        let is_over = (0..steps).any(|_| !fixture.step());
        let was_confirmed = is_removed(&mut fixture);
        between += usize::from(was_confirmed && !fixture.storage.ledgers.is_empty());
        fixture.crash(owner);
        let owner = opened(&mut fixture);
        let replies = fixture.take_replies();
        assert!(replies.is_empty(), "unexpected replies: {replies:?}");
        assert_eq!(orphans(&fixture, owner), [0; 0], "after {steps} replies");
        let exists = !fixture.owners[&owner].details().cursor_ledgers.is_empty();
        assert!(
            !(was_confirmed && exists),
            "after {steps} replies the deleted cursor reappeared"
        );
        assert_eq!(
            exists,
            fixture.storage.nodes.len() == 3,
            "the node exists only with the cursor"
        );
        if is_over {
            break;
        }
        steps += 1;
    }
    assert!(between > 0, "no crash hit the window before the delete");
}

#[test]
fn cursor_cleanup_is_retried_on_resubscribe_or_open() {
    for is_subscribed_again in [true, false] {
        let (mut fixture, mut owner) = with_cursor(1);
        fixture.storage.undeletable = true;
        unsubscribe(&mut fixture, owner, 3);
        fixture.settle();
        assert!(is_removed(&mut fixture));
        assert_eq!(orphans(&fixture, owner), [1]);
        fixture.storage.undeletable = false;
        if is_subscribed_again {
            let (op_id, name, snapshot) = (4, "a".to_owned(), Bytes::from_static(b"new"));
            let create = LogRequest::CreateCursor {
                op_id,
                name,
                snapshot,
            };
            fixture.send(owner, create);
            fixture.settle();
            let replies = fixture.take_replies();
            let saved = matches!(
                replies.as_slice(),
                [(_, LogReply::CursorSaved { result: Ok(()), .. })]
            );
            assert!(saved, "{replies:?}");
        } else {
            fixture.crash(owner);
            owner = opened(&mut fixture);
        }
        assert_eq!(orphans(&fixture, owner), [0; 0]);
        unsubscribe(&mut fixture, owner, 5);
        fixture.settle();
        assert!(fixture.storage.ledgers.is_empty());
        assert_eq!(fixture.storage.nodes.len(), 2, "the namespace and the list");
    }
}

#[test]
fn log_deletion_removes_ledgers_of_deleted_cursors() {
    let (mut fixture, owner) = with_cursor(1);
    fixture.storage.undeletable = true;
    unsubscribe(&mut fixture, owner, 3);
    fixture.settle();
    fixture.storage.undeletable = false;
    fixture.send(owner, LogRequest::Delete);
    fixture.settle();
    assert!(fixture.storage.ledgers.is_empty());
}

#[test]
fn cursor_cleanup_is_retried_at_the_next_list_write() {
    let (mut fixture, owner) = with_cursor(1);
    fixture.storage.undeletable = true;
    unsubscribe(&mut fixture, owner, 3);
    fixture.settle();
    assert_eq!(orphans(&fixture, owner), [1]);
    fixture.storage.undeletable = false;
    // The first entry creates a ledger, which forces a list write.
    append(&mut fixture, owner, 4);
    fixture.settle();
    assert_eq!(orphans(&fixture, owner), [0; 0]);
}

/// The write that points a cursor at its new ledger fails three times, and the log is closed.
#[test]
fn the_next_opening_deletes_a_cursor_ledger_unless_the_failed_write_was_applied() {
    for is_applied in [false, true] {
        let (mut fixture, owner) = filled(1);
        let (name, snapshot) = ("sub".to_owned(), Bytes::from_static(b"old"));
        let create = LogRequest::CreateCursor {
            op_id: 1,
            name: name.clone(),
            snapshot,
        };
        fixture.send(owner, create);
        fixture.settle();
        fixture.storage.write_timeouts = [false, false, is_applied].into();
        let record = CursorRecord::Snapshot(Bytes::from_static(b"new"));
        let save = LogRequest::SaveCursor {
            op_id: 2,
            name,
            record,
        };
        fixture.send(owner, save);
        fixture.settle();
        fixture.send(owner, LogRequest::Close);
        fixture.settle();
        let leftovers = fixture.owners[&owner].leftovers();
        let [ledger] = leftovers[..] else {
            panic!("{leftovers:?}");
        };

        let owner = fixture.open();
        let log = fixture.owners.get_mut(&owner).unwrap();
        log.adopt_leftovers(leftovers);
        fixture.settle();
        assert_eq!(fixture.storage.ledgers.contains_key(&ledger), is_applied);
        assert_eq!(orphans(&fixture, owner), [0; 0]);
        assert_eq!(fixture.owners[&owner].leftovers(), [0; 0]);
    }
}
