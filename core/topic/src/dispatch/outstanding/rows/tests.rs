use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn position() -> impl Strategy<Value = Position> {
    let entry = prop_oneof![20 => -1..130i64, 1 => Just(i64::MAX)];
    (0..2i64, entry).prop_map(|(ledger, entry)| Position::new(ledger, entry))
}

proptest! {
    #[test]
    fn it_behaves_like_a_tree(
        changes in prop::collection::vec((position(), any::<Option<u8>>()), 0..400),
    ) {
        let (mut rows, mut expected) = (Rows::default(), BTreeMap::new());
        for (position, row) in changes {
            assert_eq!(rows.get(position), expected.get(&position));
            match row {
                Some(row) => assert_eq!(rows.insert(position, row), expected.insert(position, row)),
                None => assert_eq!(rows.remove(position), expected.remove(&position)),
            }
        }
        assert!(rows.iter().eq(expected.iter().map(|(position, row)| (*position, row))));
    }
}

#[test]
fn a_page_frees_the_memory_of_removed_rows() {
    let mut rows = Rows::default();
    let positions = (0..2 * PAGE_ENTRIES).map(|entry| Position::new(3, entry));
    for position in positions.clone() {
        rows.insert(position, 0u64);
    }
    for position in positions.skip(1) {
        rows.remove(position);
    }
    let capacities = Vec::from_iter(rows.pages.values().map(|page| page.rows.capacity()));
    assert_eq!(capacities, [1]);
}
