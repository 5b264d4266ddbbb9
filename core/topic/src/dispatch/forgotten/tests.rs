use super::*;

#[test]
fn beyond_the_limit_the_consumer_with_the_oldest_messages_is_trusted_again() {
    let mut cursor = Cursor::at(Position::EARLIEST);
    let mut forgotten = ForgottenConsumers::load(&cursor);
    for number in (0..=1000).rev() {
        forgotten.add(Identity(number), Position::new(1, number), &mut cursor);
    }
    // The last one is added after the oldest of the others has made room for it.
    let loaded = ForgottenConsumers::load(&cursor);
    for state in [&forgotten, &loaded] {
        let trusted = (0..=1000).filter(|number| !state.contains(Identity(*number)));
        assert_eq!(Vec::from_iter(trusted), [1]);
    }
    assert_eq!(cursor.properties().len(), 1000);
}
