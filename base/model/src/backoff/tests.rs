use super::*;

#[test]
fn the_delay_doubles_up_to_its_limit() {
    let (backoff, mut failures) = (Backoff::from_millis(100, 500), 0);
    let delays = [(); 4].map(|()| backoff.fail(&mut failures).as_millis());
    assert_eq!(delays, [100, 200, 400, 500]);
    assert_eq!(backoff.delay(u32::MAX).as_millis(), 500);
}
