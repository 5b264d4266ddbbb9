use super::*;
use hulse_events::SavedCursor;

/// The stored state of a message of three chunks, of which the log has these.
fn state_of(ids: &[u32], sender: Sender, is_passed: bool) -> Option<State> {
    let mut chunks = InheritedChunks::default();
    for (entry, &id) in (0..).zip(ids) {
        let chunk = Chunk {
            name: 7,
            id,
            is_last: id == 2,
            published_ms: 1,
            content: 0,
            sender,
        };
        chunks.add(Position::new(1, entry), &chunk);
    }
    let saved = SavedCursor {
        name: crate::CURSOR_NAME.to_owned(),
        snapshot: chunks.into_record(Position::new(1, 9), WallTime(0), |_| is_passed),
        deltas: Vec::new(),
        lost: None,
    };
    let messages = format::decode(&saved).unwrap().2;
    messages.at(Position::new(1, 0)).map(|it| it.state)
}

#[test]
fn an_incomplete_message_is_continued_unless_a_cursor_has_passed_it() {
    assert_eq!(state_of(&[0, 1], Sender::Client, false), Some(State::Open));
    assert_eq!(
        state_of(&[0, 1], Sender::Client, true),
        Some(State::Abandoned)
    );
    assert_eq!(state_of(&[0, 1], Sender::Relay(1), true), Some(State::Open));
    assert_eq!(
        state_of(&[0, 1, 2], Sender::Client, true),
        Some(State::Complete)
    );
}

#[test]
fn a_message_that_began_earlier_or_again_is_left_to_dispatch() {
    assert_eq!(state_of(&[1], Sender::Client, true), None);
    assert_eq!(state_of(&[0, 0, 1, 2], Sender::Client, true), None);
}
