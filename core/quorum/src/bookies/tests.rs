use super::*;

#[test]
fn the_backoff_starts_again_with_a_new_registration() {
    let (mut bookie, settings) = (Bookie::default(), Settings::default());
    let mut now = Instant::default();
    for _ in 0..4 {
        bookie.on_failed(now, &settings, "refused".to_owned());
        now = now.after(Duration::from_secs(60));
    }
    bookie.register(b"", true);
    bookie.on_failed(now, &settings, "reset".to_owned());
    assert_eq!(bookie.health(now), Health::BackingOff);
    assert_eq!(
        bookie.health(now.after(Duration::from_secs(1))),
        Health::Good
    );
}
