use super::*;

#[test]
fn progress_round_trips() {
    let mut progress = Progress {
        next: 17,
        ..Progress::default()
    };
    progress.totals.add_many("waits: no-permits", 5);
    assert_eq!(Progress::parse(&progress.to_string()), Ok(progress));
    assert!(Progress::parse("next one").is_err());
}
