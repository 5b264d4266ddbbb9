use super::*;

#[test]
fn ids_survive_serialization() {
    let batched = MessageId::from_bytes(&[8, 7, 16, 9, 24, 2, 32, 3, 48, 5]).unwrap();
    assert_eq!(batched.to_string(), "7:9:2:3");
    assert_eq!(batched.to_bytes(), [8, 7, 16, 9, 24, 2, 32, 3, 48, 5]);
    let chunked = MessageId {
        batch_index: None,
        partition: None,
        first_chunk: Some(EntryPosition::new(7, 1)),
        ..batched
    };
    assert_eq!(chunked.to_string(), "7:9:-1");
    for id in [batched, chunked] {
        assert_eq!(MessageId::from_bytes(&id.to_bytes()).unwrap(), id);
    }
    assert!(MessageId::from_bytes(&[8, 7]).is_err());
}
