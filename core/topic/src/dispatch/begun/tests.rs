use super::*;
use crate::tests::fixture::chunk_entry;

#[test]
fn each_chunk_is_sent_once_and_the_last_from_the_position_of_the_message() {
    let chunk_ids = [0, 1, 1, 2, 2];
    let positions = [0, 1, 2, 3, 4].map(|entry| Position::new(1, entry));
    let attempt = Attempt {
        redeliveries: 0,
        epoch: None,
        began_at: Instant(0),
        uses_last_id: false,
    };
    let mut begun = Begun::new(&positions, 0, attempt);
    for (position, id) in positions.into_iter().zip(chunk_ids) {
        begun.offer(position, &chunk_entry("m", id, 3));
    }
    let sent = std::iter::from_fn(|| begun.pop()).map(|entry| entry.position.entry);
    assert_eq!(Vec::from_iter(sent), [0, 1, 4]);
}
