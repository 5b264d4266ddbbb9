use super::RateLimiter;
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn pauses_when_above_the_rate() {
    let started = Instant::now();
    let mut limiter = RateLimiter::new(10 << 20, started);
    assert_eq!(limiter.pause(30 << 20, started + SECOND, false), 2 * SECOND);
    assert_eq!(
        limiter.pause(10 << 20, started + 5 * SECOND, false),
        Duration::ZERO
    );
}

#[test]
fn urgent_writes_do_not_count_against_the_rate() {
    let started = Instant::now();
    let mut limiter = RateLimiter::new(10 << 20, started);
    assert_eq!(
        limiter.pause(990 << 20, started + SECOND, true),
        Duration::ZERO
    );
    assert_eq!(limiter.pause(10 << 20, started + SECOND, false), SECOND);
}
