use super::*;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

/// A message that the service has got from this cluster.
fn plain(cluster: &str, published_ms: u64) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(published_ms),
        replicated_from: Some(cluster.to_owned()),
        ..MessageMetadata::default()
    }
}

/// One of three chunks.
fn chunk(uuid: &str, id: i32) -> MessageMetadata {
    MessageMetadata {
        uuid: Some(uuid.to_owned()),
        chunk_id: Some(id),
        num_chunks_from_msg: Some(3),
        ..plain("east", 0)
    }
}

/// The entry ids that are acknowledged once this entry is stored.
fn pull(held: &mut HeldChunks, id: i64, metadata: &MessageMetadata) -> Vec<i64> {
    let bytes = encode_entry(metadata, b"x");
    match held.on_entry(Position::new(1, id), &Entry::parse(&bytes).unwrap()) {
        Some(positions) => positions.iter().map(|position| position.entry).collect(),
        None => vec![id],
    }
}

#[test]
fn a_last_chunk_releases_its_own_message_with_any_repeated_chunks() {
    let mut held = HeldChunks::default();
    let of_other_producer = MessageMetadata {
        producer_name: Some("q".to_owned()),
        ..chunk("A", 0)
    };
    let earlier = [
        chunk("A", 0),
        chunk("B", 0),
        of_other_producer,
        chunk("A", 0),
        chunk("A", 1),
    ];
    for (id, chunk) in (0..).zip(&earlier) {
        assert!(pull(&mut held, id, chunk).is_empty());
    }
    assert_eq!(pull(&mut held, 5, &plain("east", 0)), [5]);
    assert_eq!(pull(&mut held, 6, &chunk("A", 2)), [0, 3, 4, 6]);
    assert_eq!(pull(&mut held, 7, &chunk("A", 2)), [7]);
    assert_eq!(held.messages.len(), 2);
}

#[test]
fn the_chunks_of_an_edge_link_are_held_and_those_of_the_services_clients_are_not() {
    for (name, is_held) in [("shop@1-0123abcd", true), ("p", false)] {
        let first = MessageMetadata {
            producer_name: Some(name.to_owned()),
            replicated_from: None,
            ..chunk("A", 0)
        };
        assert_eq!(
            pull(&mut HeldChunks::default(), 0, &first).is_empty(),
            is_held
        );
    }
}

#[test]
fn a_message_without_an_end_is_released_only_when_its_own_link_has_moved_on() {
    let mut held = HeldChunks::default();
    pull(&mut held, 0, &chunk("A", 0));
    assert_eq!(pull(&mut held, 1, &plain("west", 9 * MOVED_ON_MS)), [1]);
    assert_eq!(pull(&mut held, 2, &plain("east", MOVED_ON_MS - 1)), [2]);
    assert_eq!(pull(&mut held, 3, &plain("east", MOVED_ON_MS)), [0, 3]);
    assert!(held.messages.is_empty());
}

#[test]
fn a_message_beyond_the_limit_is_forgotten_but_not_acknowledged() {
    let mut held = HeldChunks::default();
    for id in 0..=MESSAGES_MAX as i64 {
        assert!(pull(&mut held, id, &chunk(&id.to_string(), 0)).is_empty());
    }
    assert_eq!(held.messages.len(), MESSAGES_MAX);
    assert_eq!(pull(&mut held, 9_000, &chunk("0", 2)), [9_000]);
    assert_eq!(pull(&mut held, 9_001, &chunk("1", 2)), [1, 9_001]);
}
