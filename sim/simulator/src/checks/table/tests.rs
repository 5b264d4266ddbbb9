use super::*;

fn message(entry: i64, value: Option<u64>) -> (Position, Update) {
    (Position::new(1, entry), ("a".to_owned(), value))
}

#[test]
fn lost_outdated_moved_and_uncompacted_values_are_detected() {
    let stored = [message(0, Some(1)), message(1, Some(2))];
    let mut checker = TableChecker::default();
    for (position, update) in stored.clone() {
        checker.on_stored(position, &[update]);
    }
    assert!(checker.check(&stored, Compacted::Partly).is_ok());
    assert!(checker.check(&stored[1..], Compacted::Fully).is_ok());
    for wrong in [&[][..], &stored[..1], &[message(0, Some(2))], &stored] {
        assert!(checker.check(wrong, Compacted::Fully).is_err(), "{wrong:?}");
    }
    checker.on_stored(Position::new(1, 2), &[("a".to_owned(), None)]);
    assert!(checker.check(&stored, Compacted::Partly).is_err());
}
