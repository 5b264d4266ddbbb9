use super::{Sample, Samples};
use std::time::Duration;
use tokio::time::Instant;

#[test]
fn recovery_ends_when_latency_returns_to_baseline() {
    let start = Instant::now();
    let at = |millis| start + Duration::from_millis(millis);
    // Slow from the third second to the sixth, and once much later.
    let samples = (0..100).map(|number| {
        let is_slow = (30..60).contains(&number) || number == 90;
        Sample {
            at: at(number * 100),
            elapsed: Duration::from_millis(if is_slow { 500 } else { 1 }),
        }
    });
    let recorded = Samples(samples.collect());
    assert_eq!(
        recorded.recovery_time(at(3000), at(5000)),
        Duration::from_secs(1)
    );
    assert_eq!(recorded.recovery_time(at(3000), at(6000)), Duration::ZERO);
}
