use super::*;

fn tally(entries: impl Iterator<Item = (u32, u64)>) -> Tally {
    let mut tally = Tally::default();
    for (entry, (messages, now_ms)) in (0..).zip(entries) {
        tally.stored(Position::new(1, entry), messages, now_ms);
    }
    tally
}

#[test]
fn however_long_the_backlog_what_is_kept_of_it_is_bounded_and_the_sum_is_right() {
    // A second between two entries, which have one to seven messages.
    let all = 20_000;
    let tally = tally((0..all).map(|n| ((n % 7 + 1) as u32, n * 1000)));
    assert!(tally.spans.len() <= SPANS_MAX, "{}", tally.spans.len());
    let sum: u64 = (0..all).map(|n| n % 7 + 1).sum();
    assert_eq!(tally.count(1, 0, all as i64 - 1), Count::known(sum));
    // The newest are known one by one.
    let last = all as i64 - 1;
    let newest: u64 = (all - 3..all).map(|n| n % 7 + 1).sum();
    assert_eq!(tally.count(1, last - 2, last), Count::known(newest));
    assert_eq!(
        tally.since_ms(Position::new(1, last)),
        Some((all - 1) * 1000)
    );
}

#[test]
fn of_many_uneven_batches_the_newest_are_known_one_by_one() {
    let all = 2 * SINGLE_MAX as u64;
    let tally = tally((0..all).map(|n| ((n % 2 + 1) as u32, n / 100)));
    assert!(tally.singles <= SINGLE_MAX);
    let known: usize = tally.spans.iter().map(Span::singles).sum();
    assert_eq!(known, tally.singles);
    let last = all as i64 - 1;
    assert_eq!(tally.count(1, last, last), Count::known(2));
    let guess = tally.count(1, 2, 11);
    assert_eq!((guess.messages, guess.guessed), (15, 15));
}

#[test]
fn what_is_gone_is_forgotten() {
    let mut tally = tally((0..10).map(|n| (n % 3 + 1, 0)));
    tally.stored(Position::new(2, 0), 5, 0);
    tally.trimmed(Position::new(2, 0));
    assert_eq!((tally.spans.len(), tally.singles), (1, 0));
    assert_eq!(tally.count(2, 0, 0), Count::known(5));
}

/// Ten thousand busy topics would otherwise remember hours that nobody asks for.
#[test]
fn what_everybody_has_acknowledged_is_forgotten() {
    let mut tally = tally((0..500).map(|n| (2, n * 1000)));
    assert_eq!(tally.spans.len(), 500);
    tally.acked_to(Position::new(1, 400));
    assert_eq!(tally.spans.len(), 99);
    assert!(tally.spans.capacity() < 400);
    assert_eq!(tally.count(1, 401, 499), Count::known(198));
    tally.acked_to(Position::new(1, 499));
    assert_eq!(tally.spans.len(), GUESSED_FROM, "to guess from");
    assert_eq!(
        tally.count(1, 0, 9),
        Count::guessed(20),
        "somebody went back"
    );
}

/// Spans of different ledgers never become one, and those of the newest still do.
#[test]
fn however_many_ledgers_the_newest_entries_take_no_more_room() {
    let mut tally = Tally::default();
    (0..2000).for_each(|ledger| tally.stored(Position::new(ledger, 0), 1, 0));
    for entry in 0..5000 {
        tally.stored(Position::new(2000, entry), 2, entry as u64 * 1000);
    }
    assert!(
        tally.spans.len() < 2000 + SPANS_MAX,
        "{}",
        tally.spans.len()
    );
    assert_eq!(tally.count(2000, 0, 4999), Count::known(10_000));
}

/// They would stand alone, and the room is for what is stored now.
#[test]
fn of_many_lone_entries_that_are_counted_again_only_some_are_remembered() {
    let mut tally = Tally::default();
    for entry in (0..2000).map(|n| 2 * n) {
        tally.learned(Position::new(1, entry), vec![3]);
    }
    assert!(tally.spans.len() <= SPANS_MAX / 4, "{}", tally.spans.len());
    assert_eq!(tally.count(1, 0, 0), Count::known(3));
}

/// An hour at a message a second: old ones lie together, and are told apart by their numbers.
#[test]
fn the_time_of_an_old_entry_is_not_that_of_the_first_one_beside_it() {
    let tally = tally((0..3600).map(|n| (1, n * 1000)));
    for entry in (0..3600).step_by(100) {
        let position = Position::new(1, entry);
        let stored_ms = entry as u64 * 1000;
        let about = tally.about_ms(position).expect("a time");
        assert!(about.abs_diff(stored_ms) <= 2000, "{entry}: {about}");
        let exact = tally.since_ms(position);
        assert!(
            exact.is_none_or(|exact| exact == stored_ms),
            "{entry}: {exact:?}"
        );
    }
    assert_eq!(
        tally.since_ms(Position::new(1, 2400)),
        None,
        "whoever wants to know reads it"
    );
}

/// Messages expire by this time.
#[test]
fn counting_makes_no_entry_older_than_it_is() {
    const HOUR_MS: u64 = 3_600_000;
    let mut tally = Tally::default();
    tally.stored(Position::new(1, 0), 2, HOUR_MS);
    (1..10).for_each(|entry| tally.stored(Position::new(1, entry), 3, 2 * HOUR_MS));
    let later = tally.spans.pop_back().unwrap();
    tally.spans[0].join(&later);
    tally.learned(Position::new(1, 0), vec![2, 3, 3]);
    assert!(tally.stored_by(Position::new(1, 2)) >= Some(2 * HOUR_MS));
}
