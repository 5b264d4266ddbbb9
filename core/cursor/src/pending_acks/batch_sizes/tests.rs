use super::*;

#[test]
fn a_snapshot_keeps_the_sizes_of_the_last_unacknowledged_batches() {
    for (limit, first_kept) in [(100, 10), (4, 60)] {
        let mut cursor = Cursor::at(Position::new(1, 9));
        for entry in 0..64 {
            cursor.note_batch(Position::new(1, entry), &AckSet::from_wire(&[0b011]), limit);
        }
        let restored = Cursor::restore(&cursor.snapshot_bytes(), &[]).unwrap();
        let expected =
            BTreeMap::from_iter((first_kept..64).map(|entry| (Position::new(1, entry), 3)));
        assert_eq!(restored.pending_acks.unwrap().batch_sizes.sizes, expected);
    }
}
