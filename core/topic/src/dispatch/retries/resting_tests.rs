use super::{GO_ON_AT_ONCE, Rest, Resting};
use crate::consumer::Pending;
use hulse_model::{Moment, Position};

const DUE: Moment = Moment(100);

fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

fn pending(slot: u16) -> Pending {
    Pending {
        batch_size: 2,
        left: 2,
        bytes: 10,
        slot,
    }
}

/// The first entry of a slot rests, and those up to `last` behind it.
fn rest(resting: &mut Resting, slot: u16, entries: std::ops::RangeInclusive<i64>) {
    let first = at(*entries.start());
    resting.add(first, DUE, Rest::InOrder(pending(slot)));
    for entry in entries.skip(1) {
        let until = resting.before(slot, at(entry));
        resting.fall_in(at(entry), until.expect("a rest"), pending(slot));
    }
}

fn go_on(resting: &mut Resting) -> Vec<i64> {
    let due = resting.take_due(DUE).into_iter();
    due.map(|(position, _)| position.entry).collect()
}

#[test]
fn only_so_many_go_on_in_a_turn_whatever_their_slots() {
    let mut resting = Resting::default();
    rest(&mut resting, 1, 0..=9);
    rest(&mut resting, 2, 10..=19);
    assert_eq!(resting.next_due(), Some(DUE));
    let first = go_on(&mut resting);
    assert_eq!(first.len(), 2 + GO_ON_AT_ONCE, "{first:?}");
    assert_eq!(resting.next_due(), Some(Moment(0)), "at once");
    assert!(resting.before(2, at(30)).is_some(), "nobody overtakes them");
    let mut all = first;
    while resting.next_due().is_some() {
        let next = go_on(&mut resting);
        assert!((1..=GO_ON_AT_ONCE).contains(&next.len()), "{next:?}");
        all.extend(next);
    }
    let of = |slot: std::ops::Range<i64>| all.iter().copied().filter(move |at| slot.contains(at));
    assert!(of(0..10).eq(0..10) && of(10..20).eq(10..20), "{all:?}");
    assert_eq!((resting.len(), resting.behind.messages()), (0, Some(0)));
}

#[test]
fn those_that_had_gone_on_are_packed_before_the_others() {
    let mut resting = Resting::default();
    rest(&mut resting, 1, 0..=9);
    let mut gone = go_on(&mut resting);
    gone.sort_unstable();
    // The first one is refused again, and the others that had gone on meet it.
    rest(&mut resting, 1, 0..=*gone.last().expect("some"));
    assert_eq!(resting.unpacked().len(), 1);
    assert_eq!((resting.len(), resting.behind.messages()), (10, Some(18)));
    assert!((0..10).all(|entry| resting.contains(1, at(entry))));
    assert!(!resting.contains(2, at(5)) && !resting.contains(1, at(10)));
    assert_eq!(resting.until(at(5)), Some(DUE));
    let mut all = Vec::new();
    while resting.next_due().is_some() {
        all.extend(go_on(&mut resting));
    }
    assert!(all.iter().copied().eq(0..10), "{all:?}");
}

#[test]
fn what_is_acknowledged_counts_no_more() {
    let mut resting = Resting::default();
    rest(&mut resting, 1, 0..=9);
    resting.behind.maybe_acked();
    assert_eq!(resting.behind.messages(), None, "one of them may be gone");
    assert!(resting.acked_to(at(6)).is_empty());
    assert_eq!(go_on(&mut resting), [7, 8, 9], "they waited for the first");
    assert_eq!(resting.behind.messages(), Some(0));
}

/// A consumer reads what it had and what is new in turns.
#[test]
fn those_that_come_back_among_new_ones_are_packed_too() {
    let mut resting = Resting::default();
    rest(&mut resting, 1, 0..=2);
    for (old, new) in (3..20).zip(50..) {
        resting.fall_in(at(new), DUE, pending(1));
        resting.fall_in(at(old), DUE, pending(1));
    }
    assert_eq!(resting.unpacked().len(), 1);
    let mut all = Vec::new();
    while resting.next_due().is_some() {
        all.extend(go_on(&mut resting));
    }
    assert!(all.into_iter().eq((0..20).chain(50..67)));
}

#[test]
fn nothing_waits_for_a_message_that_was_acknowledged_meanwhile() {
    let mut resting = Resting::default();
    let (soon, late) = (DUE, Moment(1000));
    resting.add(at(0), late, Rest::InOrder(pending(1)));
    resting.add(at(1), soon, Rest::InOrder(pending(1)));
    // Too many runs: the last ones are not packed.
    let entries: Vec<i64> = (2..30).rev().collect();
    for entry in &entries {
        let until = resting.before(1, at(*entry)).expect("a rest");
        resting.fall_in(at(*entry), until, pending(1));
    }
    assert!(resting.unpacked().len() > 10);
    assert!(
        resting.acked(at(0)).is_empty(),
        "the second one still rests"
    );
    let mut all = Vec::new();
    while resting.next_due().is_some_and(|due| due <= soon) {
        all.extend(go_on(&mut resting));
    }
    all.sort_unstable();
    assert!(all.into_iter().eq(1..30));
    assert_eq!(resting.before(1, at(40)), None);
}
