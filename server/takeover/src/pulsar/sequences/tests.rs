use super::*;

const NOW: WallTime = WallTime(9000);

fn handed_back() -> BTreeMap<String, i64> {
    let mut sequences = Sequences::default();
    for (name, id) in [
        ("producer", 4),
        ("pulsar.repl.east_LID", 7),
        ("pulsar.repl.east_EID", 1),
        ("pulsar.repl.east_TIME", 2000),
    ] {
        sequences.restore(name, id, Instant(0));
    }
    to_properties(&sequences, "west")
}

fn taken_over(properties: &BTreeMap<String, i64>) -> Vec<i64> {
    let sequences = from_properties(properties, NOW);
    sequences.persisted().map(|(_, id)| id).collect()
}

#[test]
fn a_source_keeps_its_time_while_pulsar_leaves_its_position() {
    assert_eq!(taken_over(&handed_back()), [4, 7, 1, 2000]);
}

#[test]
fn a_source_that_pulsar_has_advanced_gets_the_time_of_the_takeover() {
    let mut properties = handed_back();
    let before = properties.insert("pulsar.repl.east-->west_EID".to_owned(), 5);
    assert_eq!(before, Some(1));
    assert_eq!(taken_over(&properties), [4, 7, 5, 9000]);
}

#[test]
fn a_source_with_several_replicator_names_gets_its_lowest_position() {
    let mut properties = BTreeMap::new();
    for (suffix, ledger, entry) in [("aa", 9, 0), ("bb", 3, 8), ("cc", 5, 1)] {
        properties.insert(format!("pulsar.repl.east-->west@{suffix}_LID"), ledger);
        properties.insert(format!("pulsar.repl.east-->west@{suffix}_EID"), entry);
    }
    assert_eq!(taken_over(&properties), [3, 8, 9000]);
}
