use super::*;

fn table(parts: &[(&str, u64)]) -> Table {
    let mut table = Table::default();
    for &(topic, lag) in parts {
        let key = Key {
            topic: topic.to_owned(),
            ..Key::default()
        };
        let figures = Figures {
            lag,
            ..Figures::default()
        };
        table.push(key, figures);
    }
    table
}

#[test]
fn parts_add_up_before_rows_are_left_out() {
    let mut all = table(&[("d", 1), ("p", 3), ("c", 5), ("a", 5)]);
    all.append(table(&[("p", 4)]));
    all.keep_first(Sort::Lag, 3);
    let rows = all.rows.iter().map(|it| (&*it.key.topic, it.figures.lag));
    assert_eq!(Vec::from_iter(rows), [("p", 7), ("a", 5), ("c", 5)]);
    assert_eq!(all.count, 4);
}
