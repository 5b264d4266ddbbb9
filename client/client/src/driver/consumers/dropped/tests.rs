use super::Room::*;
use super::*;

/// Offers a chunk of three.
fn admit(dropped: &mut Dropped, entry: i64, uuid: &str, index: i32, room: Room) -> bool {
    let metadata = MessageMetadata {
        uuid: Some(uuid.to_owned()),
        chunk_id: Some(index),
        num_chunks_from_msg: Some(3),
        ..MessageMetadata::default()
    };
    dropped.admit_chunk(Instant(0), (Position::new(1, entry), 10), &metadata, room)
}

fn take(dropped: &mut Dropped, now: Instant, room: u64) -> Vec<i64> {
    dropped.take(now, room).iter().map(|it| it.entry).collect()
}

#[test]
fn the_first_chunk_decides_for_its_message() {
    let dropped = &mut Dropped::default();
    assert!(admit(dropped, 0, "a", 0, Free));
    assert!(!admit(dropped, 1, "b", 0, Reserve));
    assert!(admit(dropped, 2, "a", 1, Reserve));
    assert!(!admit(dropped, 3, "b", 1, Free));
    assert!(admit(dropped, 4, "a", 2, Reserve));
    assert!(take(dropped, Instant(0), 100).is_empty() && !dropped.is_empty());
    assert!(!admit(dropped, 5, "b", 2, Free));
    assert_eq!(take(dropped, Instant(0), 0), [1, 3, 5]);
    assert!(dropped.is_empty());
}

#[test]
fn a_kept_message_loses_what_exceeds_the_reserve() {
    let dropped = &mut Dropped::default();
    assert!(admit(dropped, 0, "a", 0, Free));
    assert!(!admit(dropped, 1, "a", 1, Full));
    assert_eq!(take(dropped, Instant(0), 0), [1]);
}

#[test]
fn a_message_without_an_end_is_asked_for_after_a_while() {
    let dropped = &mut Dropped::default();
    admit(dropped, 0, "a", 0, Full);
    admit(dropped, 1, "a", 1, Full);
    assert_eq!(take(dropped, Instant(0).after(CHUNK_PATIENCE), 0), [0, 1]);
}

#[test]
fn too_many_unfinished_messages_lose_no_entry() {
    let dropped = &mut Dropped::default();
    for entry in 0..200 {
        admit(dropped, entry, &entry.to_string(), 0, Full);
    }
    let late = Instant(0).after(CHUNK_PATIENCE);
    assert_eq!(take(dropped, late, u64::MAX), Vec::from_iter(0..200));
}

#[test]
fn a_first_chunk_that_arrives_twice_does_not_hide_the_others() {
    for room in [Free, Full] {
        let dropped = &mut Dropped::default();
        (0..3).for_each(|index| assert!(!admit(dropped, index.into(), "a", index, Full)));
        admit(dropped, 0, "a", 0, room);
        let taken = take(dropped, Instant(0).after(CHUNK_PATIENCE), 0);
        assert_eq!(taken[..3], [0, 1, 2]);
    }
}
