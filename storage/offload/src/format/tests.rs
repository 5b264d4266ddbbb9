use super::{BlockWriter, Index};

#[test]
fn an_index_with_impossible_blocks_is_damaged_despite_its_checksum() {
    let is_accepted = |change: fn(&mut Index)| {
        let mut writer = BlockWriter::default();
        for _ in 0..2 {
            writer.add(b"body");
            writer.finish_block();
        }
        change(&mut writer.index);
        Index::decode(&writer.encode_index()).is_some()
    };
    assert!(is_accepted(|_| {}));
    assert!(!is_accepted(|index| index.data_bytes = u64::MAX));
    assert!(!is_accepted(|index| index.blocks[0].first_entry = i64::MIN));
    assert!(!is_accepted(|index| index.blocks[1].first_entry = 2));
    assert!(!is_accepted(|index| index.blocks[1].offset = 0));
}
