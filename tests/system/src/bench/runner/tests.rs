use super::Results;

#[test]
fn table_shows_medians_and_ratio() {
    let mut results = Results::default();
    for (side, value) in [(0, 9.0), (0, 3.0), (0, 4.0), (1, 2.0)] {
        results.add(side, ("cost".to_owned(), value, "µs".to_owned()));
    }
    assert!(
        results
            .table()
            .ends_with("| cost | 4.00 µs | 2.00 µs | 0.50 |\n")
    );
}
