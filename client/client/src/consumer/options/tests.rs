use super::*;

#[test]
fn the_nack_delay_doubles_up_to_its_limit() {
    let mut options = Options::new("s".to_owned());
    options.nack_backoff = (Duration::from_secs(1), Duration::from_secs(5));
    let delays = [0, 1, 2, 3, u32::MAX].map(|count| options.nack_delay(count).as_secs());
    assert_eq!(delays, [1, 2, 4, 5, 5]);
}
