use super::{Keepalive, Tick};
use hulse_model::Instant;
use std::time::Duration;

#[test]
fn suspended_process_pings_again_before_timing_out() {
    let interval = Duration::from_secs(30);
    let at = |seconds| Instant(0).after(Duration::from_secs(seconds));
    let mut keepalive = Keepalive::new(interval, Instant(0));
    assert_eq!(keepalive.handle_timeout(at(30), false), Tick::Ping);
    assert_eq!(keepalive.handle_timeout(at(3600), false), Tick::Ping);
    assert_eq!(keepalive.handle_timeout(at(3630), false), Tick::Missed);
}
