//! Cursor persistence.

use super::fixture::{Fixture, cursor_text, delta, snapshot};
use bytes::Bytes;
use hulse_events::log::CursorRecord;

fn after_crash(fixture: &mut Fixture<'_>) -> Vec<String> {
    fixture.logs.crash();
    fixture
        .reopen()
        .1
        .iter()
        .map(|cursor| format!("{}={}", cursor.name, cursor_text(cursor)))
        .collect()
}

pub(super) fn cursors_survive_close_and_crash(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    fixture
        .create_cursor("a", b"0")
        .expect("a cursor can be made");
    assert_eq!(after_crash(fixture), ["a=0"]);
    for text in ["1", "2"] {
        fixture
            .save_cursor("a", delta(text))
            .expect("a delta is kept");
    }
    assert_eq!(after_crash(fixture), ["a=0+1+2"]);
    fixture
        .save_cursor("a", delta("3"))
        .expect("a delta after a restart is kept");
    assert_eq!(after_crash(fixture), ["a=0+1+2+3"]);
    fixture
        .save_cursor("a", snapshot("S"))
        .expect("a snapshot is kept");
    fixture
        .save_cursor("a", delta("4"))
        .expect("a delta is kept");
    assert_eq!(after_crash(fixture), ["a=S+4"]);
    fixture.close();
    assert_eq!(
        fixture
            .reopen()
            .1
            .iter()
            .map(cursor_text)
            .collect::<Vec<_>>(),
        ["S+4"]
    );
}

pub(super) fn cursors_are_independent(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    for name in ["b", "a/with slash", "ü*"] {
        fixture
            .create_cursor(name, name.as_bytes())
            .expect("a cursor can be made");
    }
    fixture
        .save_cursor("b", delta("1"))
        .expect("a delta is kept");
    assert_eq!(
        after_crash(fixture),
        ["a/with slash=a/with slash", "b=b+1", "ü*=ü*"]
    );
    fixture.delete_cursor("b");
    assert_eq!(after_crash(fixture), ["a/with slash=a/with slash", "ü*=ü*"]);
}

pub(super) fn a_large_snapshot_is_recovered(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let large: Vec<u8> = (0..3_000_000u32).map(|n| (n % 251) as u8).collect();
    fixture
        .create_cursor("large", &large)
        .expect("a large first snapshot is kept");
    fixture
        .save_cursor("large", delta("d"))
        .expect("a delta is kept");
    fixture
        .create_cursor("grown", b"small")
        .expect("a cursor can be made");
    let record = CursorRecord::Snapshot(Bytes::from(large.clone()));
    fixture
        .save_cursor("grown", record)
        .expect("a large snapshot is kept");
    fixture.logs.crash();
    let (_, cursors) = fixture.reopen();
    assert!(
        cursors.iter().all(|cursor| cursor.snapshot == large),
        "both snapshots are complete"
    );
    assert_eq!(
        cursors
            .iter()
            .map(|cursor| cursor.deltas.len())
            .collect::<Vec<_>>(),
        [0, 1]
    );
}

pub(super) fn create_is_exclusive_and_delete_is_idempotent(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    assert!(
        fixture.save_cursor("a", delta("1")).is_err(),
        "it does not exist yet"
    );
    fixture
        .create_cursor("a", b"0")
        .expect("a cursor can be made");
    assert!(fixture.create_cursor("a", b"other").is_err(), "it exists");
    assert_eq!(after_crash(fixture), ["a=0"]);
    fixture.delete_cursor("a");
    fixture.delete_cursor("a");
    assert_eq!(after_crash(fixture), Vec::<String>::new());
    fixture
        .create_cursor("a", b"again")
        .expect("a deleted cursor can be made again");
    assert_eq!(after_crash(fixture), ["a=again"]);
}
