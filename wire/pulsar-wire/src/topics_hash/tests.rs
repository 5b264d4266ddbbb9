use super::*;

#[test]
fn combined_partial_hashes_match_full_hash() {
    let names: Vec<String> = (100..200).map(|number| format!("t-{number}")).collect();
    let joined = |names: &[String]| {
        let each = names.iter().map(|name| PartialTopicsHash::from_name(name));
        each.fold(PartialTopicsHash::EMPTY, PartialTopicsHash::concat)
    };
    for cut in [0, 1, 50, 99, 100] {
        let (head, tail) = names.split_at(cut);
        for part in [head, tail] {
            let whole = topics_hash(part.iter().map(String::as_str));
            assert_eq!(joined(part).hash(), whole);
        }
        assert_eq!(joined(head).concat(joined(tail)), joined(&names));
    }
}

#[test]
fn agrees_with_the_golden_table() {
    let table = include_str!("../../tests/golden/golden-hashes.tsv");
    let rows: Vec<Vec<&str>> = table
        .lines()
        .map(|line| line.split('\t').collect())
        .collect();
    let rows: Vec<_> = rows.iter().filter(|row| row[0] == "topics_hash").collect();
    assert_eq!(rows.len(), 5);
    for row in rows {
        let names = row[1].split(',').filter(|name| !name.is_empty());
        assert_eq!(topics_hash(names), row[2], "{}", row[1]);
    }
}
