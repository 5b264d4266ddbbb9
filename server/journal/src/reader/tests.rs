use crate::reader::ReadThrottle;
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;
const QUICK: Duration = Duration::from_micros(500);

/// The pauses over 100 consecutive reads. `written` gives the bytes written during each.
fn pauses(elapsed: Duration, read: u64, written: impl Fn(u32) -> u64) -> Vec<Duration> {
    let (mut throttle, begin, mut appended) = (ReadThrottle::default(), Instant::now(), 0);
    throttle.pause_after(begin..begin, 0, 0);
    let pause = |number| {
        throttle.begin_batch();
        appended += written(number);
        let started = begin + elapsed * number;
        throttle.pause_after(started..started + elapsed, read, appended)
    };
    (0..100).filter_map(pause).collect()
}

#[test]
fn backlog_reads_yield_to_light_writes() {
    assert_eq!(pauses(QUICK, MIB, |_| 1024), [2 * QUICK; 100]);
}

#[test]
fn no_pause_without_writes() {
    assert_eq!(pauses(QUICK, MIB, |_| 0), [Duration::ZERO; 0]);
}

#[test]
fn no_pause_under_heavy_writes() {
    assert_eq!(pauses(QUICK, MIB, |_| MIB / 32), [Duration::ZERO; 0]);
    let in_bursts = |number: u32| if number.is_multiple_of(32) { MIB } else { 1024 };
    assert_eq!(pauses(QUICK, MIB, in_bursts), [Duration::ZERO; 0]);
}

#[test]
fn idle_reader_earns_no_credit() {
    let (mut throttle, begin) = (ReadThrottle::default(), Instant::now());
    throttle.pause_after(begin..begin, 0, 0);
    let later = begin + Duration::from_secs(60);
    throttle.pause_after(later..later, MIB, 100 * MIB);
    assert!(
        throttle
            .pause_after(later..later + QUICK, MIB, 100 * MIB + 1)
            .is_some()
    );
}

#[test]
fn no_pause_after_small_reads() {
    assert_eq!(pauses(QUICK, 64 * 1024, |_| 100), [Duration::ZERO; 0]);
}

#[test]
fn pause_after_a_slow_read_is_capped() {
    let pauses = pauses(Duration::from_secs(1), MIB, |_| 1024);
    assert_eq!(pauses, [Duration::from_millis(2); 100]);
}

#[test]
fn total_pause_per_batch_is_capped() {
    let (mut throttle, begin) = (ReadThrottle::default(), Instant::now());
    let all =
        (0..100).filter_map(|appended| throttle.pause_after(begin..begin + QUICK, MIB, appended));
    assert_eq!(all.sum::<Duration>(), Duration::from_millis(20));
}
