use super::Consumers;

#[test]
fn a_connection_keeps_ten_thousand_early_closes() {
    let mut consumers = Consumers::default();
    for id in 0..=10_000 {
        consumers.note_early_close(id);
    }
    assert!(!consumers.take_early_close(0));
    assert!(consumers.take_early_close(1));
}
